/* loop.c - the scheduler: tasks that wait for timers and descriptors; core.task.
 *
 * One turn of the loop sleeps until something happens, tells the callbacks of C, and resumes the
 * tasks that were woken.  Polling comes first, so that a caller's "is it done?" is never followed
 * by a needless sleep; a task woken while others are being resumed runs in the next turn, so that
 * descriptors are never starved by tasks that wake each other.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/loop.h"
#include "runtime/core.h"
#include "runtime/guard.h"

#include <math.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#define TASK "core.task"
#define EVENT "core.event"
#define BATCH 256
#define CANCELLED (-1) /* beside the statuses of Lua */

struct task {
	struct op ended; /* what joiners wait on */
	lua_State *co;
	struct op *waiting;        /* what it sleeps on, NULL in the ready queue */
	struct task *next, **link; /* the list it is on; link is NULL while it runs or has ended */
	unsigned turn;             /* when it became ready */
	double limit;              /* of CPU seconds from one wait to the next, 0 for none */
	int status;                /* LUA_YIELD while alive, then how it ended */
};

struct sleep {
	struct op op;
	struct timer timer;
};

static struct {
	lua_State *L;
	struct task *current, *main; /* running; loop_run's own */
	struct task *head, **tail;   /* ready queue */
	unsigned turn;
	size_t tasks, watches; /* alive; watched */
	int epoll;
	struct epoll_event batch[BATCH]; /* batch[at..got] has not been told yet */
	int at, got;
} loop = { .tail = &loop.head, .epoll = -1 };

struct loop_alive loop_alive;

double loop_now(void)
{
	return clock_seconds(CLOCK_MONOTONIC);
}

/* Descriptors. */

bool loop_watch(struct watch *w, int fd, uint32_t events)
{
	struct epoll_event e = { .events = events, .data.ptr = w };

	if (w->events && (!events || w->fd != fd)) {
		epoll_ctl(loop.epoll, EPOLL_CTL_DEL, w->fd, NULL);
		w->events = 0;
		loop.watches -= !w->permanent;
		for (int i = loop.at; i < loop.got; i++) /* w may be freed before its turn comes */
			if (loop.batch[i].data.ptr == w)
				loop.batch[i].data.ptr = NULL;
	}
	if (!events)
		return true;
	if (epoll_ctl(loop.epoll, w->events ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, fd, &e) != 0)
		return false;
	if (!w->events)
		loop.watches += !w->permanent;
	w->fd = fd;
	w->events = events;
	return true;
}

/* Tasks: every sleeping or runnable one is on exactly one list. */

static void enlist(struct task *t, struct task **at)
{
	t->next = *at;
	t->link = at;
	*at = t;
	if (t->next)
		t->next->link = &t->next;
	else if (at == loop.tail)
		loop.tail = &t->next;
}

static void unlist(struct task *t)
{
	*t->link = t->next;
	if (t->next)
		t->next->link = t->link;
	else if (loop.tail == &t->next)
		loop.tail = t->link;
	t->link = NULL;
	t->waiting = NULL;
}

void loop_done(struct op *op)
{
	struct task **at = loop.tail; /* always here: waiters stand last come, first */

	op->done = true;
	for (struct task *t; (t = op->waiters);) {
		unlist(t);
		t->turn = loop.turn;
		enlist(t, at);
	}
}

static void set_current(struct task *t)
{
	loop.current = t;
	guard_switch(t ? &t->limit : NULL);
}

/* Forget an ended task; its results or its message stay on its own stack. */
static void end(struct task *t, int status)
{
	t->status = status;
	if (t != loop.main)
		loop.tasks--;
	loop_done(&t->ended);
	lua_rawgetp(loop.L, LUA_REGISTRYINDEX, &loop);
	lua_pushnil(loop.L);
	lua_rawsetp(loop.L, -2, t);
	lua_pop(loop.L, 1);
}

/* Close a task's pending variables.  They cannot wait: as the current task it cannot yield here. */
static void close_pending(struct task *t)
{
	struct task *outer = loop.current;

	set_current(t);
	lua_resetthread(t->co);
	set_current(outer);
}

static void resume(struct task *t)
{
	int n = lua_status(t->co) == LUA_OK ? lua_gettop(t->co) - 1 : 0;

	set_current(t);
	guard_start_slice();
	int status = lua_resume(t->co, loop.L, n, &n);
	set_current(NULL);
	if (status == LUA_YIELD)
		return; /* loop_wait has listed it */
	if (status != LUA_OK) {
		if (t == loop.main && status == LUA_ERRRUN)
			luaL_traceback(t->co, t->co, raised_text(t->co), 0);
		close_pending(t);
	}
	end(t, status);
}

static void cancel(struct task *t)
{
	unlist(t);
	close_pending(t);
	lua_settop(t->co, 0);
	end(t, CANCELLED);
}

static int push_ended(lua_State *L, struct op *op)
{
	struct task *t = (struct task *)op;
	int n = lua_gettop(t->co);

	if (t->status == CANCELLED)
		return fail(L, "cancelled", "cancelled");
	if (t->status != LUA_OK)
		return fail(L, "usage", "%s", raised_text(t->co));
	require_that(L, lua_checkstack(t->co, n) && lua_checkstack(L, n),
	    "a function run as a Lua task returned too many results; return them in one table");
	for (int i = 1; i <= n; i++)
		lua_pushvalue(t->co, i);
	lua_xmove(t->co, L, n);
	return n;
}

/* Make a task of the function and its n arguments on top of the stack, which it replaces. */
static struct task *spawn(lua_State *L, int n)
{
	struct task *t = new_object(L, TASK, sizeof *t);

	*t = (struct task){ .ended.push = push_ended,
		.turn = loop.turn,
		.limit = guard_limit(),
		.status = LUA_YIELD };
	t->co = lua_newthread(L);
	lua_setiuservalue(L, -2, 1);
	require_that(L, lua_checkstack(t->co, n + 1),
	    "too many arguments for a new Lua task; pass them in one table");
	lua_rawgetp(L, LUA_REGISTRYINDEX, &loop);
	lua_pushvalue(L, -2);
	lua_rawsetp(L, -2, t); /* alive until it ends */
	lua_pop(L, 1);
	lua_insert(L, -n - 2);
	lua_xmove(L, t->co, n + 1);
	loop.tasks++;
	enlist(t, loop.tail);
	return t;
}

/* The loop. */

/* Milliseconds that epoll may sleep. */
static int patience(void)
{
	if (loop.head)
		return 0;
	if (!timers_first())
		return -1;
	double ms = ceil((timers_first()->due - loop_now()) * 1000);
	return ms <= 0 ? 0 : ms < 1e9 ? (int)ms : 1000000000;
}

static void turn(void)
{
	int n = epoll_wait(loop.epoll, loop.batch, BATCH, patience());

	loop.got = n < 0 ? 0 : n; /* EINTR: the handler has written to the pipe */
	for (loop.at = 0; loop.at < loop.got;) {
		struct epoll_event e = loop.batch[loop.at++];
		struct watch *w = e.data.ptr;
		if (w)
			w->ready(w, e.events);
	}
	for (double now = loop_now(); timers_first() && timers_first()->due <= now;) {
		struct timer *t = timers_first();
		timers_unset(t);
		t->fired(t);
	}
	for (loop.turn++; loop.head && loop.head->turn != loop.turn;) {
		struct task *t = loop.head;
		unlist(t);
		resume(t);
	}
}

static int woken(lua_State *L, int status, lua_KContext ctx)
{
	struct op *op = (struct op *)ctx;

	(void)status;
	return op->push(L, op);
}

int loop_wait(lua_State *L, struct op *op)
{
	struct task *t = loop.current;

	if (op->done)
		return op->push(L, op);
	no_effect(L, "waiting");
	if (!t) { /* a plain script or a spec: be synchronous */
		while (!op->done)
			turn();
		guard_start_slice();
		return op->push(L, op);
	}
	if (L != t->co || !lua_isyieldable(L))
		return luaL_error(L,
		    "an HTTP request, command or sleep cannot run inside a coroutine, a "
		    "metamethod or a sort/gsub callback; move the call outside it");
	t->waiting = op;
	enlist(t, &op->waiters);
	return lua_yieldk(L, 0, (lua_KContext)op, woken);
}

int loop_run(lua_State *L, int n)
{
	struct task *t = spawn(L, n);
	int status;

	loop.main = t;
	loop.tasks--;
	while (!t->ended.done)
		turn();
	lua_rawgetp(L, LUA_REGISTRYINDEX, &loop);
	for (lua_pushnil(L); lua_next(L, -2); lua_pushnil(L)) { /* those left behind */
		cancel(lua_touserdata(L, -1));
		lua_pop(L, 2);
	}
	lua_pop(L, 1);
	loop.main = NULL;
	status = t->status;
	n = lua_gettop(t->co);
	luaL_checkstack(L, n,
	    "a function run as a Lua task returned too many results; return them in one table");
	lua_xmove(t->co, L, n);
	lua_remove(L, -n - 1);
	return status;
}

/* core.task */

int loop_push_true(lua_State *L, struct op *op)
{
	(void)op;
	lua_pushboolean(L, 1);
	return 1;
}

/* task.spawn(f, ...) -> task */
static int task_spawn(lua_State *L)
{
	no_effect(L, "task.spawn");
	luaL_checktype(L, 1, LUA_TFUNCTION);
	spawn(L, lua_gettop(L) - 1);
	return 1;
}

/* task:join() -> results of f | nil, message, code   (waits) */
static int task_join(lua_State *L)
{
	struct task *t = luaL_checkudata(L, 1, TASK);

	require_that(L, t != loop.current,
	    "a task cannot join itself, since it would wait forever; call join from another task");
	return loop_wait(L, &t->ended);
}

/* task:cancel()   stops it where it waits and closes its <close> variables */
static int task_cancel(lua_State *L)
{
	struct task *t = luaL_checkudata(L, 1, TASK);

	require_that(L, t != loop.current,
	    "a task cannot cancel itself; return from the task's function instead");
	if (t->link)
		cancel(t);
	return 0;
}

/* task.event() -> event */
static int task_event(lua_State *L)
{
	struct op *op = new_object(L, EVENT, sizeof *op);

	*op = (struct op){ .push = loop_push_true };
	return 1;
}

/* event:wait() -> true   (waits) */
static int event_wait(lua_State *L)
{
	return loop_wait(L, luaL_checkudata(L, 1, EVENT));
}

/* event:set()   wakes all who wait, and nobody waits for it any more */
static int event_set(lua_State *L)
{
	loop_done(luaL_checkudata(L, 1, EVENT));
	return 0;
}

static void wake_sleeper(struct timer *t)
{
	loop_done(&((struct sleep *)((char *)t - offsetof(struct sleep, timer)))->op);
}

static void release_sleep(void *object)
{
	timers_unset(&((struct sleep *)object)->timer);
}

/* task.sleep(seconds) -> true   (waits) */
static int task_sleep(lua_State *L)
{
	double due = loop_now() + luaL_checknumber(L, 1);

	no_effect(L, "task.sleep");

	require_that(L, !isnan(due), "task.sleep: expected a duration in seconds, got NaN");
	struct sleep *s = new_scoped(L, release_sleep, sizeof *s);
	*s = (struct sleep){ .op.push = loop_push_true, .timer.fired = wake_sleeper };
	if (!timers_set(&s->timer, due))
		return luaL_error(L, "task.sleep: cannot set a timer: out of memory");
	return loop_wait(L, &s->op);
}

/* task.now() -> clock */
static int task_now(lua_State *L)
{
	lua_pushnumber(L, loop_now());
	return 1;
}

/* task.time() -> now */
static int task_time(lua_State *L)
{
	lua_pushnumber(L, clock_seconds(CLOCK_REALTIME));
	return 1;
}

/* task.pending() -> {tasks=, timers=, watches=, children=, transfers=} */
static int task_pending(lua_State *L)
{
	lua_createtable(L, 0, 5);
	put_integer(L, "tasks", (lua_Integer)loop.tasks);
	put_integer(L, "timers", (lua_Integer)timers_count());
	put_integer(L, "watches", (lua_Integer)loop.watches);
	put_integer(L, "children", (lua_Integer)loop_alive.children);
	put_integer(L, "transfers", (lua_Integer)loop_alive.transfers);
	return 1;
}

static int loop_gc(lua_State *L)
{
	(void)L;
	close(loop.epoll);
	timers_free();
	return 0;
}

static bool init(lua_State *L)
{
	lua_rawgeti(L, LUA_REGISTRYINDEX, LUA_RIDX_MAINTHREAD);
	loop.L = lua_tothread(L, -1);
	loop.epoll = epoll_create1(EPOLL_CLOEXEC);
	if (loop.epoll < 0)
		return false;
	new_type(L, "core.loop", loop_gc, NULL);
	lua_newtable(L); /* pointer -> task; first object with __gc, so the last to be collected */
	luaL_setmetatable(L, "core.loop");
	lua_rawsetp(L, LUA_REGISTRYINDEX, &loop);
	lua_pop(L, 1);
	return true;
}

bool loop_open(lua_State *L)
{
	static const luaL_Reg event_methods[] = {
		{ "set", event_set },
		{ "wait", event_wait },
		{ NULL, NULL },
	};
	static const luaL_Reg task_methods[] = {
		{ "cancel", task_cancel },
		{ "join", task_join },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "event", task_event },
		{ "guard", task_guard },
		{ "now", task_now },
		{ "pending", task_pending },
		{ "pure", task_pure },
		{ "sleep", task_sleep },
		{ "spawn", task_spawn },
		{ "time", task_time },
		{ NULL, NULL },
	};

	if (loop.epoll < 0 && !init(L))
		return false;
	new_type(L, TASK, NULL, task_methods);
	new_type(L, EVENT, NULL, event_methods);
	luaL_newlib(L, functions);
	seam_route(L, "task", "time");
	return true;
}
