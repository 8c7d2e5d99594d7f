/* crypto.h - descriptions of OpenSSL errors, for C callers.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_CRYPTO_H
#define EB_CRYPTO_H

/* The reason of an error of OpenSSL's, in words: "no start line". */
const char *crypto_reason(unsigned long error);

#endif
