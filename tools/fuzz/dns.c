/* dns.c - fuzzes messages of name servers; what must hold of them stands in dns.lua.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	static bool ready;
	lua_State *L = fuzz_state();

	if (!ready) {
		luaL_requiref(L, "core.net", luaopen_core_net, 0);
		lua_pop(L, 1);
	}
	L = datadir_state("cloud/dns/message", "read");
	if (!ready) {
		ready = true;
		MUST(luaL_dofile(L, "tools/fuzz/dns.lua") == LUA_OK);
		lua_setglobal(L, "check");
	}
	lua_getglobal(L, "check");
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 1);
	return 0;
}
