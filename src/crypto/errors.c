/* errors.c - OpenSSL's reasons for a failure, in words.
 *
 * OpenSSL would load all that are not of TLS as it begins, which takes 0.6 MB of each start.  Told
 * to begin without, it never loads them by itself: here they are loaded once one is asked for.
 * SPDX-License-Identifier: MIT
 */
#include "crypto/crypto.h"

#include <openssl/crypto.h>
#include <openssl/cryptoerr_legacy.h>
#include <openssl/err.h>
#include <string.h>

void crypto_begin(void)
{
	OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CRYPTO_STRINGS, NULL);
}

/* OpenSSL 3 calls these functions outdated, for it loads by itself, and has no others. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
static void load_reasons(void)
{
	ERR_load_ERR_strings();
	ERR_load_ASN1_strings();
	ERR_load_EC_strings();
	ERR_load_EVP_strings();
	ERR_load_PEM_strings();
	ERR_load_RSA_strings();
	ERR_load_X509_strings();
}
#pragma GCC diagnostic pop

const char *crypto_reason(unsigned long error)
{
	if (ERR_SYSTEM_ERROR(error)) /* OpenSSL has no words for these */
		return strerror(ERR_GET_REASON(error));

	const char *text = ERR_reason_error_string(error);
	if (!text) {
		load_reasons();
		text = ERR_reason_error_string(error);
	}
	return text ? text : "unknown cause";
}
