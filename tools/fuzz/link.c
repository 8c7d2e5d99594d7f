/* link.c - fuzzes the Link header; the checks are in link.lua.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	static bool ready;
	lua_State *L = datadir_state("cloud/rest/link", "next");

	if (!ready) {
		ready = true;
		MUST(luaL_dofile(L, "tools/fuzz/link.lua") == LUA_OK);
		lua_setglobal(L, "check");
	}
	lua_getglobal(L, "check");
	lua_insert(L, -2);
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 2);
	return 0;
}
