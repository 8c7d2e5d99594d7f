/* errors.c - descriptions of OpenSSL errors.
 * SPDX-License-Identifier: MIT
 */
#include "crypto/crypto.h"

#include <openssl/err.h>
#include <string.h>

const char *crypto_reason(unsigned long error)
{
	if (ERR_SYSTEM_ERROR(error)) /* OpenSSL has no strings for these */
		return strerror(ERR_GET_REASON(error));

	const char *text = ERR_reason_error_string(error);
	return text ? text : "unknown error";
}
