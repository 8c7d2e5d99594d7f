/* path.h - resolves a path so that no other user can lead root to a file.  Each function that can
 * fail sets errno.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_PATH_H
#define EB_PATH_H

#include "os/user.h"

#include <limits.h>

/* What to do if the last component is a link. */
enum path_end {
	PATH_ENTRY,   /* name the link itself */
	PATH_FOLLOW,  /* follow it, to open what it names */
	PATH_REPLACE, /* follow it, to replace what it names; that need not exist */
};

/* Arguments for the *at system calls.  No other user can redirect a directory in `name`. */
struct path {
	int dir;
	char name[PATH_MAX];
	char base[PATH_MAX]; /* the path by which dir was reached */
	struct user actor;   /* whose link led here, and whose rights apply */
	struct user writer;  /* the first who can replace a component */
	struct user holder;  /* who can replace the last component */
	bool magic;          /* name is a link in /proc, which only the kernel can follow */
	bool squatted;       /* the failure is a stranger's link in a world-writable directory */
};

/* Resolve a path.  Call path_close afterwards, also after a failure. */
bool path_resolve(const char *text, enum path_end end, struct path *p);

/* Take on the rights that apply to a resolved path, until path_close. */
bool path_enter(const struct path *p);

/* Spell a resolved path for calls that take no directory.  It is valid until path_close. */
bool path_spell(const struct path *p, char text[PATH_MAX]);

/* Preserves errno. */
void path_close(struct path *p);

/* open(2) with O_CLOEXEC and O_NOCTTY.  p may be NULL; otherwise it tells which users were
 * involved. */
int path_open_mode(const char *text, int flags, mode_t mode, struct path *p);
#define path_open(text, flags, p) path_open_mode(text, flags, 0600, p)

/* Return who besides root can change which file a path names, or that file.  It need not exist.
 * For a process that is not root, that is nobody else. */
struct user path_writer(const char *text);

/* Return what to append to the message of a failure, if a link has limited root's rights.  Call
 * it after path_close. */
const char *path_explain(int error);

#endif
