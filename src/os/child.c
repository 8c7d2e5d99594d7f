/* child.c - what core.proc has for whoever keeps a program for its whole life: the program's
 * output, which is held in memory, and the words for the service manager above us.
 *
 * A program that writes into a pipe stops where nobody reads it, and dies where the reader has
 * ended.  So a kept one writes into a file in memory, which always takes more; we pass it on to our
 * own standard error as fast as that takes it, and free what was passed on.
 * SPDX-License-Identifier: MIT
 */
#include "os/proc.h"

#include "runtime/core.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define PIECE 4096             /* PIPE_BUF: a pipe that is ready takes so much without blocking */
#define TAIL ((off_t)64 << 10) /* bytes that stay for proc_tail */
#define BACKLOG                                                                                    \
	((off_t)16 << 20) /* bytes that wait for our standard error; older ones are dropped */

int proc_share(struct memory *m, int *fd)
{
	if (m->fd < 0) {
		m->fd = memfd_create("output", MFD_CLOEXEC);
		if (m->fd < 0 || fcntl(m->fd, F_SETFL, O_APPEND) != 0)
			return errno;
	}
	*fd = fcntl(m->fd, F_DUPFD_CLOEXEC, 0);
	return *fd < 0 ? errno : 0;
}

static off_t size_of(const struct memory *m)
{
	struct stat stat;

	return fstat(m->fd, &stat) == 0 ? stat.st_size : 0;
}

bool proc_pass(struct memory *m)
{
	struct pollfd to = { .fd = STDERR_FILENO, .events = POLLOUT };
	off_t size = size_of(m), free = m->passed > TAIL ? m->passed - TAIL : 0;
	char bytes[PIECE];

	if (size - m->passed > BACKLOG)
		m->passed = size - BACKLOG;
	if (free > 0)
		fallocate(m->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, free);
	for (ssize_t n; m->passed < size && poll(&to, 1, 0) == 1; m->passed += n) {
		n = pread(m->fd, bytes, sizeof bytes, m->passed);
		/* Stop at a line's end: a log line of ours may follow, and must start a line. */
		const char *last = n > 0 ? memrchr(bytes, '\n', (size_t)n) : NULL;
		n = last ? last + 1 - bytes : n;
		n = n > 0 ? write(STDERR_FILENO, bytes, (size_t)n) : n;
		if (n <= 0)
			return false;
	}
	return m->passed == size;
}

void proc_tail(lua_State *L, const struct memory *m)
{
	off_t size = size_of(m), from = size > TAIL ? size - TAIL : 0;
	luaL_Buffer b;
	char *room = luaL_buffinitsize(L, &b, (size_t)TAIL);
	ssize_t n = pread(m->fd, room, (size_t)TAIL, from);

	luaL_pushresultsize(&b, n > 0 ? (size_t)n : 0);
}

static void discard(int signo)
{
	(void)signo;
}

/* Uses an empty handler because exec resets it, whereas children would inherit SIG_IGN. */
static void ignore(int signo)
{
	struct sigaction before, action = { .sa_handler = discard, .sa_flags = SA_RESTART };

	if (sigaction(signo, NULL, &before) == 0 && before.sa_handler == SIG_DFL)
		sigaction(signo, &action, NULL);
}

/* proc.ignore_stray_signals() */
int proc_ignore_stray_signals(lua_State *L)
{
	static const int stray[] = { SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGIO, SIGPWR };

	no_effect(L, "proc.ignore_stray_signals");
	for (size_t i = 0; i < sizeof stray / sizeof *stray; i++)
		ignore(stray[i]);
	for (int signo = SIGRTMIN; signo <= SIGRTMAX; signo++)
		ignore(signo);
	return 0;
}

/* proc.notify(text) -> boolean | nil, message, code
 * The protocol of sd_notify(3): one datagram to the socket that NOTIFY_SOCKET names, a path or,
 * with
 * @ in the place of the first byte, an abstract name.  false: nobody wants to know. */
int proc_notify(lua_State *L)
{
	size_t n, length;
	const char *text = luaL_checklstring(L, 1, &n), *name = getenv("NOTIFY_SOCKET");
	struct sockaddr_un to = { .sun_family = AF_UNIX };

	no_effect(L, "proc.notify");
	if (!name || !*name) {
		lua_pushboolean(L, 0);
		return 1;
	}
	length = strlen(name);
	if ((*name != '/' && *name != '@') || length >= sizeof to.sun_path)
		return fail(L, "usage",
		    "cannot notify systemd: NOTIFY_SOCKET must be an absolute path or an @name of "
		    "at most 107 bytes, got %s",
		    name);
	memcpy(to.sun_path, name, length);
	if (*name == '@')
		to.sun_path[0] = '\0';
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length);
	bool sent = fd >= 0 && sendto(fd, text, n, MSG_NOSIGNAL, (struct sockaddr *)&to, size) >= 0;
	close_fd(&fd);
	if (!sent)
		return fail(L, "io", "cannot notify systemd at %s: %s", name, strerror(errno));
	lua_pushboolean(L, 1);
	return 1;
}
