/* transfer.c - transfers on the loop.
 *
 * They share two multi handles, of which each lives while there is any transfer of its own: one
 * keeps no connection for anybody else, so that a change is never sent a second time on a
 * connection that had died meanwhile; the other keeps connections, TLS sessions and the authorities
 * that were read for the next request, and lives on while somebody holds it.  libcurl says which
 * sockets and which timer it wants, the loop watches them, and libcurl is called back with what
 * happened.
 * SPDX-License-Identifier: MIT
 */
#include "crypto/crypto.h"
#include "http/http.h"
#include "runtime/loop.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#define SPARE_FILES ((size_t)8)   /* descriptors left to everybody else */
#define IDLE 16                   /* connections kept for the next step of whoever opened them */
#define AHEAD ((size_t)256 << 10) /* bytes that a stream is ahead of its reader */

struct pool {
	CURLM *multi;
	struct timer timer;
	size_t users; /* transfers and holds */
};

static struct {
	struct pool pools[2]; /* by what http_begin was told of keeping */
	size_t room; /* connections that the system allows, counted for a pool that begins */
	bool ready;  /* libcurl is initialised */
	struct curl_slist *led; /* of http_lead, the latest first; transfers under way use them */
	struct socket *spare;
} http;

/* Never freed, but used again: libcurl closes some sockets before it says so, and where a child
 * that is being started has a copy of one, its events still come. */
struct socket {
	struct watch watch;
	struct pool *pool;   /* NULL: spare */
	struct socket *next; /* spare one */
};

/* The multi handles on the loop. */

static void drain(struct pool *p)
{
	CURLMsg *m;
	int left;

	while ((m = curl_multi_info_read(p->multi, &left))) {
		struct transfer *t;
		long opened = 0;
		curl_off_t resolved = 0;

		curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, (char **)&t);
		t->result = m->data.result;
		curl_easy_getinfo(t->easy, CURLINFO_NUM_CONNECTS, &opened);
		curl_easy_getinfo(t->easy, CURLINFO_NAMELOOKUP_TIME_T, &resolved);
		t->connected = /* by a connection that was kept */
		    t->connected || (!opened && !t->sockets && resolved);
		/* libcurl takes a head that is cut for a whole one */
		if (t->result == CURLE_OK && !t->headed)
			t->result = CURLE_PARTIAL_FILE;
		curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &t->status);
		if (!t->os_errno)
			curl_easy_getinfo(t->easy, CURLINFO_OS_ERRNO, &t->os_errno);
		curl_multi_remove_handle(p->multi, t->easy);
		t->added = false;
		t->finished(t);
	}
}

static void act(struct pool *p, curl_socket_t fd, int what)
{
	int running;

	curl_multi_socket_action(p->multi, fd, what, &running);
	drain(p);
}

static void timer_fired(struct timer *t)
{
	act((struct pool *)((char *)t - offsetof(struct pool, timer)), CURL_SOCKET_TIMEOUT, 0);
}

static void socket_ready(struct watch *w, uint32_t events)
{
	struct socket *s = (struct socket *)((char *)w - offsetof(struct socket, watch));
	int what =
	    (events & EPOLLIN ? CURL_CSELECT_IN : 0) | (events & EPOLLOUT ? CURL_CSELECT_OUT : 0);

	if (events & (EPOLLERR | EPOLLHUP))
		what |= CURL_CSELECT_ERR;
	if (s->pool)
		act(s->pool, w->fd, what);
}

static struct socket *new_socket(struct pool *p)
{
	struct socket *s = http.spare;

	if (s)
		http.spare = s->next;
	else if (!(s = calloc(1, sizeof *s)))
		return NULL;
	s->watch.ready = socket_ready;
	s->pool = p;
	return s;
}

static void spare_socket(struct socket *s)
{
	loop_watch(&s->watch, s->watch.fd, 0);
	s->pool = NULL;
	s->next = http.spare;
	http.spare = s;
}

static int want_socket(CURL *easy, curl_socket_t fd, int what, void *user, void *socket)
{
	struct socket *s = socket;
	struct transfer *t = NULL;

	/* a handle of libcurl's own, which ends connections, has no transfer */
	if (what & CURL_POLL_IN &&
	    curl_easy_getinfo(easy, CURLINFO_PRIVATE, (char **)&t) == CURLE_OK && t)
		t->connected = t->connected || fd == t->socket; /* before, it waits to write */
	if (what == CURL_POLL_REMOVE) {
		if (s)
			spare_socket(s);
		return 0;
	}
	if (!s) {
		if (!(s = new_socket(user)))
			return -1;
		curl_multi_assign(s->pool->multi, fd, s);
	}
	uint32_t events =
	    (what & CURL_POLL_IN ? EPOLLIN : 0u) | (what & CURL_POLL_OUT ? EPOLLOUT : 0u);
	return loop_watch(&s->watch, fd, events) ? 0 : -1;
}

static int want_timer(CURLM *multi, long ms, void *user)
{
	struct pool *p = user;

	(void)multi;
	if (ms < 0)
		loop_unset(&p->timer);
	else if (!loop_set(&p->timer, loop_now() + (double)ms / 1000))
		return -1;
	return 0;
}

static void count_room(void)
{
	size_t spare = loop_spare_files();

	http.room = spare > 2 * SPARE_FILES ? spare - SPARE_FILES : SPARE_FILES;
}

static bool prepare(struct pool *p)
{
	if (!http.ready) {
		crypto_begin();
		if (curl_global_init(CURL_GLOBAL_DEFAULT))
			return false;
	}
	http.ready = true;
	if (p->multi)
		return true;
	if (!(p->multi = curl_multi_init()))
		return false;
	count_room();
	p->timer.fired = timer_fired;
	curl_multi_setopt(p->multi, CURLMOPT_SOCKETFUNCTION, want_socket);
	curl_multi_setopt(p->multi, CURLMOPT_SOCKETDATA, p);
	curl_multi_setopt(p->multi, CURLMOPT_TIMERFUNCTION, want_timer);
	curl_multi_setopt(p->multi, CURLMOPT_TIMERDATA, p);
	curl_multi_setopt(p->multi, CURLMOPT_MAXCONNECTS, (long)IDLE);
	curl_multi_setopt(p->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)http.room);
	return true;
}

static void leave(struct pool *p)
{
	if (--p->users > 0)
		return;
	curl_multi_cleanup(p->multi);
	p->multi = NULL;
	loop_unset(&p->timer);
}

bool http_hold(void)
{
	if (!prepare(&http.pools[true]))
		return false;
	http.pools[true].users++;
	return true;
}

void http_release(void)
{
	leave(&http.pools[true]);
}

size_t http_room(void)
{
	if (!http.pools[false].multi && !http.pools[true].multi)
		count_room();
	return http.room > loop_alive.transfers ? http.room - loop_alive.transfers : 0;
}

/* One transfer. */

static bool keep(struct transfer *t, struct buf *b, const char *data, size_t n)
{
	if (n > t->limit - b->n) {
		t->overflow = true;
		return false;
	}
	if (b->n + n >= b->room) {
		size_t room = 2 * (b->n + n) + 256;
		char *s = realloc(b->s, room);
		if (!s)
			return false;
		b->s = s;
		b->room = room;
	}
	memcpy(b->s + b->n, data, n);
	b->n += n;
	b->s[b->n] = '\0';
	return true;
}

static size_t got_body(char *data, size_t size, size_t n, void *user)
{
	struct transfer *t = user;

	if (t->came && t->body.n >= AHEAD) {
		t->paused = true;
		return CURL_WRITEFUNC_PAUSE; /* the same bytes come again */
	}
	if (!keep(t, &t->body, data, size * n))
		return 0;
	if (t->came)
		t->came(t);
	return size * n;
}

static size_t got_header(char *data, size_t size, size_t n, void *user)
{
	struct transfer *t = user;

	if (size * n > 5 && memcmp(data, "HTTP/", 5) == 0) {
		t->head.n = 0; /* an interim response came before */
		t->headed = false;
	}
	t->headed = t->headed || *data == '\r' || *data == '\n'; /* trailers may follow */
	return keep(t, &t->head, data, size * n) ? size * n : 0;
}

/* libcurl does not report why a socket could not be made, and its own ones survive exec. */
static curl_socket_t open_socket(void *user, curlsocktype purpose, struct curl_sockaddr *a)
{
	struct transfer *t = user;

	(void)purpose;
	int fd = socket(a->family, a->socktype | SOCK_CLOEXEC, a->protocol);
	t->os_errno = fd < 0 ? errno : 0;
	t->socket = fd;
	t->sockets++;
	return fd < 0 ? CURL_SOCKET_BAD : fd;
}

/* The hashed directory instead of the bundle: it is read only where a certificate is looked for. */
static void set_tls(CURL *easy, const struct tls *tls)
{
	if (tls->ca && !tls->insecure) {
		http_trust(easy, tls->ca);
	} else if (curl_version_info(CURLVERSION_NOW)->capath) {
		curl_easy_setopt(easy, CURLOPT_CAINFO, NULL);
	}
	curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, tls->insecure ? 0L : 1L);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, tls->insecure ? 0L : 2L);
	if (!tls->cert)
		return;
	curl_easy_setopt(easy, CURLOPT_SSLCERT, tls->cert);
	curl_easy_setopt(easy, CURLOPT_SSLKEY, tls->key);
	curl_easy_setopt(easy, CURLOPT_KEYPASSWD, ""); /* or OpenSSL asks on the terminal */
}

bool http_begin(struct transfer *t, const char *url, const struct tls *tls)
{
	static const struct tls none;

	struct pool *pool = &http.pools[t->keep];

	if (!prepare(pool) || !(t->easy = curl_easy_init()))
		return false;
	pool->users++;
	loop_alive.transfers++;
	t->socket = CURL_SOCKET_BAD;
	t->tls = tls ? tls : &none;
	if (!t->limit)
		t->limit = HTTP_LIMIT;
	curl_easy_setopt(t->easy, CURLOPT_PRIVATE, t);
	curl_easy_setopt(t->easy, CURLOPT_ERRORBUFFER, t->error);
	curl_easy_setopt(t->easy, CURLOPT_NOSIGNAL, 1L);
	/* else the end of a transfer waits, and everything with it, for a resolver that hangs */
	curl_easy_setopt(t->easy, CURLOPT_QUICK_EXIT, 1L);
	curl_easy_setopt(t->easy, CURLOPT_PROTOCOLS_STR, "http,https");
	curl_easy_setopt(t->easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(t->easy, CURLOPT_PROXY, "");
	/* the cache lives as long as the multi handle; pruning it would walk it for each transfer
	 */
	curl_easy_setopt(t->easy, CURLOPT_DNS_CACHE_TIMEOUT, -1L);
	curl_easy_setopt(t->easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
	curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETFUNCTION, open_socket);
	curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_WRITEFUNCTION, got_body);
	curl_easy_setopt(t->easy, CURLOPT_WRITEDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_HEADERFUNCTION, got_header);
	curl_easy_setopt(t->easy, CURLOPT_HEADERDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_FRESH_CONNECT, t->keep ? 0L : 1L);
	curl_easy_setopt(t->easy, CURLOPT_CONNECT_TO, http.led);
	http_deadline(t, 2, 10);
	if (strncasecmp(url, "http:", 5) != 0)
		set_tls(t->easy, t->tls);
	if (t->tls->thumbprint)
		http_pin(t);
	return curl_easy_setopt(t->easy, CURLOPT_URL, url) == CURLE_OK;
}

bool http_lead(const char *host, long port, const char *address)
{
	char text[512];
	size_t from = (size_t)snprintf(text, sizeof text, "%s:%ld:", host, port);
	const struct curl_slist *known = http.led;

	if (from >= sizeof text - INET6_ADDRSTRLEN - 4)
		return true; /* no such name can be resolved */
	snprintf(text + from, sizeof text - from, strchr(address, ':') ? "[%s]:" : "%s:", address);
	while (known && strncmp(known->data, text, from) != 0)
		known = known->next;
	if (known && strcmp(known->data, text) == 0)
		return true;
	struct curl_slist *first = curl_slist_append(NULL, text);
	if (!first)
		return false;
	first->next = http.led;
	http.led = first;
	return true;
}

bool http_header(struct transfer *t, const char *line)
{
	struct curl_slist *list = curl_slist_append(t->headers, line);

	if (!list)
		return false;
	t->headers = list;
	return true;
}

/* Zero would mean libcurl's own defaults. */
static long milliseconds(double seconds)
{
	return seconds <= 0.001 ? 1 : seconds > 1e6 ? 1000000000 : (long)(seconds * 1000);
}

void http_deadline(struct transfer *t, double connect, double total)
{
	curl_easy_setopt(t->easy, CURLOPT_CONNECTTIMEOUT_MS, milliseconds(connect));
	curl_easy_setopt(t->easy, CURLOPT_TIMEOUT_MS, milliseconds(total));
}

void http_stream(struct transfer *t, void (*came)(struct transfer *t), double silence)
{
	t->came = came;
	curl_easy_setopt(t->easy, CURLOPT_TIMEOUT_MS, 0L);
	curl_easy_setopt(t->easy, CURLOPT_LOW_SPEED_LIMIT, 1L);
	curl_easy_setopt(t->easy, CURLOPT_LOW_SPEED_TIME, milliseconds(silence) / 1000 + 1);
}

void http_taken(struct transfer *t)
{
	t->body.n = 0;
	if (!t->paused)
		return;
	t->paused = false;
	curl_easy_pause(t->easy, CURLPAUSE_CONT); /* may call got_body at once */
}

bool http_start(struct transfer *t)
{
	curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, t->headers);
	t->added = curl_multi_add_handle(http.pools[t->keep].multi, t->easy) == CURLM_OK;
	return t->added;
}

bool http_again(struct transfer *t, const char *url, const char *body)
{
	t->head.n = t->body.n = 0;
	t->status = t->os_errno = 0;
	t->sockets = 0;
	t->overflow = false;
	*t->error = '\0';
	curl_easy_setopt(t->easy, CURLOPT_FRESH_CONNECT, 0L);
	if (body)
		curl_easy_setopt(t->easy, CURLOPT_POSTFIELDS, body);
	else
		curl_easy_setopt(t->easy, CURLOPT_HTTPGET, 1L);
	return curl_easy_setopt(t->easy, CURLOPT_URL, url) == CURLE_OK;
}

void http_end(struct transfer *t)
{
	struct pool *pool = &http.pools[t->keep];

	if (!t->easy)
		return;
	if (t->added)
		curl_multi_remove_handle(pool->multi, t->easy);
	curl_easy_cleanup(t->easy);
	curl_slist_free_all(t->headers);
	free(t->head.s);
	free(t->body.s);
	*t = (struct transfer){ 0 };
	loop_alive.transfers--;
	leave(pool);
}

const char *http_split(const char *s, const char **colon, const char **value, const char **end)
{
	const char *e = s ? strpbrk(s, "\r\n") : NULL;

	if (!e)
		return NULL;
	*end = e;
	*colon = memchr(s, ':', (size_t)(e - s));
	if (*colon)
		for (*value = *colon + 1; *value < e && (**value == ' ' || **value == '\t');)
			++*value;
	return e + strspn(e, "\r\n");
}

const char *http_field(const struct transfer *t, const char *name, size_t *n)
{
	const char *s = t->head.s, *colon, *value, *end, *next;

	for (; (next = http_split(s, &colon, &value, &end)); s = next)
		if (colon && (size_t)(colon - s) == strlen(name) &&
		    strncasecmp(s, name, strlen(name)) == 0) {
			*n = (size_t)(end - value);
			return value;
		}
	return NULL;
}
