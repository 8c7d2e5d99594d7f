/* turns.c - turns RUNS COMMAND ARG... [-- COMMAND ARG...]... runs the commands in turn, RUNS times,
 * without their output, and prints a line for each: the median of its CPU time in milliseconds,
 * children included, and its peak memory in MB.  NAME=VALUE before a command is its environment.
 * Each turn has an order of its own: a command leaves the processor's caches warm for the next.
 * Small on purpose: the kernel counts what the parent was at the fork as the child's as well.
 * SPDX-License-Identifier: MIT
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define COMMANDS 16
#define RUNS 1000

static struct command {
	char **argv;
	double ms[RUNS], peak;
} commands[COMMANDS];

static void become(char **argv)
{
	int null = open("/dev/null", O_RDWR);

	if (null < 0 || dup2(null, STDOUT_FILENO) < 0 || dup2(null, STDERR_FILENO) < 0)
		_exit(126);
	while (*argv && strchr(*argv, '='))
		putenv(*argv++);
	execvp(argv[0], argv);
	_exit(127);
}

static double milliseconds(struct timeval t)
{
	return (double)t.tv_sec * 1e3 + (double)t.tv_usec / 1e3;
}

static int measure(char **argv, double *ms, double *peak)
{
	struct rusage used;
	int status;
	pid_t child = fork();

	if (child == 0)
		become(argv);
	if (child < 0 || wait4(child, &status, 0, &used) < 0)
		return 0;
	*ms = milliseconds(used.ru_utime) + milliseconds(used.ru_stime);
	if ((double)used.ru_maxrss / 1024 > *peak)
		*peak = (double)used.ru_maxrss / 1024;
	return WIFEXITED(status) && WEXITSTATUS(status) < 126;
}

static int by_value(const void *a, const void *b)
{
	double x = *(const double *)a, y = *(const double *)b;

	return x < y ? -1 : x > y;
}

static void shuffle(int *order, int n)
{
	for (int i = n - 1; i > 0; i--) {
		int j = rand() % (i + 1), last = order[i];

		order[i] = order[j];
		order[j] = last;
	}
}

int main(int argc, char **argv)
{
	int runs = argc > 2 ? atoi(argv[1]) : 0, n = 0, order[COMMANDS];

	if (runs < 1 || runs > RUNS)
		return 2;
	commands[n++].argv = argv + 2;
	for (int i = 2; i < argc; i++)
		if (strcmp(argv[i], "--") == 0 && n < COMMANDS) {
			argv[i] = NULL;
			commands[n++].argv = argv + i + 1;
		}
	for (int i = 0; i < n; i++)
		order[i] = i;
	for (int run = 0; run < runs; run++) {
		shuffle(order, n);
		for (int i = 0; i < n; i++) {
			struct command *c = &commands[order[i]];
			if (!measure(c->argv, &c->ms[run], &c->peak))
				return 1;
		}
	}
	for (int i = 0; i < n; i++) {
		qsort(commands[i].ms, (size_t)runs, sizeof *commands[i].ms, by_value);
		printf("%.2f %.1f\n", commands[i].ms[runs / 2], commands[i].peak);
	}
	return 0;
}
