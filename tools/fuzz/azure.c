/* azure.c - fuzzes Azure Storage connection strings; the checks are in azure.lua.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	static bool ready;
	lua_State *L = fuzz_state();

	if (!ready) {
		ready = true;
		luaL_requiref(L, "core.net", luaopen_core_net, 0);
		luaL_requiref(L, "core.crypto", luaopen_core_crypto, 0);
		MUST(luaL_dofile(L, "tools/fuzz/azure.lua") == LUA_OK);
		lua_setglobal(L, "check");
	}
	L = datadir_state("stores/azure_blob/credentials", "resolve");
	lua_getglobal(L, "check");
	lua_insert(L, -2);
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 2);
	return 0;
}
