/* dns.c - core.dns: questions to name servers, asked by c-ares on the loop.
 *
 * c-ares knows resolv.conf, asks the next server when one is silent, and asks again over TCP when
 * an answer was cut.  What a message says is read in lua/cloud/dns/message.lua: c-ares 1.18 has no
 * parser that shows the whole of one.
 *
 * Each question has a channel of its own, so that nothing is left when it ends, and no answer comes
 * from a cache.
 * SPDX-License-Identifier: MIT
 */
#include "net/dns.h"

#include "runtime/core.h"
#include "runtime/loop.h"

#include <ares.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#define TRY                                                                                        \
	1000 /* milliseconds that a server gets at first; each round over all of them doubles it   \
	      */
#define UDP 1232 /* bytes of an answer that pass everywhere in one piece */
#define CLASS_IN 1

struct query {
	struct op op;
	struct timer timer;
	struct ares_channeldata *channel;
	struct socket *sockets;
	double deadline;
	int status;
	unsigned char *answer;
	size_t n;
};

struct socket {
	struct watch watch;
	struct query *query;
	struct socket *next;
};

/* What c-ares wants of the loop. */

/* Set the timer to whatever comes first, c-ares' next step or the deadline. */
static void arm(struct query *q)
{
	struct timeval tv;
	double due = q->deadline;

	if (q->op.done)
		return;
	if (ares_timeout(q->channel, NULL, &tv)) {
		double next = loop_now() + (double)tv.tv_sec + (double)tv.tv_usec / 1e6;

		due = next < due ? next : due;
	}
	timers_set(&q->timer, due);
}

static void timer_fired(struct timer *t)
{
	struct query *q = (struct query *)((char *)t - offsetof(struct query, timer));

	if (loop_now() >= q->deadline) {
		q->status = ARES_ETIMEOUT;
		loop_done(&q->op);
		return;
	}
	ares_process_fd(q->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
	arm(q);
}

/* c-ares may close the socket meanwhile, and w is freed then. */
static void socket_ready(struct watch *w, uint32_t events)
{
	struct query *q = ((struct socket *)w)->query;
	int fd = w->fd;
	bool broken = events & (EPOLLERR | EPOLLHUP);

	ares_process_fd(q->channel, broken || events & EPOLLIN ? fd : ARES_SOCKET_BAD,
	    events & EPOLLOUT ? fd : ARES_SOCKET_BAD);
	arm(q);
}

/* A socket that cannot be watched is one that is silent: the deadline ends it. */
static void want_socket(void *user, ares_socket_t fd, int readable, int writable)
{
	struct query *q = user;
	struct socket **at = &q->sockets, *s;
	uint32_t events = (readable ? EPOLLIN : 0u) | (writable ? EPOLLOUT : 0u);

	while (*at && (*at)->watch.fd != fd)
		at = &(*at)->next;
	if (!(s = *at)) {
		if (!events || !(s = calloc(1, sizeof *s)))
			return;
		*s = (struct socket){ .watch.ready = socket_ready, .query = q };
		*at = s;
	}
	loop_watch(&s->watch, fd, events);
	s->watch.fd = fd;
	if (!events) {
		*at = s->next;
		free(s);
	}
}

/* The question. */

static void answered(struct query *q, int status, const unsigned char *answer, size_t n)
{
	if (q->op.done)
		return; /* the channel is being destroyed */
	q->status = status;
	if (n && (q->answer = malloc(n))) {
		memcpy(q->answer, answer, n);
		q->n = n;
	}
	timers_unset(&q->timer);
	loop_done(&q->op);
}

#if ARES_VERSION >= 0x011c00 /* 1.28 deprecates ares_query() */
static void got_record(
    void *user, ares_status_t status, size_t timeouts, const ares_dns_record_t *r)
{
	unsigned char *answer = NULL;
	size_t n = 0;

	(void)timeouts;
	if (r && ares_dns_write(r, &answer, &n) != ARES_SUCCESS)
		n = 0;
	answered(user, (int)status, answer, n);
	ares_free_string(answer);
}

static void ask(struct query *q, const char *name, int type)
{
	ares_query_dnsrec(
	    q->channel, name, ARES_CLASS_IN, (ares_dns_rec_type_t)type, got_record, q, NULL);
}
#else
static void got_bytes(void *user, int status, int timeouts, unsigned char *answer, int n)
{
	(void)timeouts;
	answered(user, status, answer, answer && n > 0 ? (size_t)n : 0);
}

static void ask(struct query *q, const char *name, int type)
{
	ares_query(q->channel, name, CLASS_IN, type, got_bytes, q);
}
#endif

/* That there is no such name, or nothing of this type, is an answer like any other. */
static int push_answer(lua_State *L, struct op *op)
{
	const struct query *q = (struct query *)op;

	if (q->n && (q->status == ARES_SUCCESS || q->status == ARES_ENODATA ||
			q->status == ARES_ENOTFOUND)) {
		lua_pushlstring(L, (const char *)q->answer, q->n);
		return 1;
	}
	lua_getfield(L, 1, "server");
	const char *servers = luaL_optstring(L, -1, "the name servers in /etc/resolv.conf");
	if (q->status == ARES_ETIMEOUT)
		return fail(L, "timeout",
		    "timed out with no response from %s; check that DNS traffic from this node is "
		    "allowed",
		    servers);
	if (q->status == ARES_EBADNAME)
		return fail(L, "usage",
		    "invalid DNS name: expected labels of 1 to 63 characters between dots, and at "
		    "most 253 characters in all");
	if (q->status ==
	    ARES_ECONNREFUSED) /* which c-ares 1.18 also says of SERVFAIL and REFUSED */
		return fail(L, "dns",
		    "cannot reach %s, or the answer was REFUSED or SERVFAIL; test the lookup with "
		    "`dig` on this node",
		    servers);
	return fail(L, "dns", "no usable answer from %s: %s", servers, ares_strerror(q->status));
}

static void release_query(void *object)
{
	struct query *q = object;

	q->op.done = true;
	timers_unset(&q->timer);
	if (q->channel)
		ares_destroy(q->channel);
	free(q->answer);
}

static struct query *new_query(lua_State *L)
{
	struct query *q = new_scoped(L, release_query, sizeof *q);
	struct ares_options options = { .flags = ARES_FLAG_EDNS, .timeout = TRY, .ednspsz = UDP };

	*q = (struct query){ .op.push = push_answer, .timer.fired = timer_fired };
	options.sock_state_cb = want_socket;
	options.sock_state_cb_data = q;
	int status = ares_init_options(&q->channel, &options,
	    ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_EDNSPSZ | ARES_OPT_SOCK_STATE_CB);
	if (status != ARES_SUCCESS)
		luaL_error(L, "cannot set up the DNS resolver (c-ares): %s", ares_strerror(status));
	return q;
}

/* dns.query{name=, type=, server=, timeout=} -> message | nil, message, code   (waits) */
static int dns_query(lua_State *L)
{
	static const char *const names[] = { "name", "type", "server", "timeout", NULL };

	no_effect(L, "dns.query");
	luaL_checktype(L, 1, LUA_TTABLE);
	option_names(L, 1, "dns.query", names);
	lua_settop(L, 1);
	const char *name = option_text(L, 1, "name"), *server = option_text(L, 1, "server");
	double type = option_number(L, 1, "type", 0), timeout = option_number(L, 1, "timeout", 5);
	require_that(L, name, "dns.query: the option `name` (the DNS name to look up) is required");
	require_that(L, type >= 1 && type <= 65535,
	    "dns.query: the option `type` must be a DNS record type from 1 to 65535, such as 33 "
	    "for SRV");
	require_that(
	    L, timeout < 1e9, "the DNS timeout is out of range: must be below 1e9 seconds");

	struct query *q = new_query(L);
	if (server && ares_set_servers_ports_csv(q->channel, server) != ARES_SUCCESS)
		return luaL_error(L,
		    "dns.query: the option `server` must be an IP address with an optional port, "
		    "got "
		    "\"%s\"",
		    server);
	q->deadline = loop_now() + timeout;
	ask(q, name, (int)type);
	arm(q);
	return loop_wait(L, &q->op);
}

int luaopen_core_dns(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "exchange", dns_exchange },
		{ "query", dns_query },
		{ NULL, NULL },
	};

	if (ares_library_init(ARES_LIB_INIT_ALL) != ARES_SUCCESS)
		return luaL_error(L, "cannot initialize c-ares, the DNS resolver library");
	luaL_newlib(L, functions);
	seam_route(L, "dns", "exchange");
	seam_route(L, "dns", "query");
	return 1;
}
