/* sockets.c - fuzzes the lines of /proc/net/tcp, none of which may raise an error.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	lua_State *L = fuzz_state();

	luaL_requiref(L, "core.net", luaopen_core_net, 0);
	lua_pop(L, 1);
	L = datadir_state("util/sockets", "parse");
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 1);
	return 0;
}
