/* credentials.c - finds the credentials in request headers, because servers echo them in errors.
 * SPDX-License-Identifier: MIT
 */
#include "http/credentials.h"
#include "runtime/log.h"

#include <fnmatch.h>
#include <openssl/evp.h>
#include <stdbool.h>
#include <string.h>
#include <strings.h>

#define FRAGMENT_MIN 8 /* shorter fragments would match ordinary text */
#define BASIC_MAX 8192 /* bytes of base64 */
#define UNRESERVED "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"

/* Suffixes only: X-aws-ec2-metadata-token-ttl-seconds, for one, holds no secret. */
static bool is_sensitive(const char *name)
{
	static const char *const patterns[] = { "*assertion", "*auth", "*authentication",
		"*authorization", "*cookie", "*credential", "*credentials", "*jwt", "*key", "*pass",
		"*passwd", "*password", "*secret", "*session", "*session*id", "*signature",
		"*token" };

	for (size_t i = 0; i < sizeof patterns / sizeof *patterns; i++)
		if (fnmatch(patterns[i], name, FNM_CASEFOLD) == 0)
			return true;
	return false;
}

/* Register the text and its runs of unreserved characters, except the names of name=value pairs.
 * The runs match a single cookie, and an echo that is URL-, JSON- or XML-escaped. */
static void register_with_fragments(lua_State *L, const char *text)
{
	log_recent_secret(L, text, strlen(text));
	for (const char *p = text; *p; p += strcspn(p, UNRESERVED)) {
		size_t n = strspn(p, UNRESERVED);
		bool is_name = p[n] == '=' && p[n + 1] && !strchr("=;, ", p[n + 1]) &&
			       (p == text || strchr(";, ", p[-1]));

		if (n >= FRAGMENT_MIN && !is_name)
			log_recent_secret(L, p, n);
		p += n;
	}
}

/* Register the password or, if it is empty, the user name, which is then an API key. */
static void register_basic(lua_State *L, const char *encoded)
{
	char login[BASIC_MAX] = "";
	size_t n = strlen(encoded);

	if (n > BASIC_MAX ||
	    EVP_DecodeBlock((unsigned char *)login, (const unsigned char *)encoded, (int)n) < 0)
		return;
	char *colon = strchr(login, ':');
	if (!colon)
		return;
	*colon = '\0';
	register_with_fragments(L, colon[1] ? colon + 1 : login);
}

void credentials_register(lua_State *L, const char *name, const char *value)
{
	/* A SigV4 header holds no key, and its fragments would hide the region and the date. */
	if (!is_sensitive(name) || strncmp(value, "AWS4-", 5) == 0)
		return;
	value += strspn(value, " \t");
	size_t scheme = strspn(value, UNRESERVED), gap = strspn(value + scheme, " \t");
	const char *rest = value + scheme + gap;

	/* Azure's ACCOUNT:SIGNATURE. Messages need the account name. */
	const char *colon = strchr(rest, ':');
	if (colon && strncmp(value, "SharedKey ", 10) == 0)
		rest = colon + 1;
	log_recent_secret(L, value, strlen(value));
	register_with_fragments(L, gap && *rest ? rest : value);
	if (strncasecmp(value, "Basic ", 6) == 0)
		register_basic(L, rest);
}
