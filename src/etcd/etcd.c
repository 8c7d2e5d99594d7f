/* etcd.c - core.etcd: asks any number of addresses at once, as one operation, and says what each
 * of them is.  Its verdicts are evidence for the gate, so each one is given only when seen:
 * health first and the list after it, from the same node; "refused" by the system's own error
 * number; everything else is "unknown", with its reason.
 *
 * Every target has two lines, to its peer port and to its client port; a line asks one question
 * after the other on one transfer.  libcurl's callbacks only queue a line that was answered; the
 * coroutine that waits reads the answers, asks on, and sleeps again until all targets are settled.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/probe.h"
#include "runtime/core.h"

#include <stdlib.h>
#include <string.h>

#define FLYING_MAX 1024 /* targets; libcurl needs time quadratic in its concurrent transfers */

static struct line *take(struct probing *p)
{
	struct line *l = p->answered;

	if (!l)
		return NULL;
	if (!(p->answered = l->next))
		p->last = &p->answered;
	l->queued = false;
	return l;
}

static void settle(lua_State *L, struct target *t)
{
	struct probing *p = t->op;

	lua_rawgeti(L, RESULTS, t->index);
	etcd_report(L, t);
	if (p->kind != LISTS) {
		put_number(L, "sent", t->sent);
		put_number(L, "at", t->at);
	}
	lua_pop(L, 1);
	etcd_hang_up(&t->peer, t->peer.outcome);
	etcd_hang_up(&t->client, t->client.outcome);
	t->settled = true;
	p->open--;
	p->flying--;
}

/* A founding etcd leaves its client port silent: nothing more to wait for.  Where there is no
 * quorum nobody will say whether there is a downgrade. */
static bool enough(const struct target *t)
{
	bool peer = t->peer.outcome != ASKING || (t->peer.question == DOWNGRADE && !t->healthy);

	return (peer && t->client.outcome != ASKING) || (t->undecided && !t->healthy);
}

static bool has_room(const struct probing *p)
{
	return !p->flying || (p->flying < FLYING_MAX && http_room() >= 2);
}

/* Begin targets as long as there are descriptors for both lines; one may always fly.  Those of one
 * wave count their time from its start. */
static void launch(lua_State *L, struct probing *p)
{
	double wave = loop_now();

	for (struct target *t; (t = p->waiting) && has_room(p);) {
		p->waiting = t->next;
		p->flying++;
		t->begun = true;
		t->sent = t->at = wave;
		if (t->brief)
			t->peer.outcome = FINE;
		else
			etcd_send(&t->peer, p->kind == ASK ? BOOTSTRAP : MEMBERS);
		if (p->kind != ASK && *t->client_url)
			etcd_send(&t->client, t->healthy ? LIST_V3 : HEALTH);
		else
			t->client.outcome = FINE;
		if (enough(t))
			settle(L, t); /* out of memory */
	}
}

static int push_results(lua_State *L, struct op *op)
{
	struct probing *p = (struct probing *)op;
	struct line *l;

	op->done = false;
	while ((l = take(p))) {
		etcd_answered(L, l);
		if (!l->target->settled && enough(l->target))
			settle(L, l->target);
	}
	launch(L, p);
	if (p->open)
		return loop_wait(L, op);
	lua_pushvalue(L, RESULTS);
	return 1;
}

static void release_probing(void *object)
{
	struct probing *p = object;

	for (struct target *t; (t = p->targets);) {
		p->targets = t->next;
		http_end(&t->peer.transfer);
		http_end(&t->client.transfer);
		free(t);
	}
}

/* Push the header line of o.authorization, where it stays; NULL without one. */
static const char *push_authorization(lua_State *L)
{
	size_t n;

	if (lua_getfield(L, OPTIONS, "authorization") == LUA_TNIL)
		return NULL;
	const char *token = luaL_checklstring(L, -1, &n);
	if (!n || strlen(token) != n || strpbrk(token, "\r\n"))
		luaL_error(L, "cannot probe etcd: the login as etcd.user returned an empty or "
			      "malformed auth token; check for a proxy in front of etcd");
	return lua_pushfstring(L, "Authorization: %s", token);
}

/* Nobody is asked at the peer URLs of o.except because a member lists them. */
static void leave_out(lua_State *L)
{
	int top = lua_gettop(L);

	if (lua_getfield(L, OPTIONS, "except") == LUA_TTABLE)
		for (lua_Integer i = 1; lua_rawgeti(L, top + 1, i) == LUA_TSTRING; i++) {
			lua_pushboolean(L, 1);
			lua_rawset(L, ASKED);
		}
	lua_settop(L, top);
}

static int start(lua_State *L, enum kind kind)
{
	luaL_checktype(L, OPTIONS, LUA_TTABLE);
	lua_settop(L, OPTIONS);
	luaL_checkstack(L, 40, NULL);
	for (int i = RESULTS; i < OPERATION; i++)
		lua_newtable(L);
	struct probing *p = new_scoped(L, release_probing, sizeof *p);
	*p = (struct probing){ .op.push = push_results, .kind = kind };
	p->tail = &p->targets;
	p->last = &p->answered;
	http_tls(L, OPTIONS, "tls", &p->tls);
	http_tls(L, OPTIONS, "peer_tls", &p->peer_tls);
	p->authorization = push_authorization(L);
	p->connect_timeout = option_number(L, OPTIONS, "connect_timeout", 2);
	p->timeout = option_number(L, OPTIONS, "timeout", 5);
	p->http_port = (unsigned)option_number(L, OPTIONS, "http_port", 0);
	lua_getfield(L, OPTIONS, "learn");
	p->learn = lua_toboolean(L, -1);
	lua_getfield(L, OPTIONS, "peer_optional");
	p->peer_optional = lua_toboolean(L, -1);
	leave_out(L);
	lua_getfield(L, OPTIONS, "targets");
	luaL_checktype(L, -1, LUA_TTABLE);
	for (lua_Integer i = 1; lua_rawgeti(L, -1, i) != LUA_TNIL; i++)
		etcd_add(L, p, false);
	lua_pop(L, 1);
	return push_results(L, &p->op);
}

/* etcd.probe{targets=, tls=, peer_tls=, authorization=, connect_timeout=, timeout=, learn=,
 * except=, peer_optional=} -> Probe[]   (waits) */
static int etcd_probe(lua_State *L)
{
	return start(L, PROBE);
}

/* etcd.lists{targets=, peer_tls=, connect_timeout=, timeout=}
 * -> {key=, peer_url=, cluster_id=, members=, code=, why=}[]   (waits) */
static int etcd_lists(lua_State *L)
{
	return start(L, LISTS);
}

/* etcd.ask{targets=, peer_tls=, connect_timeout=, timeout=}
 * -> {key=, name=, answer=, code=, why=, sent=, at=}[]   (waits) */
static int etcd_ask(lua_State *L)
{
	return start(L, ASK);
}

int luaopen_core_etcd(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "ask", etcd_ask },
		{ "decimal", etcd_decimal },
		{ "founded", etcd_founded },
		{ "hex", etcd_hex },
		{ "identify", etcd_identify },
		{ "lists", etcd_lists },
		{ "probe", etcd_probe },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	seam_route(L, "etcd", "ask");
	seam_route(L, "etcd", "lists");
	seam_route(L, "etcd", "probe");
	return 1;
}
