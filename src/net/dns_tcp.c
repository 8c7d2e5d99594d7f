/* dns_tcp.c - dns.exchange: one message to a name server over TCP, and the one that it answers.
 *
 * c-ares sends questions only, and makes them itself; an update is signed as it stands.
 * SPDX-License-Identifier: MIT
 */
#include "net/dns.h"

#include "net/net.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

struct exchange {
	struct op op;
	struct timer timer;
	struct watch watch;
	int fd, error;
	size_t sent, n, got;
	unsigned char frame[2 + 65535]; /* a length and the request, then the response likewise */
};

static void end(struct exchange *x, int error)
{
	x->error = error;
	timers_unset(&x->timer);
	loop_watch(&x->watch, x->fd, 0);
	loop_done(&x->op);
}

static void timer_fired(struct timer *t)
{
	end((struct exchange *)((char *)t - offsetof(struct exchange, timer)), ETIMEDOUT);
}

/* The length of the answer, with the two bytes that say it. */
static size_t expected(const struct exchange *x)
{
	return x->got < 2 ? 2 : 2 + ((size_t)x->frame[0] << 8 | x->frame[1]);
}

static void socket_ready(struct watch *w, uint32_t events)
{
	struct exchange *x = (struct exchange *)((char *)w - offsetof(struct exchange, watch));
	bool sending = x->sent < x->n;
	ssize_t n = sending ? send(x->fd, x->frame + x->sent, x->n - x->sent, MSG_NOSIGNAL)
			    : recv(x->fd, x->frame + x->got, expected(x) - x->got, 0);

	(void)events;
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n < 0 || (!sending && n == 0)) {
		end(x, n < 0 ? errno : ECONNRESET);
		return;
	}
	*(sending ? &x->sent : &x->got) += (size_t)n;
	if (sending && x->sent == x->n && !loop_watch(&x->watch, x->fd, EPOLLIN))
		end(x, errno);
	else if (!sending && x->got > 2 && x->got == expected(x))
		end(x, 0);
}

static int push_answer(lua_State *L, struct op *op)
{
	const struct exchange *x = (struct exchange *)op;
	const char *code = net_code(x->error);

	if (x->error == ETIMEDOUT)
		return fail(L, code,
		    "request to the name server timed out; check that it is reachable over TCP "
		    "from this node");
	if (x->error)
		return fail(
		    L, code, "TCP request to the name server failed: %s", strerror(x->error));
	lua_pushlstring(L, (const char *)x->frame + 2, x->got - 2);
	return 1;
}

static void release_exchange(void *object)
{
	struct exchange *x = object;

	timers_unset(&x->timer);
	loop_watch(&x->watch, x->fd, 0);
	close_fd(&x->fd);
}

/* dns.exchange{address=, port=, message=, timeout=} -> message | nil, message, code   (waits) */
int dns_exchange(lua_State *L)
{
	static const char *const names[] = { "address", "port", "message", "timeout", NULL };

	no_effect(L, "dns.exchange");
	luaL_checktype(L, 1, LUA_TTABLE);
	option_names(L, 1, "dns.exchange", names);
	lua_settop(L, 1);
	const char *address = option_text(L, 1, "address"), *message = option_text(L, 1, "message");
	double port = option_number(L, 1, "port", 53), timeout = option_number(L, 1, "timeout", 5);
	require_that(L, address && message,
	    "dns.exchange: the options `address` and `message` are required");
	require_that(L, port >= 1 && port <= 65535,
	    "the name server's port is out of range: must be from 1 to 65535");
	require_that(
	    L, timeout < 1e9, "the DNS timeout is out of range: must be below 1e9 seconds");
	size_t n = (size_t)lua_rawlen(L, 3);
	require_that(L, n > 0 && n <= 65535,
	    "cannot send the DNS request: a DNS message must have 1 to 65535 bytes");

	struct exchange *x = new_scoped(L, release_exchange, sizeof *x);
	x->fd = -1;
	x->op.push = push_answer;
	x->timer.fired = timer_fired;
	x->watch.ready = socket_ready;
	x->frame[0] = (unsigned char)(n >> 8);
	x->frame[1] = (unsigned char)n;
	memcpy(x->frame + 2, lua_tostring(L, 3), n);
	x->n = 2 + n;
	if (!net_dial(address, (uint16_t)port, DIAL_TO_USE, &x->fd) ||
	    !loop_watch(&x->watch, x->fd, EPOLLOUT))
		end(x, errno);
	else if (!timers_set(&x->timer, loop_now() + timeout))
		return luaL_error(L, "cannot send the DNS request: out of memory");
	return loop_wait(L, &x->op);
}
