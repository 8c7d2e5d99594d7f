/* trust.c - the authorities in a file, of which those alone are read that a server's
 * certificate leads to.
 *
 * OpenSSL reads a bundle as a whole before it looks for anything in it, which takes 20 ms for the
 * 144 authorities of a system, twice as long as all else that a start does.  Here it gets a store
 * that asks for authorities by their name, as it does with a directory of them; what it makes of
 * them is its own matter.  Until then no more is known of each than its bytes and its subject.
 * SPDX-License-Identifier: MIT
 */
#include "http/http.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct authority {
	struct authority *next;
	X509_NAME *subject;
	unsigned char *der;
	long n;
};

static void forget(struct authority *list)
{
	for (struct authority *next; list; list = next) {
		next = list->next;
		X509_NAME_free(list->subject);
		OPENSSL_free(list->der);
		free(list);
	}
}

/* The subject of a certificate: it stands behind the version, which may be left out, the serial
 * number, the algorithm, the issuer and the validity (RFC 5280, 4.1). */
static X509_NAME *subject_of(const unsigned char *p, long n)
{
	const unsigned char *end = p + n;
	long length;
	int tag, class;

	for (int i = 0; i < 2; i++) /* into the certificate, and into what is signed of it */
		if (ASN1_get_object(&p, &length, &tag, &class, end - p) & 0x80 ||
		    tag != V_ASN1_SEQUENCE)
			return NULL;
	for (int i = 0; i < 5; i++) {
		if (ASN1_get_object(&p, &length, &tag, &class, end - p) & 0x80)
			return NULL;
		i += i == 0 && class != V_ASN1_CONTEXT_SPECIFIC;
		p += length;
	}
	return d2i_X509_NAME(NULL, &p, end - p);
}

/* A certificate, whose bytes are taken over; without a subject it is none. */
static struct authority *new_authority(unsigned char *der, long n)
{
	struct authority *a = calloc(1, sizeof *a);

	if (a)
		*a = (struct authority){ .subject = subject_of(der, n), .der = der, .n = n };
	else
		OPENSSL_free(der);
	return a;
}

/* All certificates of a file, in its order; NULL when there is none, or a broken one. */
static struct authority *read_authorities(const char *path)
{
	struct authority *list = NULL, **end = &list;
	BIO *in = BIO_new_file(path, "r");
	char *kind, *header;
	unsigned char *der;
	bool whole = in;
	long n;

	while (whole && PEM_read_bio(in, &kind, &header, &der, &n)) {
		if (strstr(kind, "CERTIFICATE")) { /* older kinds and "TRUSTED" ones too */
			*end = new_authority(der, n);
			whole = *end && (*end)->subject;
			end = *end ? &(*end)->next : end;
		} else {
			OPENSSL_free(der);
		}
		OPENSSL_free(kind);
		OPENSSL_free(header);
	}
	whole = whole && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
	ERR_clear_error();
	BIO_free(in);
	if (whole)
		return list;
	forget(list);
	return NULL;
}

/* Put all authorities of that name into the store, and name one of them.  OpenSSL asks once for
 * each name that the store does not have, and takes what it is told for a reference of the store's.
 */
static int find(
    X509_LOOKUP *lookup, X509_LOOKUP_TYPE type, const X509_NAME *name, X509_OBJECT *found)
{
	const struct authority *a = X509_LOOKUP_get_method_data(lookup);
	X509 *first = NULL;

	ERR_set_mark(); /* one that cannot be read is none, and no fault of the handshake */
	for (; a && type == X509_LU_X509; a = a->next) {
		const unsigned char *der = a->der;
		if (X509_NAME_cmp(a->subject, name) != 0)
			continue;
		X509 *x = d2i_X509_AUX(NULL, &der, a->n);
		if (x && X509_STORE_add_cert(X509_LOOKUP_get_store(lookup), x) && !first)
			first = x;
		X509_free(x); /* the store has it now */
	}
	ERR_pop_to_mark();
	if (!first || !X509_OBJECT_set1_X509(found, first))
		return 0;
	X509_free(first);
	return 1;
}

static void forget_lookup(X509_LOOKUP *lookup)
{
	forget(X509_LOOKUP_get_method_data(lookup));
}

static X509_LOOKUP_METHOD *method(void)
{
	static X509_LOOKUP_METHOD *made;

	if (!made && (made = X509_LOOKUP_meth_new("the authorities of a file"))) {
		X509_LOOKUP_meth_set_get_by_subject(made, find);
		X509_LOOKUP_meth_set_free(made, forget_lookup);
	}
	return made;
}

/* A store of the authorities in a file, NULL where there are none.  Its flags are libcurl's. */
static X509_STORE *new_store(const char *path)
{
	struct authority *list = read_authorities(path);
	X509_STORE *store = list ? X509_STORE_new() : NULL;
	X509_LOOKUP *lookup = store ? X509_STORE_add_lookup(store, method()) : NULL;

	if (!lookup) {
		forget(list);
		X509_STORE_free(store);
		return NULL;
	}
	X509_LOOKUP_set_method_data(lookup, list);
	X509_STORE_set_flags(store, X509_V_FLAG_TRUSTED_FIRST | X509_V_FLAG_PARTIAL_CHAIN);
	return store;
}

static bool same_file(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
	       a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

/* Before a handshake.  The store of the last file is kept for the next connection. */
static CURLcode prepare(CURL *easy, void *ctx, void *path)
{
	static struct {
		struct stat file;
		X509_STORE *store;
	} last;
	struct stat file;

	(void)easy;
	if (stat(path, &file) != 0)
		return CURLE_SSL_CACERT_BADFILE;
	if (!last.store || !same_file(&file, &last.file)) {
		X509_STORE_free(last.store);
		last.store = new_store(path);
		last.file = file;
	}
	if (!last.store || !X509_STORE_up_ref(last.store))
		return CURLE_SSL_CACERT_BADFILE;
	SSL_CTX_set_cert_store(ctx, last.store);
	return CURLE_OK;
}

/* libcurl tells by the directory which connections may serve again; it looks for nothing there,
 * since the store is replaced. */
void http_trust(CURL *easy, const char *path)
{
	curl_easy_setopt(easy, CURLOPT_CAINFO, NULL);
	curl_easy_setopt(easy, CURLOPT_CAPATH, path);
	curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, path);
	curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, prepare);
}
