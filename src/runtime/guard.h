/* guard.h - CPU and memory limits, for loop.c.  A limit is the CPU seconds that code may use from
 * one wait to the next (a slice), or 0 for none.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_GUARD_H
#define EB_GUARD_H

#include <lua.h>

/* Read and set the limit at this address, a task's, from now on; NULL outside of tasks. */
void guard_switch(double *limit);

double guard_limit(void);
void guard_start_slice(void);

int task_guard(lua_State *L);
int task_pure(lua_State *L);

#endif
