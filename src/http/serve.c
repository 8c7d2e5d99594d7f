/* serve.c - core.serve: answers requests for a few fixed pages on one port, with TLS if asked.
 *
 * It is made for the roll call, which anybody on the network can reach.  So a request is one
 * short head, an answer one short body, everything has one deadline, and no request ever runs Lua
 * code.  Closing the server frees the port at once for the etcd that starts next.
 * SPDX-License-Identifier: MIT
 */
#include "http/serve.h"

#include "runtime/core.h"
#include "runtime/loop.h"

#include <errno.h>
#include <netdb.h>
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#define SERVER "core.serve.server"
#define JSON "application/json"
#define OK "200 OK"
#define HEAD_MAX 4096
#define CONNECTIONS 64
#define EXCHANGE 5.0 /* seconds for a whole one */
#define PAUSE 0.2    /* seconds without accepting when the system has no descriptor left */

struct page {
	struct page *next;
	char *path, *body; /* follow the struct, in the same allocation */
	size_t length;
	char type[48], status[48];
};

enum phase { HANDSHAKE, READING, WRITING, LEAVING };
enum progress { MOVED, BLOCKED, OVER };

struct connection {
	struct connection *next, **link;
	struct server *server;
	struct watch watch;
	struct timer timer;
	SSL *ssl; /* NULL on a plain port */
	enum phase phase;
	char head[HEAD_MAX + 1];
	size_t got;
	char *answer;
	size_t length, sent;
};

struct server {
	int fd; /* -1 when closed */
	struct watch watch;
	struct timer pause;
	SSL_CTX *ctx;
	bool whole; /* a page is the whole answer, its head included */
	bool web;   /* HEAD is answered as well, and a query is not heeded */
	struct page *pages;
	struct connection *oldest, **last;
	size_t connections;
};

/* Connections. */

static void drop(struct connection *c)
{
	struct server *s = c->server;
	int fd = c->watch.fd;

	loop_watch(&c->watch, fd, 0);
	timers_unset(&c->timer);
	SSL_free(c->ssl);
	close(fd);
	*c->link = c->next;
	if (c->next)
		c->next->link = c->link;
	else
		s->last = c->link;
	s->connections--;
	free(c->answer);
	free(c);
}

static void connection_late(struct timer *t)
{
	drop((struct connection *)((char *)t - offsetof(struct connection, timer)));
}

/* How many bytes moved; 0 at the end; -1 with errno EAGAIN when *want has to come first. */
static ssize_t unwrap(struct connection *c, int n, uint32_t *want)
{
	if (n > 0)
		return n;
	switch (SSL_get_error(c->ssl, n)) {
	case SSL_ERROR_WANT_READ:
		*want = EPOLLIN;
		errno = EAGAIN;
		return -1;
	case SSL_ERROR_WANT_WRITE:
		*want = EPOLLOUT;
		errno = EAGAIN;
		return -1;
	case SSL_ERROR_ZERO_RETURN:
		return 0;
	default:
		errno = EPROTO;
		return -1;
	}
}

static ssize_t receive(struct connection *c, char *to, size_t n, uint32_t *want)
{
	*want = EPOLLIN;
	if (!c->ssl)
		return recv(c->watch.fd, to, n, 0);
	ERR_clear_error();
	return unwrap(c, SSL_read(c->ssl, to, (int)n), want);
}

static ssize_t transmit(struct connection *c, const char *from, size_t n, uint32_t *want)
{
	*want = EPOLLOUT;
	if (!c->ssl)
		return send(c->watch.fd, from, n, MSG_NOSIGNAL);
	ERR_clear_error();
	return unwrap(c, SSL_write(c->ssl, from, (int)n), want);
}

static struct page **find(struct server *s, const char *path, size_t n)
{
	struct page **at = &s->pages;

	while (*at && (strlen((*at)->path) != n || memcmp((*at)->path, path, n) != 0))
		at = &(*at)->next;
	return at;
}

static bool answer(struct connection *c, const char *status, const struct page *page, bool head)
{
	static const struct page failed = { .body = (char *)"{}\n", .length = 3, .type = JSON };
	const struct page *p = page ? page : &failed;
	size_t room = p->length + 256;

	if (!(c->answer = malloc(room)))
		return false;
	int n = snprintf(c->answer, room,
	    "HTTP/1.1 %s\r\nContent-Type: %s\r\nContent-Length: %zu\r\n"
	    "Connection: close\r\n\r\n",
	    status, p->type, p->length);
	if (!head)
		memcpy(c->answer + n, p->body, p->length);
	c->length = (size_t)n + (head ? 0 : p->length);
	c->phase = WRITING;
	return true;
}

/* Answer with the bytes of a page and nothing else. */
static bool repeat(struct connection *c, const struct page *page)
{
	if (!(c->answer = malloc(page->length + 1)))
		return false;
	memcpy(c->answer, page->body, page->length);
	c->length = page->length;
	c->phase = WRITING;
	return true;
}

/* Answer the request line of a whole head: what is no GET of a page is not found. */
static bool respond(struct connection *c)
{
	const struct server *s = c->server;
	size_t method = strcspn(c->head, " \r\n");
	const char *path = c->head + method + 1;
	size_t n = c->head[method] == ' ' ? strcspn(path, " \r\n") : 0;
	bool get = method == 3 && memcmp(c->head, "GET", 3) == 0;
	bool head = method == 4 && memcmp(c->head, "HEAD", 4) == 0;

	if (!n || strncmp(path + n, " HTTP/1.", 8) != 0)
		return answer(c, "400 Bad Request", NULL, false);
	if (s->web)
		n = strcspn(path, "? ");
	struct page *page = get || s->whole || (s->web && head) ? *find(c->server, path, n) : NULL;
	if (page && s->whole)
		return repeat(c, page);
	return answer(c, page ? page->status : "404 Not Found", page, head);
}

static enum progress stopped(ssize_t n)
{
	return n < 0 && errno == EAGAIN ? BLOCKED : OVER;
}

static enum progress read_head(struct connection *c, uint32_t *want)
{
	ssize_t n = receive(c, c->head + c->got, HEAD_MAX - c->got, want);

	if (n <= 0)
		return stopped(n);
	c->got += (size_t)n;
	c->head[c->got] = '\0';
	bool ok = true;
	if (memmem(c->head, c->got, "\r\n\r\n", 4) || memmem(c->head, c->got, "\n\n", 2))
		ok = respond(c);
	else if (c->got == HEAD_MAX)
		ok = answer(c, "431 Request Header Fields Too Large", NULL, false);
	return ok ? MOVED : OVER;
}

/* Closing the connection while the client still sends would reset it, and the client could lose
 * the answer or the alert.  So only our side is closed, and then we wait for the client to close.
 */
static enum progress say_goodbye(struct connection *c)
{
	shutdown(c->watch.fd, SHUT_WR);
	c->phase = LEAVING;
	return MOVED;
}

static enum progress write_answer(struct connection *c, uint32_t *want)
{
	ssize_t n = transmit(c, c->answer + c->sent, c->length - c->sent, want);

	if (n <= 0)
		return stopped(n);
	c->sent += (size_t)n;
	if (c->sent < c->length)
		return MOVED;
	if (c->ssl)
		SSL_shutdown(c->ssl);
	return say_goodbye(c);
}

static enum progress leave(struct connection *c, uint32_t *want)
{
	ssize_t n = recv(c->watch.fd, c->head, HEAD_MAX, 0);

	*want = EPOLLIN;
	return n > 0 ? BLOCKED : stopped(n); /* the others have their turn before the next piece */
}

static enum progress shake_hands(struct connection *c, uint32_t *want)
{
	ERR_clear_error();
	ssize_t n = unwrap(c, SSL_accept(c->ssl), want);

	if (n > 0)
		c->phase = READING;
	else if (stopped(n) == OVER)
		return say_goodbye(c);
	return n > 0 ? MOVED : BLOCKED;
}

static enum progress (*const steps[])(struct connection *c, uint32_t *want) = {
	[HANDSHAKE] = shake_hands,
	[READING] = read_head,
	[WRITING] = write_answer,
	[LEAVING] = leave,
};

static void connection_ready(struct watch *w, uint32_t events)
{
	struct connection *c =
	    (struct connection *)((char *)w - offsetof(struct connection, watch));
	enum progress progress;
	uint32_t want = 0;

	(void)events;
	while ((progress = steps[c->phase](c, &want)) == MOVED)
		continue;
	if (progress == OVER || !loop_watch(w, w->fd, want))
		drop(c);
}

static bool welcome(struct server *s, int fd)
{
	struct connection *c = calloc(1, sizeof *c);

	if (!c)
		return false;
	c->server = s;
	c->watch.ready = connection_ready;
	c->timer.fired = connection_late;
	c->phase = s->ctx ? HANDSHAKE : READING;
	if ((s->ctx && (!(c->ssl = SSL_new(s->ctx)) || !SSL_set_fd(c->ssl, fd))) ||
	    !timers_set(&c->timer, loop_now() + EXCHANGE) || !loop_watch(&c->watch, fd, EPOLLIN)) {
		timers_unset(&c->timer);
		SSL_free(c->ssl);
		free(c);
		return false;
	}
	c->link = s->last;
	*s->last = c;
	s->last = &c->next;
	s->connections++;
	return true;
}

static void server_rested(struct timer *t)
{
	struct server *s = (struct server *)((char *)t - offsetof(struct server, pause));

	if (!loop_watch(&s->watch, s->fd, EPOLLIN))
		timers_set(t, loop_now() + PAUSE);
}

static void server_ready(struct watch *w, uint32_t events)
{
	struct server *s = (struct server *)((char *)w - offsetof(struct server, watch));
	int fd = accept4(s->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

	(void)events;
	if (fd < 0) {
		if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
			loop_watch(w, s->fd, 0);
			timers_set(&s->pause, loop_now() + PAUSE);
		}
		return;
	}
	if (s->connections == CONNECTIONS)
		drop(s->oldest);
	if (!welcome(s, fd))
		close(fd);
}

/* The server. */

static void unset(struct page **at)
{
	struct page *page = *at;

	if (!page)
		return;
	*at = page->next;
	free(page);
}

static bool set(struct server *s, const char *path, const char *body, size_t length,
    const char *type, const char *status)
{
	size_t path_size = strlen(path) + 1;
	struct page *page = malloc(sizeof *page + path_size + length);

	if (!page)
		return false;
	page->path = memcpy(page + 1, path, path_size);
	page->body = memcpy(page->path + path_size, body, length);
	page->length = length;
	snprintf(page->type, sizeof page->type, "%s", type);
	snprintf(page->status, sizeof page->status, "%s", status);
	unset(find(s, path, strlen(path)));
	page->next = s->pages;
	s->pages = page;
	return true;
}

static void shut(struct server *s)
{
	for (struct connection *c = s->oldest, *next; c; c = next) {
		next = c->next;
		drop(c);
	}
	while (s->pages)
		unset(&s->pages);
	timers_unset(&s->pause);
	loop_watch(&s->watch, s->fd, 0);
	close_fd(&s->fd);
	SSL_CTX_free(s->ctx);
	s->ctx = NULL;
}

static int open_port(lua_State *L, struct server *s, const char *address, lua_Integer port)
{
	struct addrinfo hints = { .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV | AI_PASSIVE,
		.ai_socktype = SOCK_STREAM };
	struct addrinfo *found;
	char service[8];
	int on = 1;

	snprintf(service, sizeof service, "%d", (int)port);
	int error = getaddrinfo(address, service, &hints, &found);
	if (error)
		return fail(L, "usage",
		    "cannot listen on %s port %d: the listen address must be an IP address, not a "
		    "host name",
		    address, (int)port);
	s->fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	bool ok = s->fd >= 0 && setsockopt(s->fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
		  bind(s->fd, found->ai_addr, found->ai_addrlen) == 0 &&
		  listen(s->fd, CONNECTIONS) == 0 && loop_watch(&s->watch, s->fd, EPOLLIN);
	error = errno;
	freeaddrinfo(found);
	if (ok)
		return 0;
	return fail(L,
	    error == EADDRINUSE ? "conflict"
	    : error == EACCES   ? "denied"
				: "io",
	    "cannot listen on %s port %d: %s", address, (int)port, strerror(error));
}

/* server:close() */
static int server_gc(lua_State *L)
{
	shut(luaL_checkudata(L, 1, SERVER));
	return 0;
}

static void set_pages(lua_State *L, struct server *s, int bodies)
{
	for (lua_pushnil(L); lua_next(L, bodies); lua_pop(L, 1)) {
		size_t n;
		require_that(L, lua_type(L, -2) == LUA_TSTRING && lua_type(L, -1) == LUA_TSTRING,
		    "serve.listen: the option `bodies` must map URL paths to strings");
		const char *body = lua_tolstring(L, -1, &n);
		if (!set(s, lua_tostring(L, -2), body, n, JSON, OK))
			luaL_error(L, "cannot start the HTTP server: out of memory");
	}
}

/* serve.listen{address=, port=, bodies={[path]=body}, whole=, web=, tls={cert=, key=, ca=} or
 * {auto=true}}
 * -> server | nil, message, code */
static int serve_listen(lua_State *L)
{
	no_effect(L, "serve.listen");
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	lua_getfield(L, 1, "address");
	lua_getfield(L, 1, "port");
	lua_getfield(L, 1, "bodies");
	lua_getfield(L, 1, "tls");
	const char *address = luaL_checkstring(L, 2);
	lua_Integer port = luaL_checkinteger(L, 3);
	require_that(L, port > 0 && port < 65536,
	    "the listen port is out of range: must be from 1 to 65535");
	luaL_checktype(L, 4, LUA_TTABLE);
	struct server *s = new_object(L, SERVER, sizeof *s);
	*s = (struct server){ .fd = -1, .watch.ready = server_ready, .pause.fired = server_rested };
	s->last = &s->oldest;
	s->whole = option_flag(L, 1, "whole", false);
	s->web = option_flag(L, 1, "web", false);
	set_pages(L, s, 4);
	int failed = 0;
	if (!lua_isnil(L, 5))
		failed = serve_tls(L, 5, &s->ctx);
	if (!failed)
		failed = open_port(L, s, address, port);
	if (failed) {
		shut(s);
		return failed;
	}
	lua_settop(L, 6);
	return 1;
}

/* A line of an answer's head, which holds no line break and is not long. */
static const char *check_line(lua_State *L, int arg, const char *otherwise)
{
	size_t n;
	const char *text = luaL_optlstring(L, arg, otherwise, &n);

	require_that(L, n < 48 && !text[strcspn(text, "\r\n")],
	    "cannot serve the HTTP response: its Content-Type and its status must each be one line "
	    "of at most 47 bytes");
	return text;
}

/* server:set(path, body, type, status)   by default "application/json" and "200 OK" */
static int server_set(lua_State *L)
{
	struct server *s = luaL_checkudata(L, 1, SERVER);
	const char *path = luaL_checkstring(L, 2);
	size_t n = 0;
	const char *body = luaL_optlstring(L, 3, NULL, &n);
	const char *type = check_line(L, 4, JSON), *status = check_line(L, 5, OK);

	if (s->fd < 0)
		return luaL_error(L,
		    "internal error: the HTTP endpoint %s was updated after the server was closed; "
		    "please report this bug",
		    path);
	if (!body)
		unset(find(s, path, strlen(path)));
	else if (!set(s, path, body, n, type, status))
		return luaL_error(L, "cannot update the HTTP endpoint %s: out of memory", path);
	return 0;
}

int luaopen_core_serve(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "close", server_gc },
		{ "set", server_set },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = { { "listen", serve_listen }, { NULL, NULL } };

	new_type(L, SERVER, server_gc, methods);
	luaL_newlib(L, functions);
	return 1;
}
