/* crypto.h - hex, descriptions of OpenSSL errors, and what crypto.c takes from x509.c.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_CRYPTO_H
#define EB_CRYPTO_H

#include <lua.h>

/* Write n bytes as 2 * n lower-case hex digits and a NUL. */
void crypto_write_hex(const unsigned char *bytes, size_t n, char *out);

/* The reason of an error of OpenSSL's, in words: "no start line". */
const char *crypto_reason(unsigned long error);

int crypto_certificate(lua_State *L);
int crypto_matches(lua_State *L);
int crypto_sign(lua_State *L);

#endif
