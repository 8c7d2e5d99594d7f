/* x509.c - core.x509: generates keys and signing requests, and signs and verifies certificates.
 * It also has the functions of core.crypto that read keys and certificates.
 *
 * Arguments and results are PEM strings.  A call keeps its OpenSSL objects in one to-be-closed
 * userdata, so every return and every Lua error frees them.
 * SPDX-License-Identifier: MIT
 */
#include "crypto/crypto.h"
#include "runtime/core.h"

#include <arpa/inet.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

#define SERIAL_BITS 127
#define NO_CERTIFICATE "no PEM certificate found; expected a BEGIN CERTIFICATE block"
#define NO_CA                                                                                      \
	"the file in etcd.tls.issue.ca_cert contains no PEM certificate; expected a BEGIN "        \
	"CERTIFICATE block"

struct scope {
	BIO *in, *out;
	EVP_PKEY *key;
	X509_REQ *request;
	X509 *certificate;
	X509_NAME *subject;
	GENERAL_NAMES *names;
	STACK_OF(X509_EXTENSION) * extensions;
	STACK_OF(X509) * chain, *trusted;
	X509_STORE_CTX *verifier;
	EVP_MD_CTX *signer;
	char why[256];
};

enum role { ROLE_NODE, ROLE_CLIENT, ROLE_CA };

static const char *const role_names[] = { "node", "client", "ca", NULL };

static char no_password[] = ""; /* or OpenSSL prompts on the terminal */

static void release_scope(void *object)
{
	struct scope *s = object;

	X509_STORE_CTX_free(s->verifier);
	EVP_MD_CTX_free(s->signer);
	sk_X509_pop_free(s->chain, X509_free);
	sk_X509_pop_free(s->trusted, X509_free);
	sk_X509_EXTENSION_pop_free(s->extensions, X509_EXTENSION_free);
	GENERAL_NAMES_free(s->names);
	X509_NAME_free(s->subject);
	X509_free(s->certificate);
	X509_REQ_free(s->request);
	EVP_PKEY_free(s->key);
	BIO_free(s->in);
	BIO_free(s->out);
	ERR_clear_error();
}

static struct scope *push_scope(lua_State *L, int arguments)
{
	lua_settop(L, arguments);
	struct scope *s = new_scoped(L, release_scope, sizeof *s);

	ERR_clear_error();
	if (!(s->out = BIO_new(BIO_s_mem())))
		luaL_error(L, "cannot process a TLS key or certificate: out of memory");
	return s;
}

static BIO *input(lua_State *L, struct scope *s, int arg)
{
	size_t n;
	const char *pem = luaL_checklstring(L, arg, &n);

	require_that(L, n < INT_MAX, "the PEM key or certificate is too long (limit: 2 GiB)");
	BIO_free(s->in);
	if (!(s->in = BIO_new_mem_buf(pem, (int)n)))
		luaL_error(L, "cannot parse a PEM key or certificate: out of memory");
	return s->in;
}

static int failed(lua_State *L, const char *code, const char *what)
{
	return fail(L, code, "%s (OpenSSL error \"%s\")", what, crypto_reason(ERR_peek_error()));
}

/* Returns NULL if there is no certificate. */
static STACK_OF(X509) * read_certificates(BIO *in)
{
	STACK_OF(X509) *list = sk_X509_new_null();

	for (X509 *x; list && (x = PEM_read_bio_X509(in, NULL, NULL, no_password));)
		if (!sk_X509_push(list, x))
			X509_free(x);
	if (sk_X509_num(list) > 0) {
		ERR_clear_error(); /* the end of the input */
		return list;
	}
	sk_X509_free(list);
	return NULL;
}

static bool add_name(GENERAL_NAMES *names, const char *host)
{
	ASN1_OCTET_STRING *ip = a2i_IPADDRESS(host);
	GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, ip ? GEN_IPADD : GEN_DNS, host, 0);

	ASN1_OCTET_STRING_free(ip);
	if (name && sk_GENERAL_NAME_push(names, name))
		return true;
	GENERAL_NAME_free(name);
	return false;
}

static bool add_subject(X509_NAME *subject, const char *field, const char *value)
{
	return X509_NAME_add_entry_by_txt(
	    subject, field, MBSTRING_UTF8, (const unsigned char *)value, -1, -1, 0);
}

static bool add_extension(struct scope *s, X509V3_CTX *context, int nid, const char *value)
{
	X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, context, nid, value);
	bool ok = extension && X509v3_add_ext(&s->extensions, extension, -1);

	X509_EXTENSION_free(extension);
	return ok;
}

static bool add_usage(struct scope *s, enum role role)
{
	if (role == ROLE_CA)
		return add_extension(s, NULL, NID_key_usage, "critical,keyCertSign,cRLSign") &&
		       add_extension(s, NULL, NID_basic_constraints, "critical,CA:TRUE");
	return add_extension(s, NULL, NID_key_usage, "critical,digitalSignature") &&
	       add_extension(s, NULL, NID_ext_key_usage,
		   role == ROLE_NODE ? "serverAuth,clientAuth" : "clientAuth");
}

static bool set_serial(X509 *x)
{
	BIGNUM *n = BN_new();
	bool ok = n && BN_rand(n, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
		  BN_to_ASN1_INTEGER(n, X509_get_serialNumber(x));

	BN_free(n);
	return ok;
}

static bool copy_request(struct scope *s, X509 *issuer)
{
	X509 *x = s->certificate;
	X509V3_CTX context = { 0 };

	s->extensions = X509_REQ_get_extensions(s->request);
	X509V3_set_ctx(&context, issuer, x, NULL, NULL, 0);
	bool ok = X509_set_subject_name(x, X509_REQ_get_subject_name(s->request)) &&
		  X509_set_issuer_name(x, X509_get_subject_name(issuer)) &&
		  X509_set_pubkey(x, X509_REQ_get0_pubkey(s->request)) &&
		  (X509v3_get_ext_by_NID(s->extensions, NID_basic_constraints, -1) >= 0 ||
		      add_extension(s, &context, NID_basic_constraints, "critical,CA:FALSE")) &&
		  add_extension(s, &context, NID_subject_key_identifier, "hash");
	if (ok && issuer != x && X509_get0_subject_key_id(issuer))
		ok = add_extension(s, &context, NID_authority_key_identifier, "keyid");
	for (int i = 0; ok && i < sk_X509_EXTENSION_num(s->extensions); i++)
		ok = X509_add_ext(x, sk_X509_EXTENSION_value(s->extensions, i), -1);
	return ok;
}

static X509 *find_issuer(const struct scope *s)
{
	for (int i = 0; i < sk_X509_num(s->trusted); i++)
		if (X509_check_private_key(sk_X509_value(s->trusted, i), s->key) == 1)
			return sk_X509_value(s->trusted, i);
	return NULL;
}

/* Returns NULL, or why the chain is invalid for this purpose.  `judge` may excuse errors. */
static const char *verify(struct scope *s, int purpose, time_t at, X509_STORE_CTX_verify_cb judge)
{
	X509_STORE_CTX_free(s->verifier);
	s->verifier = X509_STORE_CTX_new();
	if (!s->verifier ||
	    !X509_STORE_CTX_init(s->verifier, NULL, sk_X509_value(s->chain, 0), s->chain) ||
	    !X509_STORE_CTX_set_purpose(s->verifier, purpose))
		return "OpenSSL ran out of memory while verifying the certificate";
	X509_STORE_CTX_set0_trusted_stack(s->verifier, s->trusted);
	X509_STORE_CTX_set_time(s->verifier, 0, at);
	/* Like etcd, accept an intermediate CA as a trust anchor, and reject SHA-1. */
	X509_STORE_CTX_set_flags(s->verifier, X509_V_FLAG_PARTIAL_CHAIN);
	X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(s->verifier), 1);
	if (judge)
		X509_STORE_CTX_set_verify_cb(s->verifier, judge);
	if (X509_verify_cert(s->verifier) == 1)
		return NULL;
	int error = X509_STORE_CTX_get_error(s->verifier);
	if (error == X509_V_ERR_INVALID_PURPOSE)
		return "the certificate must allow both server and client authentication "
		       "(serverAuth, clientAuth)";
	if (error == X509_V_ERR_CERT_HAS_EXPIRED && X509_STORE_CTX_get_error_depth(s->verifier)) {
		X509 *ca = X509_STORE_CTX_get_current_cert(s->verifier);
		char name[200] = "";

		X509_NAME_oneline(X509_get_subject_name(ca), name, sizeof name);
		fit(s->why, sizeof s->why, "the CA certificate \"%s\" has expired; renew it", name);
		return s->why;
	}
	return X509_verify_cert_error_string(error);
}

/* Accepts a chain whose signatures lead to a trusted certificate, whatever its CAs may sign. */
static int excuse_constraints(int ok, X509_STORE_CTX *verifier)
{
	int error = X509_STORE_CTX_get_error(verifier);

	return ok || error == X509_V_ERR_INVALID_CA || error == X509_V_ERR_KEYUSAGE_NO_CERTSIGN ||
	       error == X509_V_ERR_PATH_LENGTH_EXCEEDED || error == X509_V_ERR_CERT_HAS_EXPIRED ||
	       error == X509_V_ERR_CERT_NOT_YET_VALID;
}

static int push_output(lua_State *L, struct scope *s)
{
	char *pem = NULL;
	long n = BIO_get_mem_data(s->out, &pem);

	lua_pushlstring(L, pem ? pem : "", (size_t)n);
	return 1;
}

static int push_chain(lua_State *L, struct scope *s)
{
	STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(s->verifier);
	lua_Integer not_after = LUA_MAXINTEGER;

	for (int i = 0; i < sk_X509_num(chain); i++) {
		X509 *x = sk_X509_value(chain, i);
		struct tm tm;

		if (ASN1_TIME_to_tm(X509_get0_notAfter(x), &tm) && timegm(&tm) < not_after)
			not_after = timegm(&tm);
		if ((i == 0 || X509_self_signed(x, 0) != 1) && !PEM_write_bio_X509(s->out, x))
			return failed(
			    L, "tls", "OpenSSL cannot encode the certificate chain as PEM");
	}
	lua_createtable(L, 0, 2);
	push_output(L, s);
	lua_setfield(L, -2, "pem");
	put_integer(L, "not_after", not_after);
	return 1;
}

static void put_flag(lua_State *L, const char *key, uint32_t bits)
{
	lua_pushboolean(L, bits != 0);
	lua_setfield(L, -2, key);
}

/* OpenSSL gives every bit of a usage if the certificate lacks that extension. */
static bool push_issuer(lua_State *L, struct scope *s, X509 *x)
{
	uint32_t flags = X509_get_extension_flags(x), usage = X509_get_extended_key_usage(x);

	if (BIO_reset(s->out) != 1 || !PEM_write_bio_X509(s->out, x))
		return false;
	lua_createtable(L, 0, 9);
	push_output(L, s);
	lua_setfield(L, -2, "pem");
	put_flag(L, "ca", flags & EXFLAG_CA);
	put_flag(L, "version_1", flags & EXFLAG_V1);
	put_flag(L, "root", flags & EXFLAG_SS);
	put_flag(L, "keyCertSign", X509_get_key_usage(x) & KU_KEY_CERT_SIGN);
	put_flag(L, "serverAuth", usage & (XKU_SSL_SERVER | XKU_SGC));
	put_flag(L, "clientAuth", usage & XKU_SSL_CLIENT);
	put_flag(L, "anyExtendedKeyUsage", usage & XKU_ANYEKU);
	if (X509_get_pathlen(x) >= 0)
		put_integer(L, "path_length", X509_get_pathlen(x));
	return true;
}

/* Push the name as text, "" for one that is neither a host name nor an address. */
static void push_name(lua_State *L, const GENERAL_NAME *name)
{
	char ip[INET6_ADDRSTRLEN] = "";
	int type, n;
	const ASN1_STRING *text = GENERAL_NAME_get0_value(name, &type);

	if (type == GEN_DNS) {
		lua_pushlstring(
		    L, (const char *)ASN1_STRING_get0_data(text), (size_t)ASN1_STRING_length(text));
		return;
	}
	n = type == GEN_IPADD ? ASN1_STRING_length(text) : 0;
	if (n == 4 || n == 16)
		inet_ntop(n == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(text), ip, sizeof ip);
	lua_pushstring(L, ip);
}

static void put_time(lua_State *L, const char *key, const ASN1_TIME *at)
{
	struct tm tm;

	if (ASN1_TIME_to_tm(at, &tm))
		put_integer(L, key, (lua_Integer)timegm(&tm));
}

/* x509.key() -> key | nil, message, code */
static int x509_key(lua_State *L)
{
	struct scope *s = push_scope(L, 0);

	s->key = EVP_EC_gen("P-256");
	if (!s->key || !PEM_write_bio_PrivateKey(s->out, s->key, NULL, NULL, 0, NULL, NULL))
		return failed(
		    L, "tls", "OpenSSL cannot generate a P-256 key for the TLS certificate");
	return push_output(L, s);
}

/* x509.request(key, hosts, common_name?, role?) -> request | nil, message, code */
static int x509_request(lua_State *L)
{
	luaL_checktype(L, 2, LUA_TTABLE);
	const char *common_name = luaL_optstring(L, 3, NULL);
	enum role role = (enum role)luaL_checkoption(L, 4, "node", role_names);
	struct scope *s = push_scope(L, 4);

	if (!(s->key = PEM_read_bio_PrivateKey(input(L, s, 1), NULL, NULL, no_password)))
		return fail(L, "parse",
		    "cannot create the certificate signing request: this node's private key is not "
		    "an unencrypted PEM key");
	s->names = GENERAL_NAMES_new();
	s->request = X509_REQ_new();
	s->subject = X509_NAME_new();
	bool ok = s->names && s->request && s->subject;
	for (lua_Integer i = 1; ok && lua_rawgeti(L, 2, i) != LUA_TNIL; i++) {
		ok = add_name(s->names, luaL_checkstring(L, -1));
		lua_pop(L, 1);
	}
	ok = ok && add_subject(s->subject, "O", "etcd-bootstrap") &&
	     add_subject(s->subject, "OU", role_names[role]) &&
	     (!common_name || add_subject(s->subject, "CN", common_name)) &&
	     X509_REQ_set_subject_name(s->request, s->subject) &&
	     (sk_GENERAL_NAME_num(s->names) == 0 ||
		 X509V3_add1_i2d(&s->extensions, NID_subject_alt_name, s->names, 0, 0) == 1) &&
	     add_usage(s, role) && X509_REQ_add_extensions(s->request, s->extensions) &&
	     X509_REQ_set_pubkey(s->request, s->key) &&
	     X509_REQ_sign(s->request, s->key, NULL) > 0 &&
	     PEM_write_bio_X509_REQ(s->out, s->request);
	return ok ? push_output(L, s)
		  : failed(L, "tls", "OpenSSL cannot create the certificate signing request");
}

/* x509.sign(request, key, ca?, not_before, not_after) -> certificate | nil, message, code */
static int x509_sign(lua_State *L)
{
	time_t not_before = luaL_checkinteger(L, 4), not_after = luaL_checkinteger(L, 5);
	struct scope *s = push_scope(L, 5);

	if (!(s->request = PEM_read_bio_X509_REQ(input(L, s, 1), NULL, NULL, no_password)))
		return fail(L, "parse",
		    "internal error: the certificate signing request is not valid PEM (x509.sign); "
		    "please report this bug");
	if (!(s->key = PEM_read_bio_PrivateKey(input(L, s, 2), NULL, NULL, no_password)))
		return fail(L, "parse",
		    "the key file contains no unencrypted PEM private key; use a key without a "
		    "passphrase");
	if (!lua_isnil(L, 3) && !(s->trusted = read_certificates(input(L, s, 3))))
		return fail(L, "parse", NO_CA);
	X509 *x = s->certificate = X509_new();
	if (!x)
		return luaL_error(L, "cannot sign the certificate: out of memory");
	X509 *issuer = s->trusted ? find_issuer(s) : x;
	if (!issuer)
		return fail(L, "tls",
		    "the key does not match the CA certificate in etcd.tls.issue.ca_cert");
	ERR_clear_error();
	/* A NULL digest selects the key's default: SHA-256, or none for Ed25519. */
	bool ok = X509_set_version(x, X509_VERSION_3) && set_serial(x) &&
		  ASN1_TIME_set(X509_getm_notBefore(x), not_before) &&
		  ASN1_TIME_set(X509_getm_notAfter(x), not_after) && copy_request(s, issuer) &&
		  X509_sign(x, s->key, NULL) > 0 && PEM_write_bio_X509(s->out, x);
	return ok ? push_output(L, s) : failed(L, "tls", "OpenSSL cannot sign the TLS certificate");
}

/* x509.verify(chain, ca, time, role?) -> {pem=, not_after=} | nil, message, code */
static int x509_verify(lua_State *L)
{
	static const char *const uses[] = { "node", "client", "any", NULL };
	enum { NODE, CLIENT, ANY };
	time_t at = luaL_checkinteger(L, 3);
	int use = luaL_checkoption(L, 4, "node", uses);
	struct scope *s = push_scope(L, 4);

	if (!(s->chain = read_certificates(input(L, s, 1))))
		return fail(L, "parse", NO_CERTIFICATE);
	if (!(s->trusted = read_certificates(input(L, s, 2))))
		return fail(L, "parse", NO_CA);
	const char *problem = use == NODE ? verify(s, X509_PURPOSE_SSL_SERVER, at, NULL) : NULL;
	if (!problem)
		problem = verify(s, use == ANY ? 0 : X509_PURPOSE_SSL_CLIENT, at, NULL);
	return problem ? fail(L, "tls", "%s", problem) : push_chain(L, s);
}

/* x509.issuers(chain, ca, time) -> {{pem=, ca=, ...}, ...} | nil, message, code */
static int x509_issuers(lua_State *L)
{
	time_t at = luaL_checkinteger(L, 3);
	struct scope *s = push_scope(L, 3);

	if (!(s->chain = read_certificates(input(L, s, 1))) ||
	    !(s->trusted = read_certificates(input(L, s, 2))))
		return fail(L, "parse", NO_CERTIFICATE);
	const char *problem = verify(s, 0, at, excuse_constraints);
	if (problem)
		return fail(L, "tls", "%s", problem);
	STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(s->verifier);
	lua_newtable(L);
	for (int i = 1; i < sk_X509_num(chain); i++) {
		if (!push_issuer(L, s, sk_X509_value(chain, i)))
			return failed(L, "tls", "OpenSSL cannot encode a CA certificate as PEM");
		list_append(L, -2);
	}
	return 1;
}

/* crypto.certificate(pem) -> {subject=, names=, not_before=, not_after=, lacks=}
 *   | nil, message, code */
int crypto_certificate(lua_State *L)
{
	struct scope *s = push_scope(L, 1);
	X509 *x = s->certificate = PEM_read_bio_X509(input(L, s, 1), NULL, NULL, no_password);

	if (!x)
		return failed(L, "parse", "no certificate in PEM format found");
	lua_createtable(L, 0, 4);
	put_time(L, "not_before", X509_get0_notBefore(x));
	put_time(L, "not_after", X509_get0_notAfter(x));
	uint32_t usage = X509_get_extended_key_usage(x); /* every bit, without that extension */
	if (!(X509_get_extension_flags(x) & EXFLAG_INVALID) && !(usage & XKU_ANYEKU) &&
	    (~usage & (XKU_SSL_SERVER | XKU_SSL_CLIENT)))
		put_string(L, "lacks", (usage & XKU_SSL_SERVER) ? "clientAuth" : "serverAuth");
	X509_NAME_print_ex(s->out, X509_get_subject_name(x), 0, XN_FLAG_ONELINE);
	push_output(L, s);
	lua_setfield(L, -2, "subject");
	s->names = X509_get_ext_d2i(x, NID_subject_alt_name, NULL, NULL);
	lua_newtable(L);
	for (int i = 0; i < sk_GENERAL_NAME_num(s->names); i++) {
		push_name(L, sk_GENERAL_NAME_value(s->names, i));
		if (lua_rawlen(L, -1))
			list_append(L, -2);
		else
			lua_pop(L, 1);
	}
	lua_setfield(L, -2, "names");
	return 1;
}

/* crypto.matches(certificate, key) -> boolean | nil, message, code */
int crypto_matches(lua_State *L)
{
	luaL_checkstring(L, 2);
	struct scope *s = push_scope(L, 2);

	if (!(s->certificate = PEM_read_bio_X509(input(L, s, 1), NULL, NULL, no_password)))
		return failed(L, "parse", "no certificate in PEM format found");
	if (!(s->key = PEM_read_bio_PrivateKey(input(L, s, 2), NULL, NULL, no_password)))
		return failed(L, "parse", "no unencrypted private key in PEM format found");
	lua_pushboolean(L, X509_check_private_key(s->certificate, s->key) == 1);
	return 1;
}

/* crypto.sign(key, s, "PS256"?) -> signature | nil, message, code: RS256 or PS256 of
 * RFC 7518, by an RSA key in PEM */
int crypto_sign(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 2, &n);
	bool pss = lua_type(L, 3) == LUA_TSTRING && strcmp(lua_tostring(L, 3), "PS256") == 0;
	struct scope *s = push_scope(L, 2);
	EVP_PKEY_CTX *context;

	if (!(s->key = PEM_read_bio_PrivateKey(input(L, s, 1), NULL, NULL, no_password)))
		return failed(L, "parse", "no unencrypted private key in PEM format found");
	if (!EVP_PKEY_is_a(s->key, "RSA"))
		return fail(L, "parse",
		    "the private key is not an RSA key, which %s signing requires",
		    pss ? "PS256" : "RS256");
	size_t length = (size_t)EVP_PKEY_get_size(s->key);
	unsigned char *out = lua_newuserdatauv(L, length, 0);
	if (!(s->signer = EVP_MD_CTX_new()) ||
	    !EVP_DigestSignInit_ex(s->signer, &context, "SHA256", NULL, NULL, s->key, NULL) ||
	    (pss && EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) <= 0) ||
	    (pss && EVP_PKEY_CTX_set_rsa_pss_saltlen(context, RSA_PSS_SALTLEN_DIGEST) <= 0) ||
	    EVP_DigestSign(s->signer, out, &length, (const unsigned char *)text, n) != 1)
		return luaL_error(L, "OpenSSL cannot sign with RSA-SHA256; check the size of the "
				     "private key, and the providers in openssl.cnf");
	lua_pushlstring(L, (char *)out, length);
	return 1;
}

int luaopen_core_x509(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "key", x509_key },
		{ "request", x509_request },
		{ "sign", x509_sign },
		{ "verify", x509_verify },
		{ "issuers", x509_issuers },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	return 1;
}
