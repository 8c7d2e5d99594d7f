/* kubernetes.c - fuzzes the search for a deletion mark in a value of kube-apiserver.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

static const char check[] = "local decode, data = ...\n"
			    "for _, value in ipairs { data, 'k8s\\0' .. data } do\n"
			    "  local object = decode(value)\n"
			    "  assert(object.opaque or type(object.marked) == 'boolean')\n"
			    "end\n";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	lua_State *L = datadir_state("etcd/kubernetes_objects", "decode");

	MUST(luaL_loadstring(L, check) == LUA_OK);
	lua_insert(L, -2);
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 2);
	return 0;
}
