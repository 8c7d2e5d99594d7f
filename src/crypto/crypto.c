/* crypto.c - core.crypto: digests by OpenSSL, and the encodings that go with them.  The
 * functions that read keys and certificates are in x509.c.
 *
 * OpenSSL is set up by its first use and not when the module is loaded: most runs never need
 * it.  Random bytes come from the kernel, which needs no setting up at all.
 * SPDX-License-Identifier: MIT
 */
#define OPENSSL_SUPPRESS_DEPRECATED /* see crypto_sha256 */
#include "crypto/crypto.h"
#include "runtime/core.h"

#include <crypt.h>
#include <errno.h>
#include <limits.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <string.h>
#include <sys/random.h>

#define RANDOM_MAX (1 << 20)
#define DIGEST "core.crypto.digest"

/* crypto.sha1(s) -> digest */
static int crypto_sha1(lua_State *L)
{
	unsigned char digest[SHA_DIGEST_LENGTH];
	size_t n;
	const char *s = luaL_checklstring(L, 1, &n);

	if (!EVP_Q_digest(NULL, "SHA1", NULL, s, n, digest, NULL))
		return luaL_error(L,
		    "cannot compute a digest: OpenSSL does not provide SHA1; check "
		    "the providers in openssl.cnf");
	lua_pushlstring(L, (char *)digest, sizeof digest);
	return 1;
}

/* crypto.sha256(s) -> digest
 * Every start calls this, and the EVP functions would load a provider first. */
static int crypto_sha256(lua_State *L)
{
	unsigned char digest[SHA256_DIGEST_LENGTH];
	size_t n;
	const char *s = luaL_checklstring(L, 1, &n);
	SHA256_CTX context;

	SHA256_Init(&context);
	SHA256_Update(&context, s, n);
	SHA256_Final(digest, &context);
	lua_pushlstring(L, (char *)digest, sizeof digest);
	return 1;
}

/* crypto.hmac(key, s, "sha256"|"sha512") -> digest */
static int crypto_hmac(lua_State *L)
{
	static const char *const names[] = { "sha256", "sha512", NULL };
	unsigned char digest[EVP_MAX_MD_SIZE];
	size_t keys, n, length = 0;
	const char *key = luaL_checklstring(L, 1, &keys);
	const char *s = luaL_checklstring(L, 2, &n);
	const char *name = names[luaL_checkoption(L, 3, "sha256", names)];

	if (!EVP_Q_mac(NULL, "HMAC", NULL, name, NULL, key, keys, (const unsigned char *)s, n,
		digest, sizeof digest, &length))
		return luaL_error(L,
		    "cannot compute an HMAC: OpenSSL does not provide HMAC-%s; check the providers "
		    "in openssl.cnf",
		    name);
	lua_pushlstring(L, (char *)digest, length);
	return 1;
}

void crypto_write_hex(const unsigned char *bytes, size_t n, char *out)
{
	static const char digits[] = "0123456789abcdef";

	for (size_t i = 0; i < n; i++) {
		*out++ = digits[bytes[i] >> 4];
		*out++ = digits[bytes[i] & 15];
	}
	*out = '\0';
}

/* crypto.hex(s) -> string */
static int crypto_hex(lua_State *L)
{
	size_t n;
	const char *s = luaL_checklstring(L, 1, &n);
	luaL_Buffer b;

	crypto_write_hex((const unsigned char *)s, n, luaL_buffinitsize(L, &b, 2 * n + 1));
	luaL_pushresultsize(&b, 2 * n);
	return 1;
}

static void push_base64(lua_State *L, const char *s, size_t n)
{
	luaL_Buffer b;

	require_that(L, n < INT_MAX / 4 * 3, "the string is too long for base64 (limit: 1.5 GiB)");
	unsigned char *out = (unsigned char *)luaL_buffinitsize(L, &b, (n + 2) / 3 * 4 + 1);
	luaL_pushresultsize(&b, (size_t)EVP_EncodeBlock(out, (const unsigned char *)s, (int)n));
}

/* crypto.base64(s) -> string */
static int crypto_base64(lua_State *L)
{
	size_t n;
	const char *s = luaL_checklstring(L, 1, &n);

	push_base64(L, s, n);
	return 1;
}

/* crypto.unbase64(s) -> string | nil, message, code */
static int crypto_unbase64(lua_State *L)
{
	size_t n;
	const char *s = luaL_checklstring(L, 1, &n);
	unsigned char *out = lua_newuserdatauv(L, n, 0);
	int padding = n > 1 && s[n - 1] == '=' ? 1 + (s[n - 2] == '=') : 0;
	int size =
	    n < INT_MAX ? EVP_DecodeBlock(out, (const unsigned char *)s, (int)n) - padding : -1;

	/* OpenSSL tolerates whitespace, stray padding and unused bits; a round trip does not. */
	push_base64(L, (char *)out, size > 0 ? (size_t)size : 0);
	if (!lua_rawequal(L, 1, -1))
		return fail(L, "parse",
		    "string of %zu bytes is not valid base64 (expected the standard alphabet, = "
		    "padding and no whitespace)",
		    n);
	lua_pushlstring(L, (char *)out, (size_t)size);
	return 1;
}

/* crypto.bcrypt_matches(password, hash) -> boolean | nil, message, code */
static int crypto_bcrypt_matches(lua_State *L)
{
	const char *password = luaL_checkstring(L, 1), *hash = luaL_checkstring(L, 2);
	/* "$2a$10$...": each step of the cost doubles the time, and 15 takes seconds. */
	bool usable =
	    strlen(hash) == 60 && !strncmp(hash, "$2", 2) && strncmp(hash + 4, "15", 2) <= 0;
	const char *computed = usable ? crypt(password, hash) : NULL;

	if (!computed || *computed == '*')
		return fail(L, "parse", "not a bcrypt hash with a cost of at most 15");
	lua_pushboolean(L, !strcmp(computed, hash));
	return 1;
}

/* crypto.random(n) -> string */
static int crypto_random(lua_State *L)
{
	lua_Integer n = luaL_checkinteger(L, 1);
	luaL_Buffer b;

	require_that(L, n >= 0 && n <= RANDOM_MAX,
	    "crypto.random: the number of bytes is out of range; expected 0 to 1048576");
	char *out = luaL_buffinitsize(L, &b, (size_t)n);
	for (size_t filled = 0; filled < (size_t)n;) {
		ssize_t got = getrandom(out + filled, (size_t)n - filled, 0);

		if (got < 0 && errno != EINTR)
			return luaL_error(L,
			    "cannot get random bytes from the kernel (getrandom): %s",
			    strerror(errno));
		filled += got > 0 ? (size_t)got : 0;
	}
	luaL_pushresultsize(&b, (size_t)n);
	return 1;
}

static int digest_gc(lua_State *L)
{
	EVP_MD_CTX **context = luaL_checkudata(L, 1, DIGEST);

	EVP_MD_CTX_free(*context);
	*context = NULL;
	return 0;
}

/* crypto.digest() -> Digest */
static int crypto_digest(lua_State *L)
{
	EVP_MD_CTX **context = new_object(L, DIGEST, sizeof(void *));

	if (!(*context = EVP_MD_CTX_new()) || !EVP_DigestInit_ex(*context, EVP_sha256(), NULL))
		return luaL_error(L, "cannot compute a digest: OpenSSL does not provide SHA256; "
				     "check the providers in openssl.cnf");
	return 1;
}

/* crypto.md5_digest() -> digest | nil, message, code */
static int crypto_md5_digest(lua_State *L)
{
	crypto_digest(L);
	EVP_MD_CTX **context = lua_touserdata(L, -1);
	EVP_MD *md5 = EVP_MD_fetch(NULL, "MD5", "-fips");
	int ok = md5 && EVP_DigestInit_ex(*context, md5, NULL);

	EVP_MD_free(md5);
	return ok ? 1
		  : fail(L, "missing",
			"cannot compute a checksum: OpenSSL does not provide MD5; check whether "
			"openssl.cnf allows only FIPS algorithms");
}

/* digest:add(s) */
static int digest_add(lua_State *L)
{
	EVP_MD_CTX **context = luaL_checkudata(L, 1, DIGEST);
	size_t n;
	const char *s = luaL_checklstring(L, 2, &n);

	EVP_DigestUpdate(*context, s, n);
	return 0;
}

/* digest:value() -> digest */
static int digest_value(lua_State *L)
{
	EVP_MD_CTX **context = luaL_checkudata(L, 1, DIGEST);
	unsigned char value[EVP_MAX_MD_SIZE];
	unsigned n = 0;
	EVP_MD_CTX *copy = EVP_MD_CTX_new();

	if (copy && EVP_MD_CTX_copy_ex(copy, *context))
		EVP_DigestFinal_ex(copy, value, &n);
	EVP_MD_CTX_free(copy);
	if (!n)
		return luaL_error(L, "cannot compute a digest: out of memory");
	lua_pushlstring(L, (char *)value, n);
	return 1;
}

int luaopen_core_crypto(lua_State *L)
{
	static const luaL_Reg digest[] = {
		{ "add", digest_add },
		{ "value", digest_value },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "base64", crypto_base64 },
		{ "bcrypt_matches", crypto_bcrypt_matches },
		{ "certificate", crypto_certificate },
		{ "digest", crypto_digest },
		{ "hex", crypto_hex },
		{ "hmac", crypto_hmac },
		{ "matches", crypto_matches },
		{ "md5_digest", crypto_md5_digest },
		{ "random", crypto_random },
		{ "sha1", crypto_sha1 },
		{ "sha256", crypto_sha256 },
		{ "sign", crypto_sign },
		{ "unbase64", crypto_unbase64 },
		{ NULL, NULL },
	};

	new_type(L, DIGEST, digest_gc, digest);
	luaL_newlib(L, functions);
	return 1;
}
