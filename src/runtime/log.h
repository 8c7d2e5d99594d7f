/* log.h - lets other modules register secrets with core.log.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_LOG_H
#define EB_LOG_H

#include <lua.h>

/* Redact these n bytes from now on. Unlike log.secret, this retains only recently registered
 * values, so a supervisor that signs every request does not grow without bound. */
void log_recent_secret(lua_State *L, const char *secret, size_t n);

#endif
