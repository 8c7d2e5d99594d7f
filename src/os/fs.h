/* fs.h - core.fs's arguments and results, for the file functions of core.pipe.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_FS_H
#define EB_FS_H

#include <lua.h>

struct trouble;

/* Return argument arg as a path, or raise. */
const char *fs_check_path(lua_State *L, int arg);

/* Push true, or nil, "cannot VERB PATH: ...", code; return the number of results. */
int fs_finish(lua_State *L, const char *verb, const char *path, const struct trouble *t);

#endif
