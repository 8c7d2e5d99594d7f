/* libcurl.c - stands where the linker looks for libcurl, and loads it before the first transfer.
 *
 * libcurl brings 35 shared objects along, and loading them takes longer than all else that a start
 * does: what asks nobody, such as `version` and `check`, does without.  Each function here calls
 * libcurl's own of the same name, so that callers, and the checks of their arguments in curl.h, are
 * as with a libcurl that is linked.  A function that is called and missing here does not link.
 * SPDX-License-Identifier: MIT
 */
#define CURL_DISABLE_TYPECHECK /* the callers' arguments were checked */
#include "http/http.h"

#include <dlfcn.h>
#include <lauxlib.h>
#include <stdarg.h>

static void *library;

/* libcurl loads GnuTLS for protocols that are not used here.  By this function, which gnutls.h
 * describes, a program tells it to leave out its preparations: they take 0.8 MB. */
int skip_gnutls(void) __asm__("_gnutls_global_init_skip");
int skip_gnutls(void)
{
	return 1;
}

void http_load(lua_State *L)
{
	if (library)
		return;
	/* The loader looks for each name in all that it loads together.  GnuTLS needs the most
	 * names, and finds them sooner when it is loaded before the others.  There may be none. */
	dlopen("libgnutls.so.30", RTLD_LAZY | RTLD_LOCAL);
	if (!(library = dlopen("libcurl.so.4", RTLD_LAZY | RTLD_LOCAL)))
		luaL_error(L, "HTTP needs libcurl, which cannot be loaded: %s", dlerror());
}

#define FIND(name)                                                                                 \
	static __typeof__(name) *own;                                                              \
	own = own ? own : (__typeof__(own))dlsym(library, #name)

#define PASS_ON(type, name, parameters, arguments)                                                 \
	type name parameters                                                                       \
	{                                                                                          \
		FIND(name);                                                                        \
		return own arguments;                                                              \
	}

PASS_ON(CURLcode, curl_global_init, (long flags), (flags))
PASS_ON(curl_version_info_data *, curl_version_info, (CURLversion age), (age))
PASS_ON(CURL *, curl_easy_init, (void), ())
PASS_ON(void, curl_easy_cleanup, (CURL * easy), (easy))
PASS_ON(CURLcode, curl_easy_pause, (CURL * easy, int what), (easy, what))
PASS_ON(const char *, curl_easy_strerror, (CURLcode code), (code))
PASS_ON(struct curl_slist *, curl_slist_append, (struct curl_slist * list, const char *text),
    (list, text))
PASS_ON(void, curl_slist_free_all, (struct curl_slist * list), (list))
PASS_ON(CURLM *, curl_multi_init, (void), ())
PASS_ON(CURLMcode, curl_multi_cleanup, (CURLM * multi), (multi))
PASS_ON(CURLMcode, curl_multi_add_handle, (CURLM * multi, CURL *easy), (multi, easy))
PASS_ON(CURLMcode, curl_multi_remove_handle, (CURLM * multi, CURL *easy), (multi, easy))
PASS_ON(CURLMcode, curl_multi_assign, (CURLM * multi, curl_socket_t fd, void *p), (multi, fd, p))
PASS_ON(CURLMsg *, curl_multi_info_read, (CURLM * multi, int *left), (multi, left))
PASS_ON(CURLMcode, curl_multi_socket_action,
    (CURLM * multi, curl_socket_t fd, int events, int *running), (multi, fd, events, running))

CURLcode curl_easy_getinfo(CURL *easy, CURLINFO info, ...)
{
	va_list ap;
	FIND(curl_easy_getinfo);

	va_start(ap, info);
	void *to = va_arg(ap, void *);
	va_end(ap);
	return own(easy, info, to);
}

/* The number of an option tells the type of its value, here and below: in that the branches differ.
 */
CURLcode curl_easy_setopt(CURL *easy, CURLoption option, ...)
{
	CURLcode result;
	va_list ap;
	FIND(curl_easy_setopt);

	va_start(ap, option);
	if (option < CURLOPTTYPE_OBJECTPOINT)
		result = own(easy, option, va_arg(ap, long)); /* NOLINT(bugprone-branch-clone) */
	else if (option >= CURLOPTTYPE_OFF_T && option < CURLOPTTYPE_BLOB)
		result = own(easy, option, va_arg(ap, curl_off_t));
	else
		result = own(easy, option, va_arg(ap, void *));
	va_end(ap);
	return result;
}

CURLMcode curl_multi_setopt(CURLM *multi, CURLMoption option, ...)
{
	CURLMcode result;
	va_list ap;
	FIND(curl_multi_setopt);

	va_start(ap, option);
	if ((int)option < CURLOPTTYPE_OBJECTPOINT) /* NOLINT(bugprone-branch-clone) */
		result = own(multi, option, va_arg(ap, long));
	else
		result = own(multi, option, va_arg(ap, void *));
	va_end(ap);
	return result;
}
