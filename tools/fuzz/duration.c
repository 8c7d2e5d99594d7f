/* duration.c - fuzzes durations: the result is nil, or a finite number that is not negative.
 * SPDX-License-Identifier: MIT
 */
#include "datadir.h"

#include <math.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
	lua_State *L = datadir_state("util/duration", "parse");

	lua_pushlstring(L, (const char *)data, n);
	fuzz_call(L, 1);
	if (lua_isnil(L, -1))
		return 0;
	MUST(lua_type(L, -1) == LUA_TNUMBER);
	MUST(isfinite(lua_tonumber(L, -1)) && lua_tonumber(L, -1) >= 0);
	MUST(n >= 2 && memchr("smhd", data[n - 1], 4));
	return 0;
}
