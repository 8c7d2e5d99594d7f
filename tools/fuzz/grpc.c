/* grpc.c - fuzzes the gRPC frame and protobuf parsers; the input is a response body.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	static bool ready;
	lua_State *L = datadir_state("etcd/grpc_wire", "messages");

	if (!ready) {
		ready = true;
		MUST(luaL_dofile(L, "tools/fuzz/grpc.lua") == LUA_OK);
		lua_setglobal(L, "check");
	}
	lua_settop(L, 0);
	lua_getglobal(L, "check");
	lua_getglobal(L, "module");
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 2);
	return 0;
}
