/* proc.h - what the two files of core.proc share.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_PROC_H
#define EB_PROC_H

#include "os/user.h"

#include <lua.h>
#include <stdbool.h>
#include <sys/types.h>

/* What a child process needs between fork and exec. */
struct start {
	char **argv, **env;
	const char *dir;
	int fd[3];               /* -1: as ours */
	int report;              /* where errno goes when exec fails */
	struct credentials user; /* uid 0: as ours */
	bool group;
	bool kept;       /* in a session of its own, and ended by TERM when we end */
	lua_State *call; /* of proc.run{f}: f is called, and nothing executed; or NULL */
};

/* The output of a kept child, a file in memory; see child.c. */
struct memory {
	int fd; /* -1: none */
	off_t passed;
};

/* Push the strings of the table at index, which keeps them alive, as an array. */
char **proc_argv(lua_State *L, int index);
/* The environment with the changes of the table at index, which may be nil.  Pushes two values: a
 * table that keeps the new strings, and the array. */
char **proc_env(lua_State *L, int index);
/* Fork and exec; 0 or the error number of what failed. */
int proc_launch(struct start *p, pid_t *pid);
/* Push nil, message, code for that error number and the command at index 1. */
int proc_failed(lua_State *L, int error);
/* A descriptor by which a child writes into the memory, which is made if need be; 0 or an error
 * number. */
int proc_share(struct memory *m, int *fd);
/* Pass on to our standard error what it takes without waiting; whether that was all. */
bool proc_pass(struct memory *m);
/* Push the last 64 KiB. */
void proc_tail(lua_State *L, const struct memory *m);
/* proc.exec */
int proc_exec(lua_State *L);
/* proc.ignore_stray_signals */
int proc_ignore_stray_signals(lua_State *L);
/* proc.notify */
int proc_notify(lua_State *L);

#endif
