/* memory.h - the memory of Lua's values.
 * SPDX-License-Identifier: MIT
 */
#ifndef MEMORY_H
#define MEMORY_H

#include <stddef.h>

/* A lua_Alloc, for the one Lua state of a process: `unused` is nobody's. */
void *memory_give(void *unused, void *old, size_t old_size, size_t size);

#endif
