/* fs.h - file functions that core.pipe exports, because all of core.fs is public.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_FS_H
#define EB_FS_H

#include <lua.h>

int pipe_from_stdin(lua_State *L);
int pipe_to_stdout(lua_State *L);

#endif
