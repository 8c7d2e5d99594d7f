/* loop.h - one thread, many coroutines.
 *
 * A task is a Lua coroutine run by the loop.  A task that must wait waits on
 * exactly one op: a timer, a transfer, a child, another task, an event.  When
 * the op is done the task is resumed where it stopped, so Lua reads straight
 * down while many ops are in flight.
 *
 * Ownership: an op is embedded in a userdata held by the waiting coroutine's
 * own stack.  The coroutine keeps its op alive; when the coroutine returns,
 * fails or is cancelled, __close withdraws the op.  Nothing else owns ops.
 *
 * A process has one loop, so no context is passed around.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_LOOP_H
#define EB_LOOP_H

#include "runtime/timers.h"

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct task;

struct op {
	struct task *waiters; /* tasks asleep on this op */
	bool done;
	int (*push)(
	    lua_State *L, struct op *op); /* push results, return their count; may wait again */
};

/* What other rooms keep alive, for task.pending(): proc.c counts its children, http.c its
 * transfers. */
extern struct loop_alive {
	size_t children, transfers;
} loop_alive;

/* A descriptor that the loop watches.  Zeroed is idle. */
struct watch {
	int fd;
	uint32_t events; /* EPOLLIN | EPOLLOUT as asked for, 0 when not watched */
	bool permanent;  /* it lasts as long as the process, so task.pending() leaves it out */
	void (*ready)(
	    struct watch *w, uint32_t events); /* never calls Lua; EPOLLERR, EPOLLHUP too */
};

/* Create the loop if there is none, and push its part of core.task; false with errno. */
bool loop_open(lua_State *L);

/* Wait for op; use as `return loop_wait(L, op);` from a lua_CFunction.  Yields inside a task,
 * turns the loop outside of one. */
int loop_wait(lua_State *L, struct op *op);

/* The `push` of an op whose only result is true. */
int loop_push_true(lua_State *L, struct op *op);

/* Mark op done and make its waiters runnable.  Never calls Lua. */
void loop_done(struct op *op);

/* Seconds on the monotonic clock. */
double loop_now(void);

/* Watch fd for events (0: stop watching); false with errno when the system refuses.  Stop before
 * closing fd.  Safe from within any callback: one that was stopped is not called any more. */
bool loop_watch(struct watch *w, int fd, uint32_t events);

/* Run the function and its n arguments on top of L's stack as the first task until it ends;
 * leaves its results, returns LUA_OK or an error status with the message. */
int loop_run(lua_State *L, int n);

#endif
