/* user.h - lets root act with another user's rights.  Each function that can fail sets errno.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_USER_H
#define EB_USER_H

#include <stdbool.h>
#include <sys/stat.h>
#include <sys/types.h>

#define USER_NOBODY 65534 /* stands for any member of a group, or for anyone */
#define USER_GROUPS 256

/* A uid of 0 means that no other user is involved. */
struct user {
	uid_t uid;
	gid_t gid; /* used if the uid has no account */
};

struct credentials {
	uid_t uid;
	gid_t gid, groups[USER_GROUPS];
	int count;
};

/* Return the owner of a file. */
struct user user_owner(const struct stat *st);

/* Return who besides root can write to a file or directory. */
struct user user_writer(const struct stat *st);

/* Look up a user's groups. */
void user_credentials(struct user user, struct credentials *c);

/* Return whether a user can replace every entry of a directory, by its mode or its POSIX ACL. */
bool user_controls(const struct credentials *c, const char *path, const struct stat *directory);

/* Access files as a user, in this thread, until user_restore.  Calls do not nest. */
bool user_assume(const struct credentials *c);

/* Return why user_assume fails, as a clause that follows "that user's rights". */
const char *user_explain(void);

/* End user_assume, if it is in force.  Preserves errno. */
void user_restore(void);

/* Become a user for good, without root's terminal and standard input. */
bool user_become(const struct credentials *c);

/* Return whether a child may inherit a NAME=VALUE.  After user_become, root's secrets stay here. */
bool user_inherits(const char *variable);

#endif
