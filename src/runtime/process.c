/* process.c - signal handlers and the open file limit: the settings of this process that we change,
 * and that a child must get back as they were.  It adds task.signal to the loop's core.task.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/process.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#define PLENTY 16384 /* descriptors: more than are open at a start and asked for together */

struct caught {
	int signo;
	const char *name;
	bool ours;
	volatile sig_atomic_t came;
	struct sigaction before;
};

static struct {
	int pipe[2];      /* leads from the signal handler to the loop */
	struct op signal; /* what task.signal() waits on */
	void (*reap)(void);
	struct rlimit files; /* as it was */
} process = { .pipe = { -1, -1 } };

enum { HUP, INT, TERM, CHLD, PIPE, SIGNALS };

static struct caught signals[SIGNALS] = {
	[HUP] = { .signo = SIGHUP, .name = "HUP" },
	[INT] = { .signo = SIGINT, .name = "INT" },
	[TERM] = { .signo = SIGTERM, .name = "TERM" },
	[CHLD] = { .signo = SIGCHLD },
	[PIPE] = { .signo = SIGPIPE }, /* ignored, not caught */
};

static void raise_files(void)
{
	struct rlimit most = { .rlim_cur = process.files.rlim_max,
		.rlim_max = process.files.rlim_max };

	setrlimit(RLIMIT_NOFILE, &most);
}

size_t process_spare_files(void)
{
	struct rlimit now;
	size_t open = 0;

	getrlimit(RLIMIT_NOFILE, &now);
	if (now.rlim_cur >= PLENTY)
		return PLENTY / 2;
	DIR *d = opendir("/proc/self/fd");
	if (d) {
		while (readdir(d))
			open++;
		closedir(d);
		open -= 3; /* ".", ".." and d itself */
	} else {
		int lowest = fcntl(process.pipe[0], F_DUPFD_CLOEXEC, 0);
		if (lowest < 0)
			return 0;
		close(lowest);
		open = (size_t)lowest;
	}
	return open < now.rlim_cur ? (size_t)now.rlim_cur - open : 0;
}

/* Signals: the handler notes and writes to the pipe, a turn of the loop reads. */

static void on_signal(int signo)
{
	int saved = errno;

	for (size_t i = 0; i < SIGNALS; i++)
		if (signals[i].signo == signo)
			signals[i].came = 1;
	(void)!write(process.pipe[1], "", 1); /* a full pipe wakes as well */
	errno = saved;
}

/* A HUP that was ignored at the start stays so: nohup asked for it. */
static void take(struct caught *s)
{
	struct sigaction sa = { .sa_handler = on_signal, .sa_flags = SA_RESTART };

	if (s == &signals[PIPE])
		sa.sa_handler = SIG_IGN;
	if (!s->ours)
		sigaction(s->signo, NULL, &s->before);
	s->ours = true;
	if (s != &signals[HUP] || s->before.sa_handler != SIG_IGN)
		sigaction(s->signo, &sa, NULL);
}

static void read_signals(struct watch *w, uint32_t events)
{
	char bytes[64];

	(void)events;
	while (read(w->fd, bytes, sizeof bytes) > 0)
		continue;
	if (signals[CHLD].came) {
		signals[CHLD].came = 0;
		process.reap();
	}
	if (process_signal_pending())
		loop_done(&process.signal);
}

void process_on_child(void (*reap)(void))
{
	process.reap = reap;
	take(&signals[CHLD]);
}

void process_restore_child(void)
{
	for (size_t i = 0; i < SIGNALS; i++)
		if (signals[i].ours)
			sigaction(signals[i].signo, &signals[i].before, NULL);
	setrlimit(RLIMIT_NOFILE, &process.files);
}

bool process_signal_pending(void)
{
	return signals[HUP].came || signals[INT].came || signals[TERM].came;
}

void process_catch_again(void)
{
	for (size_t i = 0; i < SIGNALS; i++)
		if (signals[i].ours)
			take(&signals[i]);
	raise_files();
}

/* Hands each signal to one waiter. */
static int push_signal(lua_State *L, struct op *op)
{
	for (int i = HUP; i <= TERM; i++) {
		if (!signals[i].came)
			continue;
		signals[i].came = 0;
		lua_pushinteger(L, signals[i].signo);
		lua_pushstring(L, signals[i].name);
		return 2;
	}
	op->done = false;
	return loop_wait(L, op);
}

/* task.signal() -> number, name   (waits) */
static int task_signal(lua_State *L)
{
	for (int i = HUP; i <= TERM; i++) /* until somebody asks, a signal just ends the process */
		if (!signals[i].ours)
			take(&signals[i]);
	return push_signal(L, &process.signal);
}

/* Ignores SIGPIPE, raises the open file limit and watches the signal pipe; false with errno. */
static bool init(void)
{
	static struct watch w = { .ready = read_signals, .permanent = true };

	process.signal.push = push_signal;
	if (pipe2(process.pipe, O_CLOEXEC | O_NONBLOCK) != 0 ||
	    !loop_watch(&w, process.pipe[0], EPOLLIN))
		return false;
	getrlimit(RLIMIT_NOFILE, &process.files);
	raise_files();
	take(&signals[PIPE]);
	return true;
}

int luaopen_core_task(lua_State *L)
{
	if (!loop_open(L) || (process.pipe[0] < 0 && !init()))
		return luaL_error(L,
		    "cannot start etcd-bootstrap's event loop: %s; check the open file limit "
		    "(ulimit -n)",
		    strerror(errno));
	lua_pushcfunction(L, task_signal);
	lua_setfield(L, -2, "signal");
	return 1;
}
