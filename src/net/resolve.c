/* resolve.c - net.resolve: finds the addresses of a host name with the system's resolver.
 *
 * getaddrinfo() heeds /etc/hosts and all modules of nsswitch.conf, as etcd does and c-ares does
 * not (see dns.c). It may block for long, so it runs in a thread of its own, which shares only
 * the lookup with the loop.  A task that is cancelled leaves its thread running; whichever of the
 * two ends last frees the lookup.
 * SPDX-License-Identifier: MIT
 */
#include "net/net.h"

#include "runtime/core.h"
#include "runtime/loop.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

struct lookup {
	atomic_int owners;
	int answered; /* an eventfd */
	int error, os_errno;
	struct addrinfo *found;
	char host[256];
};

struct resolving {
	struct op op;
	struct watch watch;
	struct lookup *lookup;
};

static void release(struct lookup *l)
{
	if (atomic_fetch_sub(&l->owners, 1) > 1)
		return;
	if (l->found)
		freeaddrinfo(l->found);
	close_fd(&l->answered);
	free(l);
}

static void *look_up(void *data)
{
	struct lookup *l = data;
	struct addrinfo hints = { .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM };

	l->error = getaddrinfo(l->host, NULL, &hints, &l->found);
	l->os_errno = errno;
	eventfd_write(l->answered, 1);
	release(l);
	return NULL;
}

/* Start the thread, which takes no signals: those are the loop's. */
static int begin(struct lookup *l)
{
	pthread_attr_t detached;
	pthread_t thread;
	sigset_t all, before;

	sigfillset(&all);
	pthread_attr_init(&detached);
	pthread_attr_setdetachstate(&detached, PTHREAD_CREATE_DETACHED);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	int error = pthread_create(&thread, &detached, look_up, l);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	pthread_attr_destroy(&detached);
	return error;
}

static void answered(struct watch *w, uint32_t events)
{
	struct resolving *r = (struct resolving *)((char *)w - offsetof(struct resolving, watch));

	(void)events;
	loop_watch(&r->watch, -1, 0);
	loop_done(&r->op);
}

static int push_found(lua_State *L, struct op *op)
{
	const struct lookup *l = ((struct resolving *)op)->lookup;
	char text[NET_ADDRESS];

	if (l->error)
		return fail(L, "dns", "cannot resolve the host name %s: %s", l->host,
		    l->error == EAI_SYSTEM ? strerror(l->os_errno) : gai_strerror(l->error));
	lua_newtable(L);
	for (const struct addrinfo *a = l->found; a; a = a->ai_next)
		if (net_sockaddr(a->ai_addr, text)) {
			lua_pushstring(L, text);
			list_append(L, -2);
		}
	return 1;
}

static void release_resolving(void *object)
{
	struct resolving *r = object;

	loop_watch(&r->watch, -1, 0);
	if (r->lookup)
		release(r->lookup);
}

/* net.resolve(host) -> addresses | nil, message, code   (waits) */
int net_resolve(lua_State *L)
{
	size_t n;
	const char *host = luaL_checklstring(L, 1, &n);

	require_that(L, n && n < sizeof((struct lookup *)0)->host && strlen(host) == n,
	    "net.resolve: expected a host name of 1 to 255 bytes without a NUL byte");
	struct resolving *r = new_scoped(L, release_resolving, sizeof *r);
	*r = (struct resolving){ .op.push = push_found, .watch.ready = answered };
	struct lookup *l = r->lookup = calloc(1, sizeof *l);
	if (!l)
		return luaL_error(L, "cannot resolve the host name %s: out of memory", host);
	atomic_init(&l->owners, 1);
	memcpy(l->host, host, n + 1);
	l->answered = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (l->answered < 0 || !loop_watch(&r->watch, l->answered, EPOLLIN))
		return fail(L, "io", "cannot resolve the host name %s: %s", host, strerror(errno));
	atomic_store(&l->owners, 2);
	int error = begin(l);
	if (error) {
		atomic_store(&l->owners, 1);
		return fail(L, "io", "cannot resolve the host name %s: %s", host, strerror(error));
	}
	return loop_wait(L, &r->op);
}
