/* offline.c - stands for resolve.c beside net.c: what is fuzzed asks for no name.
 * SPDX-License-Identifier: MIT
 */
#include "net/net.h"

#include <stdlib.h>

int net_resolve(lua_State *L)
{
	(void)L;
	abort();
}
