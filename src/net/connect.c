/* connect.c - outgoing TCP connections, and net.handshake, which tests the way to a port.
 * SPDX-License-Identifier: MIT
 */
#include "net/net.h"

#include "runtime/core.h"
#include "runtime/loop.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/epoll.h>

struct handshake {
	struct op op;
	struct timer timer;
	struct watch watch;
	int fd, error;
	double seconds;
};

/* Hold back the last ACK, and close with a reset.  The server's kernel then drops the connection
 * before it is accepted, so etcd logs no failed TLS handshake. */
static bool keep_from_server(int fd)
{
	const struct linger reset = { .l_onoff = 1 };
	const int off = 0;

	return setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof off) == 0 &&
	       setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset) == 0;
}

bool net_dial(const char *address, uint16_t port, enum dial purpose, int *fd)
{
	struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons(port) };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6, .sin6_port = htons(port) };
	bool is_v4 = inet_pton(AF_INET, address, &v4.sin_addr) == 1;
	const struct sockaddr *to = is_v4 ? (struct sockaddr *)&v4 : (struct sockaddr *)&v6;

	if (!is_v4 && inet_pton(AF_INET6, address, &v6.sin6_addr) != 1) {
		errno = EINVAL;
		return false;
	}
	*fd = socket(to->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	return *fd >= 0 && (purpose == DIAL_TO_USE || keep_from_server(*fd)) &&
	       (connect(*fd, to, is_v4 ? sizeof v4 : sizeof v6) == 0 || errno == EINPROGRESS);
}

const char *net_code(int error)
{
	return error == ETIMEDOUT                              ? "timeout"
	       : error == ECONNREFUSED                         ? "refused"
	       : error == EHOSTUNREACH || error == ENETUNREACH ? "unreachable"
							       : "io";
}

static void release_handshake(void *object)
{
	struct handshake *h = object;

	timers_unset(&h->timer);
	loop_watch(&h->watch, h->fd, 0);
	close_fd(&h->fd);
}

/* The kernel has the outcome and the time, so neither depends on when this process gets to run. */
static void conclude(struct handshake *h)
{
	struct tcp_info info = { 0 };
	socklen_t error_size = sizeof h->error, info_size = sizeof info;

	if (getsockopt(h->fd, IPPROTO_TCP, TCP_INFO, &info, &info_size) != 0 ||
	    getsockopt(h->fd, SOL_SOCKET, SO_ERROR, &h->error, &error_size) != 0)
		h->error = errno;
	else if (!h->error && info.tcpi_state == TCP_SYN_SENT)
		h->error = ETIMEDOUT;
	h->seconds = info.tcpi_rtt / 1e6;
	release_handshake(h);
	loop_done(&h->op);
}

static void timer_fired(struct timer *t)
{
	conclude((struct handshake *)((char *)t - offsetof(struct handshake, timer)));
}

static void socket_ready(struct watch *w, uint32_t events)
{
	(void)events;
	conclude((struct handshake *)((char *)w - offsetof(struct handshake, watch)));
}

static int push_outcome(lua_State *L, struct op *op)
{
	const struct handshake *h = (struct handshake *)op;

	if (h->error)
		return fail(L, net_code(h->error), "%s", strerror(h->error));
	lua_pushnumber(L, h->seconds);
	return 1;
}

/* net.handshake(address, port, timeout) -> seconds | nil, message, code   (waits) */
int net_handshake(lua_State *L)
{
	const char *address = luaL_checkstring(L, 1);
	lua_Integer port = luaL_checkinteger(L, 2);
	lua_Number timeout = luaL_checknumber(L, 3);

	no_effect(L, "net.handshake");
	require_that(L, port >= 1 && port <= 65535, "the port must be from 1 to 65535");
	require_that(L, timeout >= 0 && timeout < 1e9, "the timeout must be from 0 to 1e9 seconds");
	struct handshake *h = new_scoped(L, release_handshake, sizeof *h);
	h->fd = -1;
	h->op.push = push_outcome;
	h->timer.fired = timer_fired;
	h->watch.ready = socket_ready;
	if (!net_dial(address, (uint16_t)port, DIAL_TO_TEST, &h->fd) ||
	    !loop_watch(&h->watch, h->fd, EPOLLOUT)) {
		h->error = errno;
		return push_outcome(L, &h->op);
	}
	if (!timers_set(&h->timer, loop_now() + timeout))
		return luaL_error(L, "cannot test a connection: out of memory");
	return loop_wait(L, &h->op);
}
