/* pin.c - a server that is known by its certificate alone.
 *
 * A vCenter signs its own certificate, and its users compare the thumbprint that it shows.  libcurl
 * can pin keys and not certificates, so OpenSSL is told by us what to make of the chain.
 * SPDX-License-Identifier: MIT
 */
#include "http/http.h"

#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <string.h>
#include <strings.h>

/* Write the digest as vCenter shows it, "AA:BB:..."; out has room for 3 * 32 bytes. */
static bool print(X509 *x, const EVP_MD *kind, char *out)
{
	unsigned char digest[EVP_MAX_MD_SIZE];
	unsigned n;

	return x && X509_digest(x, kind, digest, &n) &&
	       OPENSSL_buf2hexstr_ex(out, (size_t)3 * 32, NULL, digest, n, ':');
}

/* Whether the server's own certificate is the one that was named; the chain does not matter. */
static int verify(X509_STORE_CTX *store, void *user)
{
	struct transfer *t = user;
	X509 *x = X509_STORE_CTX_get0_cert(store);
	const EVP_MD *kind = strlen(t->tls->thumbprint) < 60 ? EVP_sha1() : EVP_sha256();
	char seen[sizeof t->thumbprint] = "";
	bool same = print(x, kind, seen) && strcasecmp(seen, t->tls->thumbprint) == 0;

	if (!same)
		print(x, EVP_sha256(), t->thumbprint);
	X509_STORE_CTX_set_error(store, same ? X509_V_OK : X509_V_ERR_CERT_REJECTED);
	return same;
}

/* The connection may outlive the transfer, so it must never ask again. */
void http_pin(struct transfer *t, SSL_CTX *ctx)
{
	SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION);
	SSL_CTX_set_cert_verify_callback(ctx, verify, t);
}
