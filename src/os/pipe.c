/* pipe.c - core.pipe: a non-blocking pipe, for streaming to or from a child process.
 *
 * The child gets its end by path, as proc.spawn's stdin or stdout.  Opening that path makes a new
 * file description, so the child's end blocks while ours does not.  A child that streams a
 * file calls pipe.from_stdin or pipe.to_stdout, so that a hung disk blocks only the child.
 * SPDX-License-Identifier: MIT
 */
#include "os/pipe.h"

#include "os/disk.h"
#include "os/fs.h"
#include "os/path.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define PIPE "core.pipe"
#define CAPACITY (1 << 20)
#define WRITEBACK_STEP ((off_t)1 << 20) /* bytes */
#define WRITEBACK_LAG (16 * WRITEBACK_STEP)

struct pipe {
	struct watch watch; /* first: wake casts it back */
	struct op op;
	int fd[2]; /* -1 when closed */
};

static void wake(struct watch *w, uint32_t events)
{
	(void)events;
	if (w->events)
		loop_watch(w, w->fd, 0);
	loop_done(&((struct pipe *)w)->op);
}

static void close_end(struct pipe *p, enum pipe_end end)
{
	if (p->fd[end] < 0)
		return;
	wake(&p->watch, 0);
	close_fd(&p->fd[end]);
}

int pipe_descriptor(lua_State *L, int arg, enum pipe_end end)
{
	const struct pipe *p = luaL_checkudata(L, arg, PIPE);

	require_that(L, p->fd[end] >= 0,
	    "internal error: the pipe to a child process was used after it was closed; please "
	    "report this bug");
	return p->fd[end];
}

static int pipe_gc(lua_State *L)
{
	struct pipe *p = luaL_checkudata(L, 1, PIPE);

	close_end(p, PIPE_READ_END);
	close_end(p, PIPE_WRITE_END);
	return 0;
}

/* Returns the number of bytes copied: 0 at the end of the input, -1 on failure.  splice(2) would
 * hold the pipe's lock while the disk hangs, and so block the main process as well. */
static ssize_t copy_some(int from, int to, struct trouble *t)
{
	static char bytes[256 << 10];
	ssize_t n;

	do
		n = read(from, bytes, sizeof bytes);
	while (n < 0 && errno == EINTR);
	if (n < 0)
		stuck(t, from == STDIN_FILENO ? "reading standard input failed" : "", errno);
	if (n <= 0 || disk_write_all(to, bytes, (size_t)n, t))
		return n;
	if (to == STDOUT_FILENO)
		t->step = "passing the data to the main process failed";
	return -1;
}

/* Limits dirty pages, so that the final fsync is short and does not delay etcd's.  A write error
 * that is reported here would not be reported again by fsync. */
static bool write_back(int fd, off_t offset, bool cache, struct trouble *t)
{
	off_t oldest = offset - WRITEBACK_LAG;

	if (sync_file_range(fd, offset, WRITEBACK_STEP, SYNC_FILE_RANGE_WRITE) != 0)
		return errno == ENOSYS || errno == EPERM || errno == EINVAL || stuck(t, "", errno);
	if (oldest < 0)
		return true;
	if (sync_file_range(fd, oldest, WRITEBACK_STEP, SYNC_FILE_RANGE_WAIT_AFTER) != 0)
		return stuck(t, "", errno);
	if (!cache) /* or a backup would push etcd's database out of the page cache */
		posix_fadvise(fd, oldest, WRITEBACK_STEP, POSIX_FADV_DONTNEED);
	return true;
}

static bool fill_from_stdin(int fd, bool cache, struct trouble *t)
{
	off_t size = 0, submitted = 0;
	ssize_t n;

	while ((n = copy_some(STDIN_FILENO, fd, t)) > 0)
		for (size += n; size - submitted >= WRITEBACK_STEP; submitted += WRITEBACK_STEP)
			if (!write_back(fd, submitted, cache, t))
				return false;
	return n == 0 && disk_flush(fd, t);
}

static bool copy_from_stdin(const char *path, bool cache, struct trouble *t)
{
	int fd = path_open(path, O_WRONLY | O_CREAT | O_EXCL, NULL);

	if (fd < 0)
		return stuck(t, "", errno);
	disk_inherit(fd, path);
	bool ok = fill_from_stdin(fd, cache, t);
	if (close(fd) != 0 && ok && errno != EINTR)
		ok = stuck(t, "", errno);
	return ok;
}

static bool copy_to_stdout(const char *path, off_t offset, struct trouble *t)
{
	int fd = path_open(path, O_RDONLY, NULL);

	if (fd < 0)
		return stuck(t, "", errno);
	posix_fadvise(fd, 0, 0, POSIX_FADV_SEQUENTIAL);
	bool more = lseek(fd, offset, SEEK_SET) >= 0 || stuck(t, "", errno);
	while (more)
		more = copy_some(fd, STDOUT_FILENO, t) > 0;
	close(fd);
	return !t->step;
}

/* pipe.open() -> Pipe, path | nil, message, code */
static int pipe_open(lua_State *L)
{
	struct pipe *p = new_object(L, PIPE, sizeof *p);

	*p = (struct pipe){ .watch.ready = wake, .op.push = loop_push_true, .fd = { -1, -1 } };
	if (pipe2(p->fd, O_CLOEXEC | O_NONBLOCK) != 0)
		return fail(
		    L, "io", "cannot create a pipe to a child process: %s", strerror(errno));
	fcntl(p->fd[PIPE_READ_END], F_SETPIPE_SZ,
	    CAPACITY); /* if refused, the default is only slower */
	lua_pushfstring(L, "/proc/self/fd/%d", p->fd[PIPE_READ_END]);
	return 2;
}

/* pipe:unread() -> bytes | nil, message, code */
static int pipe_unread(lua_State *L)
{
	int size;

	if (ioctl(pipe_descriptor(L, 1, PIPE_READ_END), FIONREAD, &size) != 0)
		return fail(
		    L, "io", "cannot inspect the pipe of a child process: %s", strerror(errno));
	lua_pushinteger(L, size);
	return 1;
}

/* pipe:wait("read"|"write") -> true | nil, message, code   (waits; one task at a time) */
static int pipe_wait(lua_State *L)
{
	static const char *const names[] = { "read", "write", NULL };
	enum pipe_end end = luaL_checkoption(L, 2, NULL, names) ? PIPE_WRITE_END : PIPE_READ_END;
	int fd = pipe_descriptor(L, 1, end);
	struct pipe *p = lua_touserdata(L, 1);

	wake(&p->watch, 0); /* a cancelled wait may still watch the other end */
	if (!loop_watch(&p->watch, fd, end == PIPE_READ_END ? EPOLLIN : EPOLLOUT))
		return fail(
		    L, "io", "cannot wait for the pipe of a child process: %s", strerror(errno));
	p->op.done = false;
	return loop_wait(L, &p->op);
}

/* pipe:shutdown()   closes this process's write end */
static int pipe_shutdown(lua_State *L)
{
	close_end(luaL_checkudata(L, 1, PIPE), PIPE_WRITE_END);
	return 0;
}

/* pipe.from_stdin(path, cache) -> true | nil, message, code   blocks; for a child process */
static int pipe_from_stdin(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct trouble t = { 0 };

	no_effect(L, "pipe.from_stdin");
	copy_from_stdin(path, lua_toboolean(L, 2), &t);
	return fs_finish(L, "write", path, &t);
}

/* pipe.to_stdout(path, offset) -> true | nil, message, code   blocks; for a child process */
static int pipe_to_stdout(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct trouble t = { 0 };

	no_effect(L, "pipe.to_stdout");
	copy_to_stdout(path, (off_t)luaL_checkinteger(L, 2), &t);
	return fs_finish(L, "read", path, &t);
}

int luaopen_core_pipe(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "shutdown", pipe_shutdown },
		{ "unread", pipe_unread },
		{ "wait", pipe_wait },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "from_stdin", pipe_from_stdin },
		{ "open", pipe_open },
		{ "to_stdout", pipe_to_stdout },
		{ NULL, NULL },
	};

	new_type(L, PIPE, pipe_gc, methods);
	luaL_newlib(L, functions);
	return 1;
}
