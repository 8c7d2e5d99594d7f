/* crypto.h - how OpenSSL is prepared, and its reasons for a failure, for C callers.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_CRYPTO_H
#define EB_CRYPTO_H

/* Let OpenSSL begin without its texts; called before anything else has made it begin. */
void crypto_begin(void);

/* The reason of an error of OpenSSL's, in words: "no start line". */
const char *crypto_reason(unsigned long error);

#endif
