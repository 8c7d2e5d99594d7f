/* init.c - what it takes to be a container's PID 1.
 *
 * The kernel drops a signal that PID 1 neither handles nor blocks, and exec resets every handler.
 * So the image's entrypoint blocks INT and TERM, which keeps them pending through exec and the
 * dynamic loader, and we unblock them once they have a handler.  That cannot protect etcd, because
 * Go unblocks them before it installs its handlers.  So etcd never becomes PID 1.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/init.h"

#include <signal.h>
#include <stddef.h>
#include <sys/wait.h>
#include <unistd.h>

#define SIGNALLED 128 /* a shell's exit status for a signal, less its number */

static void exit_interrupted(int signo)
{
	_exit(SIGNALLED + signo);
}

static void exit_stopped(int signo)
{
	(void)signo;
	_exit(0);
}

/* After a clean shutdown, etcd kills itself with the signal that it got; as PID 1 it would exit
 * with 0.  Before exec, the child has handlers, so an interrupted command never counts as 0. */
static int exit_status(int status)
{
	if (WIFEXITED(status))
		return WEXITSTATUS(status);
	int signo = WTERMSIG(status);
	return signo == SIGINT || signo == SIGTERM ? 0 : SIGNALLED + signo;
}

/* Forwards signals to the child and reaps orphans, until the child exits. */
static _Noreturn void attend(pid_t child, const sigset_t *blocked)
{
	for (;;) {
		int status, signo = sigwaitinfo(blocked, NULL);
		if (signo > 0 && signo != SIGCHLD)
			kill(child, signo);
		for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
			if (ended == child)
				_exit(exit_status(status));
	}
}

static bool continue_in_child(void)
{
	sigset_t all, before;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, &before);
	signal(SIGCHLD, SIG_DFL); /* if it were ignored, the child's status would be lost */
	pid_t child = fork();
	if (child > 0)
		attend(child, &all);
	sigprocmask(SIG_SETMASK, &before, NULL);
	return child == 0;
}

bool init_obey_signals(bool is_service, bool will_exec)
{
	struct sigaction action = { .sa_handler = is_service ? exit_stopped : exit_interrupted };
	bool is_init = getpid() == 1;
	sigset_t stop;

	if (is_init) {
		sigaction(SIGINT, &action, NULL);
		sigaction(SIGTERM, &action, NULL);
	}
	sigemptyset(&stop);
	sigaddset(&stop, SIGINT);
	sigaddset(&stop, SIGTERM);
	sigprocmask(SIG_UNBLOCK, &stop, NULL);
	return !is_init || !will_exec || continue_in_child();
}
