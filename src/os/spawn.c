/* spawn.c - core.proc's other half: from a list of words and an environment to a program that
 * runs, in a child or in our own place.
 * SPDX-License-Identifier: MIT
 */
#include "os/proc.h"

#include "runtime/core.h"
#include "runtime/loop.h"
#include "runtime/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

char **proc_argv(lua_State *L, int index)
{
	lua_Integer n = luaL_len(L, index);

	require_that(L, n > 0,
	    "the command to run is empty; expected a list such as { \"program\", \"argument\" }");
	char **argv = lua_newuserdatauv(L, ((size_t)n + 1) * sizeof *argv, 0);
	for (lua_Integer i = 0; i < n; i++) {
		if (lua_geti(L, index, i + 1) != LUA_TSTRING)
			luaL_error(L,
			    "cannot start the command: argument %I is a %s, not a string (argument "
			    "0 is the program)",
			    i, luaL_typename(L, -1));
		argv[i] = (char *)lua_tostring(L, -1);
		lua_pop(L, 1);
	}
	argv[n] = NULL;
	return argv;
}

char **proc_env(lua_State *L, int index)
{
	size_t n = 0, kept = 0;
	lua_Integer added = 0;

	lua_newtable(L);
	if (!lua_isnoneornil(L, index)) {
		luaL_checktype(L, index, LUA_TTABLE);
		for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
			if (lua_type(L, -2) != LUA_TSTRING)
				luaL_error(L,
				    "cannot start the command: an environment variable name "
				    "must be a string, as in env = { NAME = \"value\" }");
			if (lua_isboolean(L, -1) && !lua_toboolean(L, -1))
				continue;
			lua_pushfstring(L, "%s=%s", lua_tostring(L, -2), luaL_checkstring(L, -1));
			lua_rawseti(L, -4, ++added);
		}
	}
	while (environ[n])
		n++;
	char **env = lua_newuserdatauv(L, (n + (size_t)added + 1) * sizeof *env, 0);
	for (size_t i = 0; i < n; i++) {
		int type = LUA_TNIL;
		if (!lua_isnoneornil(L, index)) {
			lua_pushlstring(L, environ[i], strcspn(environ[i], "="));
			type = lua_gettable(L, index);
			lua_pop(L, 1);
		}
		if (type == LUA_TNIL && user_inherits(environ[i]))
			env[kept++] = environ[i];
	}
	for (lua_Integer i = 1; i <= added; i++) {
		lua_rawgeti(L, -2, i);
		env[kept++] = (char *)lua_tostring(L, -1);
		lua_pop(L, 1);
	}
	env[kept] = NULL;
	return env;
}

int proc_failed(lua_State *L, int error)
{
	const char *code = error == ENOENT ? "missing" : error == EACCES ? "denied" : "spawn";

	lua_geti(L, 1, 1);
	const char *what = lua_tostring(L, -1);
	return fail(
	    L, code, "cannot start %s: %s", what ? what : "a child process", strerror(error));
}

/* The terminal's signals are not for a kept child, and it does not outlive us.  The kernel sends
 * the signal when the thread that forked ends, which is the main one; nobody sends it for a parent
 * that has ended already. */
static void bind_to(pid_t parent)
{
	setsid();
	prctl(PR_SET_PDEATHSIG, SIGTERM);
	if (getppid() != parent)
		_exit(127);
}

/* A child that hangs must keep nothing of ours: no lock, no port.  The parent waits until `last` is
 * closed, since libcurl closes sockets that the loop still watches: as long as there is a copy of
 * one, its events go on. */
static void close_all(int last)
{
	DIR *open = opendir("/proc/self/fd");

	for (struct dirent *e; open && (e = readdir(open));) {
		int fd = (int)strtol(e->d_name, NULL, 10);
		if (fd > STDERR_FILENO && fd != dirfd(open) && fd != last)
			close(fd);
	}
	if (open)
		closedir(open);
	close(last);
}

/* The child of proc.run{f}: writes what f returns to its standard output.  Nothing is collected
 * as garbage, since what a finalizer would end is the parent's. */
static _Noreturn void call(lua_State *L, int report)
{
	size_t n;

	close_all(report);
	lua_gc(L, LUA_GCSTOP);
	lua_geti(L, 1, 1);
	int status = lua_pcall(L, 0, 1, 0);
	const char *s = luaL_tolstring(L, -1, &n);
	for (ssize_t done; n > 0; s += done, n -= (size_t)done) {
		done = write(status == LUA_OK ? STDOUT_FILENO : STDERR_FILENO, s, n);
		if (done < 0)
			_exit(127);
	}
	_exit(status);
}

/* In the child: only what is safe after a fork. */
static _Noreturn void become(const struct start *p, const sigset_t *mask, pid_t parent)
{
	process_restore_child();
	sigprocmask(SIG_SETMASK, mask, NULL);
	if (p->user.uid && !user_become(&p->user))
		goto failed;
	if (p->group)
		setpgid(0, 0);
	if (p->kept)
		bind_to(parent);
	for (int i = 0; i < 3; i++)
		if (p->fd[i] >= 0 && dup2(p->fd[i], i) < 0)
			goto failed;
	if (p->call)
		call(p->call, p->report);
	if (!p->dir || chdir(p->dir) == 0)
		execvpe(p->argv[0], p->argv, p->env);
failed:;
	int error = errno;
	(void)!write(p->report, &error, sizeof error);
	_exit(127);
}

int proc_launch(struct start *p, pid_t *pid)
{
	int pipe[2], error = 0;
	sigset_t all, before;
	pid_t parent = getpid();

	if (pipe2(pipe, O_CLOEXEC) != 0)
		return errno;
	p->report = pipe[1];
	sigfillset(&all); /* our handler must not run in the child: it would write to our pipe */
	sigprocmask(SIG_SETMASK, &all, &before);
	*pid = fork();
	if (*pid == 0)
		become(p, &before, parent);
	if (*pid < 0)
		error = errno;
	sigprocmask(SIG_SETMASK, &before, NULL);
	close(pipe[1]);
	if (*pid > 0 && read(pipe[0], &error, sizeof error) > 0) {
		while (waitpid(*pid, NULL, 0) < 0 && errno == EINTR)
			continue;
	}
	close(pipe[0]);
	return error;
}

/* proc.exec(argv, env) -> nil, message, code: returns only when that failed */
int proc_exec(lua_State *L)
{
	sigset_t none, before;

	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 2);
	char **argv = proc_argv(L, 1);
	char **env = proc_env(L, 2);
	sigemptyset(&none);
	process_restore_child();
	sigprocmask(SIG_SETMASK, &none, &before);
	/* Checked after the handlers are gone, so a later signal takes its default action. */
	bool interrupted = process_signal_pending();
	if (!interrupted)
		execvpe(argv[0], argv, env);
	int error = errno;
	sigprocmask(SIG_SETMASK, &before, NULL);
	process_catch_again();
	if (interrupted)
		return fail(L, "cancelled",
		    "cannot start %s: etcd-bootstrap was interrupted by a signal", argv[0]);
	return proc_failed(L, error);
}
