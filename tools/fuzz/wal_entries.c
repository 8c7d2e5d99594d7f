/* wal_entries.c - fuzzes the reader of the entries that a recovery replays; the input is a segment.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

static const char check[] = "local scan, bytes = ...\n"
			    "local path, list = os.tmpname(), {}\n"
			    "assert(io.open(path, 'wb')):write(bytes):close()\n"
			    "local ok, message = scan(path, list, 1)\n"
			    "os.remove(path)\n"
			    "assert(ok or message)\n"
			    "for i, entry in ipairs(list) do\n"
			    "  assert(entry.index > (i > 1 and list[i - 1].index or 1))\n"
			    "end\n";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	lua_State *L = datadir_state("etcd/storage/wal_entries", "scan");

	MUST(luaL_loadstring(L, check) == LUA_OK);
	lua_insert(L, -2);
	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 2);
	return 0;
}
