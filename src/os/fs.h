/* fs.h - core.fs's arguments and results, for the file functions of other modules.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_FS_H
#define EB_FS_H

#include "os/user.h"

#include <lua.h>

struct trouble;

/* Return argument arg as a path, or raise. */
const char *fs_check_path(lua_State *L, int arg);

/* Return the {uid=, gid=} at this index; uid 0 for nil. */
struct user fs_check_user(lua_State *L, int index);

/* Push {uid=, gid=}, or nil for uid 0. */
void fs_push_user(lua_State *L, struct user user);

/* Return the code for an error number. */
const char *fs_code(int error);

/* Push true, or nil, "cannot VERB PATH: ...", code; return the number of results. */
int fs_finish(lua_State *L, const char *verb, const char *path, const struct trouble *t);

#endif
