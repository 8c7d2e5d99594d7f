/* lua_parser.c - fuzzes the parser behind `check`; lua_parser.lua has the property.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	static bool ready;
	lua_State *L = datadir_state("script/lua_parser", "parse");

	if (!ready) {
		ready = true;
		MUST(luaL_dofile(L, "tools/fuzz/lua_parser.lua") == LUA_OK);
		lua_setglobal(L, "check");
	}
	lua_getglobal(L, "check");
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 1);
	return 0;
}
