/* proc.c - core.proc: children that are captured, waited for and killed; spawn.c starts them.
 *
 * Each child is a struct of its own on one list, so that it is reaped even after Lua forgot it, and
 * nobody else's child ever is.  A child has ended when it was reaped: what it wrote is in the pipes
 * by then, and a grandchild that keeps a pipe open holds up nobody.
 * SPDX-License-Identifier: MIT
 */
#include "os/proc.h"

#include "os/fs.h"
#include "os/path.h"
#include "runtime/core.h"
#include "runtime/loop.h"
#include "runtime/process.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define CHILD "core.child"
#define LIMIT (1 << 20) /* captured bytes, unless asked otherwise */

struct capture {
	struct watch watch;
	int fd; /* -1 when closed */
	char *bytes;
	size_t n, limit;
	bool overflow; /* more came than limit; it is read and dropped */
	struct child *child;
};

struct child {
	struct op op;
	struct timer timer; /* of run */
	struct capture out, err;
	struct memory memory; /* of a kept one */
	pid_t pid;
	int status;
	bool alive;     /* started and not reaped */
	bool group;     /* leads a process group of its own: run's, and a kept one */
	bool late;      /* killed by timer */
	bool forgotten; /* by Lua: free it once reaped */
	struct child *next;
};

static struct child *children;

static void keep(struct capture *c, const char *from, size_t n)
{
	size_t room = c->limit - c->n;

	c->overflow = c->overflow || n > room;
	if (n > room)
		n = room;
	char *grown = n ? realloc(c->bytes, c->n + n) : NULL;
	if (!grown) {
		c->overflow = c->overflow || n;
		return;
	}
	c->bytes = grown;
	memcpy(c->bytes + c->n, from, n);
	c->n += n;
}

static void close_capture(struct capture *c)
{
	if (c->fd < 0)
		return;
	loop_watch(&c->watch, c->fd, 0);
	close(c->fd);
	c->fd = -1;
}

/* Read what is there; false when there is no more for now. */
static bool read_some(struct capture *c)
{
	char bytes[16384];
	ssize_t n = c->fd < 0 ? 0 : read(c->fd, bytes, sizeof bytes);

	if (n > 0)
		keep(c, bytes, (size_t)n);
	else if (n == 0 || (errno != EAGAIN && errno != EINTR))
		close_capture(c);
	return n > 0;
}

static int signal_child(struct child *c, int signo)
{
	return kill(c->group ? -c->pid : c->pid, signo);
}

static void readable(struct watch *w, uint32_t events)
{
	struct capture *c = (struct capture *)((char *)w - offsetof(struct capture, watch));

	(void)events;
	read_some(c);
	/* run reports it: no need to wait for the end */
	if (c->overflow && c == &c->child->out && c->child->group)
		signal_child(c->child, SIGKILL);
}

static void free_child(struct child *c)
{
	timers_unset(&c->timer);
	close_capture(&c->out);
	close_capture(&c->err);
	if (c->memory.fd >= 0)
		close(c->memory.fd);
	free(c->out.bytes);
	free(c->err.bytes);
	free(c);
}

static void settle(struct child *c)
{
	while (!c->out.overflow && read_some(&c->out))
		continue;
	while (!c->err.overflow && read_some(&c->err))
		continue;
	close_capture(&c->out);
	close_capture(&c->err);
	timers_unset(&c->timer);
	c->alive = false;
	loop_alive.children--;
	if (c->forgotten)
		free_child(c);
	else
		loop_done(&c->op);
}

/* As process 1 we inherit everybody whose parent has ended, and nobody else waits for them. */
static void reap_orphans(void)
{
	while (getpid() == 1) {
		siginfo_t ended = { 0 };
		if (waitid(P_ALL, 0, &ended, WEXITED | WNOHANG | WNOWAIT) != 0 || !ended.si_pid)
			return;
		for (struct child *c = children; c; c = c->next)
			if (c->pid == ended.si_pid)
				return; /* it has just ended, and its own turn comes */
		waitpid(ended.si_pid, NULL, WNOHANG);
	}
}

static void reap(void)
{
	for (struct child **p = &children, *c; (c = *p);) {
		if (waitpid(c->pid, &c->status, WNOHANG) != c->pid) {
			p = &c->next;
			continue;
		}
		*p = c->next;
		settle(c);
	}
	reap_orphans();
}

static void time_is_up(struct timer *t)
{
	struct child *c = (struct child *)((char *)t - offsetof(struct child, timer));

	c->late = true;
	signal_child(c, SIGKILL);
}

static const struct {
	const char *name;
	int number;
} signal_names[] = {
	{ "HUP", SIGHUP },
	{ "INT", SIGINT },
	{ "QUIT", SIGQUIT },
	{ "KILL", SIGKILL },
	{ "USR1", SIGUSR1 },
	{ "USR2", SIGUSR2 },
	{ "TERM", SIGTERM },
	{ "CONT", SIGCONT },
	{ "STOP", SIGSTOP },
	{ "ABRT", SIGABRT },
};

static int check_signal(lua_State *L, int arg)
{
	if (lua_type(L, arg) == LUA_TNUMBER)
		return (int)luaL_checkinteger(L, arg);
	const char *name = luaL_optstring(L, arg, "TERM");
	for (size_t i = 0; i < sizeof signal_names / sizeof *signal_names; i++)
		if (strcmp(signal_names[i].name, name) == 0)
			return signal_names[i].number;
	return luaL_error(L,
	    "unknown signal \"%s\"; expected a number or one of HUP, INT, QUIT, KILL, USR1, USR2, "
	    "TERM, CONT, STOP, ABRT (without the SIG prefix)",
	    name);
}

/* Where descriptor i of the child leads; opens what must be opened. */
static int open_stream(int i, const char *where, struct capture *c, int *fd)
{
	int pipe[2];

	*fd = -1;
	if (strcmp(where, "inherit") == 0)
		return 0;
	if (strcmp(where, "pipe") == 0 && c) {
		if (pipe2(pipe, O_CLOEXEC) != 0)
			return errno;
		c->fd = pipe[0];
		*fd = pipe[1];
		fcntl(c->fd, F_SETFL, O_NONBLOCK);
		return loop_watch(&c->watch, c->fd, EPOLLIN) ? 0 : errno;
	}
	if (strcmp(where, "memory") == 0 && c)
		return proc_share(&c->child->memory, fd);
	if (strcmp(where, "null") == 0)
		where = "/dev/null";
	int mode = i == 0 ? O_RDONLY : O_WRONLY | O_CREAT | O_APPEND;
	*fd = path_open_mode(where, mode, 0644, NULL);
	return *fd < 0 ? errno : 0;
}

/* Unlike a pipe, a file in memory cannot block us if the child does not read. */
static int open_input(const char *bytes, size_t n, int *fd)
{
	*fd = memfd_create("input", MFD_CLOEXEC);
	ssize_t written = *fd < 0 ? -1 : pwrite(*fd, bytes, n, 0);

	if (written < 0)
		return errno;
	return (size_t)written == n ? 0 : ENOSPC;
}

static const char *option(lua_State *L, const char *name, const char *otherwise)
{
	lua_getfield(L, 1, name);
	return luaL_optstring(L, -1, otherwise); /* stays on the stack */
}

/* NULL when out of memory. */
static struct child *push_child(lua_State *L, size_t limit)
{
	struct child **box = new_object(L, CHILD, sizeof(void *));
	struct capture none = { .watch.ready = readable, .fd = -1, .limit = limit };

	struct child *c = *box = calloc(1, sizeof *c);
	if (!c)
		return NULL;
	c->out = c->err = none;
	c->memory.fd = -1;
	c->out.child = c->err.child = c;
	return c;
}

/* Start what the table at 1 describes; pushes the child and returns 0, or an error number. */
static int start(lua_State *L, const char *streams[3], bool group, struct child **made)
{
	struct start p = { .group = group, .kept = option_flag(L, 1, "kept", false) };
	int error = 0;

	lua_geti(L, 1, 1);
	if (lua_isfunction(L, -1)) {
		p.call = L;
	} else {
		p.argv = proc_argv(L, 1);
		lua_getfield(L, 1, "env");
		p.env = proc_env(L, lua_gettop(L));
		p.dir = option(L, "dir", NULL);
	}
	if (lua_getfield(L, 1, "user") == LUA_TTABLE && geteuid() == 0)
		user_credentials(fs_check_user(L, -1), &p.user);
	lua_getfield(L, 1, "limit");
	lua_Integer limit = luaL_optinteger(L, -1, LIMIT);
	require_that(L, limit >= 0,
	    "cannot run the command: the option `limit` (maximum output size) must not be "
	    "negative");
	size_t input_size;
	lua_getfield(L, 1, "input");
	const char *input = luaL_optlstring(L, -1, NULL, &input_size);
	struct child *c = *made = push_child(L, (size_t)limit);
	if (!c)
		return ENOMEM;
	struct capture *captures[3] = { NULL, &c->out, &c->err };
	c->group = group || p.kept;

	for (int i = 0; i < 3; i++)
		p.fd[i] = -1;
	if (input)
		error = open_input(input, input_size, &p.fd[0]);
	for (int i = input ? 1 : 0; i < 3 && !error; i++)
		error = open_stream(i, streams[i], captures[i], &p.fd[i]);
	if (!error)
		error = proc_launch(&p, &c->pid);
	for (int i = 0; i < 3; i++)
		if (p.fd[i] >= 0)
			close(p.fd[i]);
	if (error)
		return error;
	if (group)
		setpgid(c->pid, c->pid); /* whoever is first, so that it can be killed at once */
	c->alive = true;
	c->next = children;
	children = c;
	loop_alive.children++;
	return 0;
}

static int push_end(lua_State *L, struct op *op)
{
	const struct child *c = (struct child *)op;

	lua_createtable(L, 0, 3);
	put_integer(L, WIFSIGNALED(c->status) ? "signal" : "status",
	    WIFSIGNALED(c->status) ? WTERMSIG(c->status) : WEXITSTATUS(c->status));
	put_bytes(L, "stdout", c->out.n ? c->out.bytes : "", c->out.n);
	put_bytes(L, "stderr", c->err.n ? c->err.bytes : "", c->err.n);
	return 1;
}

static int push_run(lua_State *L, struct op *op)
{
	struct child *c = (struct child *)op;

	lua_geti(L, 1, 1);
	const char *name = lua_isstring(L, -1) ? lua_tostring(L, -1) : "a child process";
	lua_getfield(L, 1, "timeout");
	if (c->late)
		return fail(L, "timeout", "%s timed out after %.5g s and was killed", name,
		    lua_tonumber(L, -1));
	if (c->out.overflow)
		return fail(L, "io",
		    "%s wrote more than the limit of %zu bytes to its standard output", name,
		    c->out.limit);
	return push_end(L, op);
}

static struct child *check_child(lua_State *L)
{
	struct child *c = *(struct child **)luaL_checkudata(L, 1, CHILD);

	require_that(L, c, "the child process handle is closed; use it only before calling close");
	return c;
}

static int child_gc(lua_State *L)
{
	struct child **box = luaL_checkudata(L, 1, CHILD);
	struct child *c = *box;

	*box = NULL;
	if (!c)
		return 0;
	if (c->alive) { /* it lives on */
		c->forgotten = true;
		close_capture(&c->out);
		close_capture(&c->err);
	} else {
		free_child(c);
	}
	return 0;
}

static int child_close(lua_State *L)
{
	struct child *c = *(struct child **)luaL_checkudata(L, 1, CHILD);

	if (c && c->alive)
		signal_child(c, SIGKILL);
	return child_gc(L);
}

/* child:kill(signal) -> true | nil, message, code */
static int child_kill(lua_State *L)
{
	struct child *c = check_child(L);
	int signo = check_signal(L, 2);

	if (!c->alive)
		return fail(
		    L, "missing", "cannot signal process %d: the process has exited", (int)c->pid);
	if (signal_child(c, signo) != 0)
		return fail(
		    L, "denied", "cannot signal process %d: %s", (int)c->pid, strerror(errno));
	lua_pushboolean(L, 1);
	return 1;
}

/* child:wait() -> {status=, signal=, stdout=, stderr=}   (waits) */
static int child_wait(lua_State *L)
{
	return loop_wait(L, &check_child(L)->op);
}

static struct memory *check_memory(lua_State *L)
{
	struct memory *m = &check_child(L)->memory;

	require_that(L, m->fd >= 0,
	    "the process's output is not captured; start it with stdout or stderr set to "
	    "\"memory\"");
	return m;
}

/* child:pass() -> boolean   passes its output in memory on to our standard error; whether all */
static int child_pass(lua_State *L)
{
	lua_pushboolean(L, proc_pass(check_memory(L)));
	return 1;
}

/* child:tail() -> string   the last 64 KiB of its output in memory, passed on or not */
static int child_tail(lua_State *L)
{
	proc_tail(L, check_memory(L));
	return 1;
}

/* child.pid and the methods, which are the upvalue */
static int child_index(lua_State *L)
{
	const char *key = luaL_checkstring(L, 2);

	if (strcmp(key, "pid") == 0)
		lua_pushinteger(L, check_child(L)->pid);
	else
		lua_getfield(L, lua_upvalueindex(1), key);
	return 1;
}

/* proc.spawn{argv..., env=, stdin=, stdout=, stderr=, limit=, dir=, kept=} -> child |
 * nil, message, code */
static int proc_spawn(lua_State *L)
{
	struct child *c;
	const char *streams[3];

	no_effect(L, "proc.spawn");
	luaL_checktype(L, 1, LUA_TTABLE);
	streams[0] = option(L, "stdin", "null");
	streams[1] = option(L, "stdout", "inherit");
	streams[2] = option(L, "stderr", "inherit");
	int error = start(L, streams, false, &c);
	if (error)
		return proc_failed(L, error);
	c->op.push = push_end;
	return 1;
}

/* proc.run{argv..., timeout=, env=, limit=, input=, user=} -> {status=, signal=, stdout=, stderr=}
 * | nil, message, code   (waits) */
static int proc_run(lua_State *L)
{
	static const char *streams[3] = { "null", "pipe", "pipe" };
	struct child *c;

	no_effect(L, "proc.run");
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_getfield(L, 1, "timeout");
	lua_Number timeout = luaL_optnumber(L, -1, 0);
	int error = start(L, streams, true, &c);
	if (error)
		return proc_failed(L, error);
	lua_toclose(L, -1);
	c->op.push = push_run;
	c->timer.fired = time_is_up;
	if (timeout > 0 && !timers_set(&c->timer, loop_now() + timeout))
		return luaL_error(L, "cannot set the timeout of a command: out of memory");
	return loop_wait(L, &c->op);
}

/* proc.pid() -> integer */
static int proc_pid(lua_State *L)
{
	lua_pushinteger(L, getpid());
	return 1;
}

/* proc.uid() -> integer   of the user whose rights this process has */
static int proc_uid(lua_State *L)
{
	lua_pushinteger(L, geteuid());
	return 1;
}

/* proc.version() -> string, string   of this program; the directory of what is installed beside it
 *
 * That is told by where the program lies, PREFIX/bin: who compiles it need not know PREFIX.
 */
static int proc_version(lua_State *L)
{
	char path[PATH_MAX];
	ssize_t n = readlink("/proc/self/exe", path, sizeof path);

	for (int up = 0; up < 2; up++)
		while (n > 0 && path[--n] != '/')
			;
	lua_pushliteral(L, VERSION);
	lua_pushlstring(L, path, n > 0 ? (size_t)n : 0);
	lua_pushliteral(L, "/share/etcd-bootstrap");
	lua_concat(L, 2);
	return 2;
}

/* proc.isatty(fd) -> boolean */
static int proc_isatty(lua_State *L)
{
	lua_pushboolean(L, isatty((int)luaL_checkinteger(L, 1)));
	return 1;
}

/* proc.columns(fd) -> integer | nil   (nil unless fd is a terminal that knows its size) */
static int proc_columns(lua_State *L)
{
	struct winsize size;

	if (ioctl((int)luaL_checkinteger(L, 1), TIOCGWINSZ, &size) == 0 && size.ws_col > 0)
		lua_pushinteger(L, size.ws_col);
	else
		lua_pushnil(L);
	return 1;
}

int luaopen_core_proc(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "kill", child_kill },
		{ "pass", child_pass },
		{ "tail", child_tail },
		{ "wait", child_wait },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "columns", proc_columns },
		{ "exec", proc_exec },
		{ "ignore_stray_signals", proc_ignore_stray_signals },
		{ "isatty", proc_isatty },
		{ "notify", proc_notify },
		{ "pid", proc_pid },
		{ "run", proc_run },
		{ "spawn", proc_spawn },
		{ "uid", proc_uid },
		{ "version", proc_version },
		{ NULL, NULL },
	};

	process_on_child(reap);
	new_type(L, CHILD, child_close, NULL);
	luaL_getmetatable(L, CHILD);
	lua_pushcfunction(L, child_gc);
	lua_setfield(L, -2, "__gc");
	luaL_newlib(L, methods);
	lua_pushcclosure(L, child_index, 1);
	lua_setfield(L, -2, "__index");
	luaL_newlib(L, functions);
	seam_route(L, "proc", "exec");
	seam_route(L, "proc", "run");
	return 1;
}
