/* http.c - core.http: one transfer, waited for by one task.
 * SPDX-License-Identifier: MIT
 */
#include "http/http.h"
#include "http/credentials.h"
#include "http/sigv4.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/un.h>
#include <time.h>

#define HOLD "core.http.hold"
#define STREAM "core.http.stream"

struct request {
	struct op op;
	struct transfer transfer;
	struct tls tls;
	bool ended;    /* of a stream: nothing more comes */
	int socket_fd; /* see use_socket; -1 if there is none */
};

static int request_gc(lua_State *L)
{
	struct request *r = luaL_checkudata(L, 1, STREAM);

	http_end(&r->transfer);
	close_fd(&r->socket_fd);
	return 0;
}

static int hold_gc(lua_State *L)
{
	bool *held = luaL_checkudata(L, 1, HOLD);

	if (*held)
		http_release();
	*held = false;
	return 0;
}

static struct request *request_of(struct transfer *t)
{
	return (struct request *)((char *)t - offsetof(struct request, transfer));
}

static void request_finished(struct transfer *t)
{
	request_of(t)->ended = true;
	loop_done(&request_of(t)->op);
}

static void stream_came(struct transfer *t)
{
	loop_done(&request_of(t)->op);
}

/* Push {name = value}: names in lower case, equal ones joined. */
static void push_headers(lua_State *L, const char *s)
{
	const char *colon, *value, *end, *next;

	lua_newtable(L);
	for (; (next = http_split(s, &colon, &value, &end)); s = next) {
		luaL_Buffer name;
		if (!colon)
			continue;
		luaL_buffinit(L, &name);
		for (const char *p = s; p < colon; p++)
			luaL_addchar(&name, (char)(*p >= 'A' && *p <= 'Z' ? *p + 32 : *p));
		luaL_pushresult(&name);
		lua_pushvalue(L, -1);
		if (lua_rawget(L, -3) == LUA_TSTRING) {
			lua_pushliteral(L, ", ");
		} else {
			lua_pop(L, 1);
			lua_pushliteral(L, "");
			lua_pushliteral(L, "");
		}
		lua_pushlstring(L, value, (size_t)(end - value));
		lua_concat(L, 3);
		lua_rawset(L, -3);
	}
}

static int push_failure(lua_State *L, struct transfer *t)
{
	char why[512], url[512], *effective = NULL;
	const char *code = http_explain(t, why, sizeof why);

	curl_easy_getinfo(t->easy, CURLINFO_EFFECTIVE_URL, &effective);
	http_redact(effective ? effective : "", url, sizeof url);
	int results = fail(L, code, "%s: %s", url, why);
	if (*t->thumbprint)
		lua_pushstring(L, t->thumbprint);
	else if (t->result == CURLE_OPERATION_TIMEDOUT && t->connected)
		lua_pushliteral(L, "connected");
	else
		return results;
	return results + 1;
}

static int push_response(lua_State *L, struct op *op)
{
	struct transfer *t = &((struct request *)op)->transfer;

	if (t->result != CURLE_OK)
		return push_failure(L, t);
	lua_createtable(L, 0, 3);
	put_integer(L, "status", t->status);
	put_bytes(L, "body", t->body.s ? t->body.s : "", t->body.n);
	push_headers(L, t->head.s);
	lua_setfield(L, -2, "headers");
	return 1;
}

void http_tls(lua_State *L, int o, const char *key, struct tls *tls)
{
	static const char *const names[] = { "ca", "cert", "key", "thumbprint", "verify", NULL };
	int type = lua_getfield(L, o, key);
	int at = lua_gettop(L);

	*tls = (struct tls){ 0 };
	if (type == LUA_TNIL)
		return;
	if (type != LUA_TTABLE)
		luaL_error(L,
		    "option `%s` must be a table of TLS settings (ca, cert, key, verify, "
		    "thumbprint), got %s",
		    key, lua_typename(L, type));
	option_names(L, at, key, names);
	tls->ca = option_text(L, at, "ca");
	tls->cert = option_text(L, at, "cert");
	tls->key = option_text(L, at, "key");
	tls->thumbprint = option_text(L, at, "thumbprint");
	tls->insecure = !option_flag(L, at, "verify", true) && !tls->thumbprint;
	if (!tls->cert != !tls->key)
		luaL_error(L,
		    "option `%s` needs both `cert` and `key` to present a client certificate, or "
		    "neither",
		    key);
}

static void add_raw(lua_State *L, struct transfer *t, const char *line)
{
	require_that(L, http_header(t, line), "cannot send the HTTP request: out of memory");
}

/* Add one header, whose value is on top of the stack. */
static void add_line(lua_State *L, struct transfer *t, const char *name)
{
	const char *value = lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : NULL;

	if (strpbrk(name, "\r\n:") || !value || strpbrk(value, "\r\n")) {
		luaL_error(L,
		    "invalid HTTP request header `%s`: expected a name without a colon and a value "
		    "without line breaks",
		    lua_pushlstring(L, name, strcspn(name, "\r\n:")));
		return;
	}
	credentials_register(L, name, value);
	if (strcasecmp(name, "user-agent") == 0)
		curl_easy_setopt(t->easy, CURLOPT_USERAGENT, value); /* for a proxy's CONNECT */
	/* libcurl sends an empty value only when asked with a semicolon */
	add_raw(L, t, lua_pushfstring(L, *value ? "%s: %s" : "%s;", name, value));
	lua_pop(L, 1);
}

/* Add the headers of the table on top of the stack, which is popped. */
static void add_headers(lua_State *L, struct transfer *t)
{
	int at = lua_gettop(L);

	if (!lua_istable(L, at))
		luaL_error(L,
		    "invalid HTTP request: the option `headers` must be a table such as { accept = "
		    "\"text/plain\" }, got %s",
		    luaL_typename(L, at));
	for (lua_pushnil(L); lua_next(L, at); lua_settop(L, at + 1)) {
		if (lua_type(L, -2) != LUA_TSTRING)
			luaL_error(L, "invalid HTTP request: a header name must be a string, as in "
				      "headers = { accept = \"text/plain\" }");
		const char *name = lua_tostring(L, -2);
		if (lua_type(L, -1) != LUA_TTABLE)
			add_line(L, t, name);
		else if (lua_rawlen(L, -1) == 0 && strcasecmp(name, "accept") == 0)
			add_raw(L, t, "Accept:"); /* or libcurl would send its own */
		else if (lua_rawlen(L, -1) == 0 && strcasecmp(name, "user-agent") == 0)
			curl_easy_setopt(t->easy, CURLOPT_USERAGENT, NULL);
		else
			for (lua_Integer i = 1; lua_rawgeti(L, at + 2, i) != LUA_TNIL; i++)
				add_line(L, t, name);
	}
	lua_pop(L, 1);
}

/* Whether the header was given; its name ends in a colon. */
static bool has_header(const struct transfer *t, const char *name)
{
	size_t n = strlen(name) - 1;
	const struct curl_slist *h = t->headers;

	while (h && !(strncasecmp(h->data, name, n) == 0 && strchr(":;", h->data[n])))
		h = h->next;
	return h;
}

/* The headers given, those that sign them, and none that libcurl would add on its own: it guesses
 * the type of a body, and lets a large one wait a second for an answer that hardly anybody gives.
 */
static void set_headers(lua_State *L, int o, struct transfer *t)
{
	static const char *const unasked[] = { "Content-Type:", "Expect:" };

	if (lua_getfield(L, o, "headers") != LUA_TNIL)
		add_headers(L, t);
	int type = lua_getfield(L, o, "sign");
	if (type == LUA_TTABLE) {
		sigv4_headers(L, o, lua_gettop(L), (double)time(NULL));
		add_headers(L, t);
		/* the path is signed with its dots */
		curl_easy_setopt(t->easy, CURLOPT_PATH_AS_IS, 1L);
	} else if (type != LUA_TNIL) {
		luaL_error(L,
		    "invalid HTTP request: the option `sign` must be a table with service, region, "
		    "access_key and secret_key, got %s",
		    lua_typename(L, type));
	}
	for (size_t i = 0; i < sizeof unasked / sizeof *unasked; i++)
		if (!has_header(t, unasked[i]))
			add_raw(L, t, unasked[i]);
}

static void set_method(lua_State *L, int o, CURL *easy)
{
	size_t n = 0;
	const char *method = option_text(L, o, "method");
	const char *body = option_text(L, o, "body");

	if (method && strcmp(method, "HEAD") == 0) {
		if (body)
			luaL_error(L, "invalid HTTP request: a HEAD request cannot have a body");
		curl_easy_setopt(easy, CURLOPT_NOBODY, 1L);
		return;
	}
	if (!body && method && (strcmp(method, "POST") == 0 || strcmp(method, "PUT") == 0))
		body = ""; /* its length of 0 is sent */
	if (body) {
		lua_tolstring(L, -1, &n);
		curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)n);
		curl_easy_setopt(easy, CURLOPT_POSTFIELDS, body);
	}
	if (method)
		curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, method);
}

/* A variable of the environment; one that is empty counts as not set, as it does for libcurl. */
static const char *variable(const char *name)
{
	const char *value = getenv(name);

	return value && *value ? value : NULL;
}

/* The environment's proxies, but never on the way to this machine or its metadata.  Addresses are
 * named as well as ranges: libcurl 7.88 finds no IPv6 address in a range. */
static void use_proxy(lua_State *L, CURL *easy)
{
	static const char near[] =
	    "localhost,127.0.0.0/8,169.254.0.0/16,::1,fe80::/10,fd00:ec2::/32,"
	    "fd00:ec2::254,fd00:ec2::23,fd20:ce::254,metadata.google.internal";
	const char *none = variable("no_proxy");

	if (!none)
		none = variable("NO_PROXY");
	lua_pushfstring(L, "%s%s%s", none ? none : "", none ? "," : "", near);
	if (none && strcmp(none, "*") == 0)
		return;
	curl_easy_setopt(easy, CURLOPT_PROXY, NULL);
	curl_easy_setopt(easy, CURLOPT_NOPROXY, lua_tostring(L, -1));
}

/* Connect to a Unix socket. A path that is too long for sun_path is reached through a descriptor;
 * if it cannot be opened, the connection fails as it does for any missing socket. */
static void use_socket(lua_State *L, struct request *r, const char *path)
{
	require_that(L, r->transfer.reuse == REUSE_NONE,
	    "invalid HTTP request: the options `socket` and `keep` cannot be combined");
	if (strlen(path) >= sizeof((struct sockaddr_un){ 0 }).sun_path) {
		r->socket_fd = open(path, O_PATH | O_CLOEXEC);
		path = lua_pushfstring(L, "/proc/self/fd/%d", r->socket_fd);
	}
	require_that(L,
	    curl_easy_setopt(r->transfer.easy, CURLOPT_UNIX_SOCKET_PATH, path) == CURLE_OK,
	    "cannot send the HTTP request: this system's libcurl lacks support for Unix sockets");
}

/* Make the transfer that the options at 1 describe, at 2; what it borrows stays on the stack. */
static struct request *make_request(lua_State *L, const char *function)
{
	static const char *const names[] = { "url", "method", "headers", "body", "sign", "timeout",
		"connect_timeout", "limit", "tls", "proxy", "keep", "once", "socket", NULL };

	no_effect(L, function);
	luaL_checktype(L, 1, LUA_TTABLE);
	option_names(L, 1, function, names);
	lua_settop(L, 1);
	struct request *r = new_object(L, STREAM, sizeof *r);
	*r = (struct request){ .op.push = push_response, .transfer.finished = request_finished };
	r->socket_fd = -1;
	struct transfer *t = &r->transfer;

	luaL_checkstack(L, 20, NULL);
	const char *url = option_text(L, 1, "url");
	require_that(L, url, "invalid HTTP request: the option `url` is missing");
	http_tls(L, 1, "tls", &r->tls);
	double limit = option_number(L, 1, "limit", (double)HTTP_LIMIT);
	require_that(L, limit >= 1 && limit < 1e12,
	    "invalid HTTP request: the option `limit` (maximum response size) is out of range; "
	    "expected at least 1 and below 1e12 bytes");
	t->limit = (size_t)limit;
	t->reuse = option_flag(L, 1, "keep", false) ? REUSE_ANY : REUSE_NONE;
	if (option_flag(L, 1, "once", false))
		t->reuse = REUSE_ONCE;
	if (!http_begin(t, url, &r->tls))
		luaL_error(
		    L, "cannot send the HTTP request: out of memory, or the URL is too long");
	http_deadline(
	    t, option_number(L, 1, "connect_timeout", 2), option_number(L, 1, "timeout", 10));
	/* A supervisor holds its pools for months, and the addresses of cloud APIs change. */
	curl_easy_setopt(t->easy, CURLOPT_DNS_CACHE_TIMEOUT, t->reuse == REUSE_ANY ? 60L : 0L);
	set_method(L, 1, t->easy);
	set_headers(L, 1, t);
	if (option_flag(L, 1, "proxy", false))
		use_proxy(L, t->easy);
	const char *socket = option_text(L, 1, "socket");
	if (socket)
		use_socket(L, r, socket);
	return r;
}

/* http.request{url=, method=, headers={}, body=, sign={}, timeout=, connect_timeout=, limit=, tls=,
 * proxy=, keep=, once=, socket=} -> {status=, headers={}, body=} | nil, message, code, detail
 * (waits)
 * detail: "connected" for a timeout after connecting, or the thumbprint that a pin rejected */
static int http_request(lua_State *L)
{
	struct request *r = make_request(L, "http.request");

	lua_toclose(L, 2); /* however this ends, the transfer ends with it */
	if (!http_start(&r->transfer))
		return luaL_error(L, "cannot send the HTTP request: out of memory");
	return loop_wait(L, &r->op);
}

static int start_stream(lua_State *L, struct request *r)
{
	int top = lua_gettop(L);

	lua_createtable(L, top, 0); /* what is borrowed lives as long as the stream */
	for (int i = 3; i <= top; i++) {
		lua_pushvalue(L, i);
		lua_rawseti(L, -2, i - 2);
	}
	lua_setiuservalue(L, 2, 1);
	http_stream(&r->transfer, stream_came, option_number(L, 1, "timeout", 10));
	if (!http_start(&r->transfer))
		return luaL_error(L, "cannot send the HTTP request: out of memory");
	lua_settop(L, 2);
	return 1;
}

/* http.open{as http.request} -> HttpStream */
static int http_open(lua_State *L)
{
	return start_stream(L, make_request(L, "http.open"));
}

/* http.open_http2{as http.request} -> HttpStream | nil, message, code */
static int http_open_http2(lua_State *L)
{
	struct request *r = make_request(L, "http.open_http2");
	bool plain = strncasecmp(option_text(L, 1, "url"), "http:", 5) == 0;
	long version = plain ? CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE : CURL_HTTP_VERSION_2TLS;

	if (curl_easy_setopt(r->transfer.easy, CURLOPT_HTTP_VERSION, version) == CURLE_OK)
		return start_stream(L, r);
	http_end(&r->transfer);
	return fail(L, "http",
	    "gRPC needs HTTP/2, which this system's libcurl lacks; install a libcurl built with "
	    "HTTP/2");
}

static void resume_stream(struct request *r)
{
	r->op.done = r->ended; /* more may come at once */
	http_taken(&r->transfer);
}

bool http_swap_body(lua_State *L, int arg, struct buf *spare)
{
	struct request *r = luaL_testudata(L, arg, STREAM);

	if (!r)
		return false;
	luaL_argcheck(L, r->transfer.easy, arg, "the stream is closed");
	struct buf received = r->transfer.body;
	r->transfer.body = *spare;
	*spare = received;
	resume_stream(r);
	return true;
}

static int push_available(lua_State *L, struct op *op)
{
	struct transfer *t = &((struct request *)op)->transfer;
	long status = 0;

	if (!t->body.n && t->result != CURLE_OK)
		return push_failure(L, t);
	curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
	lua_pushinteger(L, (lua_Integer)t->body.n);
	lua_pushinteger(L, status);
	return 2;
}

static int push_part(lua_State *L, struct op *op)
{
	struct request *r = (struct request *)op;
	const struct buf *body = &r->transfer.body;
	int results = push_available(L, op);

	if (lua_isnil(L, -results))
		return results;
	lua_pushlstring(L, body->n ? body->s : "", body->n);
	lua_replace(L, -3);
	resume_stream(r);
	return 2;
}

static int await_body(lua_State *L, int (*push)(lua_State *L, struct op *op))
{
	struct request *r = luaL_checkudata(L, 1, STREAM);

	require_that(L, r->transfer.easy,
	    "cannot read the HTTP response: the stream is closed; read the body before closing the "
	    "stream");
	r->op.push = push;
	return loop_wait(L, &r->op);
}

/* stream:read() -> bytes, "" at the end, status | nil, message, code   (waits) */
static int stream_read(lua_State *L)
{
	return await_body(L, push_part);
}

/* stream:wait() -> bytes available, 0 at the end, status | nil, message, code   (waits) */
static int stream_wait(lua_State *L)
{
	return await_body(L, push_available);
}

/* stream:headers() -> {name = value}   the headers and trailers received so far */
static int stream_headers(lua_State *L)
{
	const struct request *r = luaL_checkudata(L, 1, STREAM);

	push_headers(L, r->transfer.head.s);
	return 1;
}

/* http.hold() -> Hold: the connections of requests with keep=true stay open for the next of them
 * until it is closed. */
static int http_keep(lua_State *L)
{
	bool *held = new_object(L, HOLD, sizeof *held);
	*held = true;
	http_hold();
	return 1;
}

/* http.disconnect(): closes the kept connections, each once no transfer is using it. */
static int http_disconnect(lua_State *L)
{
	(void)L;
	http_forget();
	return 0;
}

/* http.lead(host, port, address): from now on requests to that host and port connect to the
 * address, whatever the name stands for; certificates are still for the name. */
static int lead_to(lua_State *L)
{
	if (!http_lead(
		luaL_checkstring(L, 1), (long)luaL_checkinteger(L, 2), luaL_checkstring(L, 3)))
		return luaL_error(
		    L, "cannot store the address of a host name for HTTP requests: out of memory");
	return 0;
}

int luaopen_core_http(lua_State *L)
{
	static const luaL_Reg stream[] = {
		{ "close", request_gc },
		{ "headers", stream_headers },
		{ "read", stream_read },
		{ "wait", stream_wait },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = { { "disconnect", http_disconnect },
		{ "hold", http_keep }, { "lead", lead_to }, { "open", http_open },
		{ "open_http2", http_open_http2 }, { "request", http_request }, { NULL, NULL } };

	new_type(L, STREAM, request_gc, stream);
	new_type(L, HOLD, hold_gc, NULL);
	luaL_newlib(L, functions);
	seam_route(L, "http", "request");
	return 1;
}
