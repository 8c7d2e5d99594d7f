/* pool.c - runs libcurl's multi handles on the event loop.
 *
 * A multi handle caches connections and one parsed CA file. Each CA file therefore gets its own
 * pool: requests to etcd and to a cloud API would otherwise evict each other's certificates.
 * libcurl does not notice when the file changes, so a changed file gets a new pool.
 * Nor does it know of thumbprints when it reuses a connection or TLS session, so each has a pool.
 * SPDX-License-Identifier: MIT
 */
#include "http/pool.h"

#include "http/http.h"
#include "runtime/loop.h"
#include "runtime/process.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/stat.h>

#define SPARE_FILES ((size_t)8) /* descriptors reserved for other uses */
#define MAX_IDLE 16L            /* connections cached by each pool */

struct pool {
	struct pool *next;
	CURLM *multi;
	struct timer timer;
	size_t references;
	bool persistent; /* outlives its transfers while there is a hold */
	bool stale;      /* gets no new transfers */
	struct stat ca_stat;
	char *thumbprint; /* NULL if there is none */
	char ca_file[];   /* empty if there is none */
};

/* Recycled, never freed: libcurl closes some sockets before it reports that, and events still
 * arrive while a child that is being spawned has a copy of the descriptor. */
struct socket {
	struct watch watch;
	struct pool *pool; /* NULL if spare */
	struct socket *next;
	const struct transfer *reader; /* only compared: it may have ended */
	uint32_t wanted;               /* by libcurl */
};

static struct {
	struct pool *first;
	struct socket *spare;
	size_t holds;
	size_t max_connections;
	bool initialized;
} pools;

static bool precedes_sending(CURLcode result)
{
	return result == CURLE_COULDNT_RESOLVE_HOST || result == CURLE_COULDNT_RESOLVE_PROXY ||
	       result == CURLE_COULDNT_CONNECT || result == CURLE_ABORTED_BY_CALLBACK;
}

static void drain(struct pool *p)
{
	CURLMsg *m;
	int left;

	while ((m = curl_multi_info_read(p->multi, &left))) {
		struct transfer *t;

		curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, (char **)&t);
		t->result = m->data.result;
		/* Report the lost response, not the repetition that transfer.c has prevented. */
		if (t->sent && t->reuse == REUSE_ONCE && precedes_sending(t->result))
			t->result = CURLE_GOT_NOTHING;
		/* libcurl accepts truncated headers */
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

	p->references++; /* a completion callback may end the pool's last transfer */
	curl_multi_socket_action(p->multi, fd, what, &running);
	drain(p);
	pool_release(p);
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
	struct socket *s = pools.spare;

	if (s)
		pools.spare = s->next;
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
	s->reader = NULL;
	s->next = pools.spare;
	pools.spare = s;
}

static int want_socket(CURL *easy, curl_socket_t fd, int what, void *user, void *socket)
{
	struct socket *s = socket;
	struct transfer *t = NULL;

	/* libcurl's internal handle for closing connections has no transfer */
	if (curl_easy_getinfo(easy, CURLINFO_PRIVATE, (char **)&t) == CURLE_OK && t &&
	    !t->connected) {
		struct tcp_info info;
		socklen_t size = sizeof info;

		t->connected =
		    what & CURL_POLL_IN && fd == t->socket; /* else it polls for output */
		if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0)
			t->connecting = info.tcpi_state == TCP_SYN_SENT;
	}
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
	if (t) {
		t->watched = s;
		s->reader = t;
	}
	s->wanted = (what & CURL_POLL_IN ? EPOLLIN : 0u) | (what & CURL_POLL_OUT ? EPOLLOUT : 0u);
	return loop_watch(&s->watch, fd, s->wanted) ? 0 : -1;
}

void pool_mute(struct transfer *t, bool muted)
{
	struct socket *s = t->watched;

	if (s && s->reader == t && muted != !s->watch.events)
		loop_watch(&s->watch, s->watch.fd, muted ? 0 : s->wanted);
}

static int want_timer(CURLM *multi, long ms, void *user)
{
	struct pool *p = user;

	(void)multi;
	if (ms < 0)
		timers_unset(&p->timer);
	else if (!timers_set(&p->timer, loop_now() + (double)ms / 1000))
		return -1;
	return 0;
}

static void update_max_connections(void)
{
	size_t spare = process_spare_files();

	pools.max_connections = spare > 2 * SPARE_FILES ? spare - SPARE_FILES : SPARE_FILES;
}

/* A libcurl with several TLS backends may default to one that never calls our OpenSSL callbacks. */
static bool init_libcurl(void)
{
	curl_global_sslset(CURLSSLBACKEND_OPENSSL, NULL, NULL);
	return curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
}

static struct pool *new_pool(
    const char *ca_file, const char *thumbprint, const struct stat *ca_stat, bool persistent)
{
	if (!pools.initialized && !init_libcurl())
		return NULL;
	pools.initialized = true;

	size_t size = strlen(ca_file) + 1;
	struct pool *p = calloc(1, sizeof *p + size);
	if (!p)
		return NULL;
	if ((thumbprint && !(p->thumbprint = strdup(thumbprint))) ||
	    !(p->multi = curl_multi_init())) {
		free(p->thumbprint);
		free(p);
		return NULL;
	}
	memcpy(p->ca_file, ca_file, size);
	p->ca_stat = *ca_stat;
	p->persistent = persistent;
	p->timer.fired = timer_fired;
	p->next = pools.first;
	pools.first = p;
	update_max_connections();
	curl_multi_setopt(p->multi, CURLMOPT_SOCKETFUNCTION, want_socket);
	curl_multi_setopt(p->multi, CURLMOPT_SOCKETDATA, p);
	curl_multi_setopt(p->multi, CURLMOPT_TIMERFUNCTION, want_timer);
	curl_multi_setopt(p->multi, CURLMOPT_TIMERDATA, p);
	curl_multi_setopt(p->multi, CURLMOPT_MAXCONNECTS, MAX_IDLE);
	curl_multi_setopt(p->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)pools.max_connections);
	return p;
}

static void free_unused(void)
{
	for (struct pool **at = &pools.first, *p; (p = *at);) {
		if (p->references || (pools.holds && p->persistent && !p->stale)) {
			at = &p->next;
			continue;
		}
		*at = p->next;
		curl_multi_cleanup(p->multi);
		timers_unset(&p->timer);
		free(p->thumbprint);
		free(p);
	}
}

static bool same_file(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
	       a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

static bool same_thumbprint(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

static struct pool *find_pool(
    const char *ca_file, const char *thumbprint, const struct stat *ca_stat, bool persistent)
{
	for (struct pool *p = pools.first; p; p = p->next) {
		if (p->stale || p->persistent != persistent || strcmp(p->ca_file, ca_file) != 0 ||
		    !same_thumbprint(p->thumbprint, thumbprint))
			continue;
		if (same_file(&p->ca_stat, ca_stat))
			return p;
		p->stale = true;
	}
	return NULL;
}

struct pool *pool_acquire(const char *ca_file, const char *thumbprint, bool persistent)
{
	const char *path = ca_file ? ca_file : "";
	struct stat ca_stat;

	if (!ca_file || stat(ca_file, &ca_stat) != 0) /* libcurl reports a missing file */
		ca_stat = (struct stat){ 0 };
	struct pool *p = find_pool(path, thumbprint, &ca_stat, persistent);
	if (!p)
		p = new_pool(path, thumbprint, &ca_stat, persistent);
	if (p)
		p->references++;
	return p;
}

void pool_release(struct pool *p)
{
	if (--p->references == 0)
		free_unused();
}

CURLM *pool_multi(const struct pool *p)
{
	return p->multi;
}

void http_hold(void)
{
	pools.holds++;
}

void http_release(void)
{
	pools.holds--;
	free_unused();
}

void http_forget(void)
{
	for (struct pool *p = pools.first; p; p = p->next)
		p->stale = true;
	free_unused();
}

size_t http_room(void)
{
	size_t used = loop_alive.transfers;

	if (!pools.first)
		update_max_connections();
	return pools.max_connections > used ? pools.max_connections - used : 0;
}
