/* credentials.h - keeps the credentials in request headers out of logs and recordings.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_CREDENTIALS_H
#define EB_CREDENTIALS_H

#include <lua.h>

/* If the header carries credentials, register them with core.log as secrets. */
void credentials_register(lua_State *L, const char *name, const char *value);

#endif
