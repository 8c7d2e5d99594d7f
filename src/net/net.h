/* net.h - the canonical form of a URL or an address, for C callers.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_NET_H
#define EB_NET_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#define NET_ADDRESS 46 /* room of a canonical one */

/* Write the canonical form of text[0..n) to out[room] (RFC 5952, lower case, port written, no
 * trailing slash); false when it is no http or https URL of a host and a port alone. */
bool net_canonical(const char *text, size_t n, char *out, size_t room);

/* Write the canonical form of an IP address; false when it is of another family. */
bool net_sockaddr(const struct sockaddr *a, char out[NET_ADDRESS]);

/* connect.c */
enum dial { DIAL_TO_USE, DIAL_TO_TEST };
/* Begin to connect a new non-blocking socket; false with errno.  The caller closes *fd. */
bool net_dial(const char *address, uint16_t port, enum dial purpose, int *fd);
/* Return the code for the error number of a connection. */
const char *net_code(int error);
int net_handshake(lua_State *L);

/* resolve.c */
int net_resolve(lua_State *L);

#endif
