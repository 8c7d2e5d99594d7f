/* dns.h - the two halves of core.dns: dns.c asks questions by c-ares, dns_tcp.c sends whole
 * messages.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_DNS_H
#define EB_DNS_H

#include <lua.h>

/* dns_tcp.c */
int dns_exchange(lua_State *L);

#endif
