/* targets.c - whom a probing asks: the addresses that it was given, and those that members'
 * lists tell of on the way.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/probe.h"
#include "net/net.h"
#include "runtime/core.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LEARN_MAX 100
#define HURRIED 0.125 /* of the time that others get */

static struct target *new_target(struct probing *p)
{
	struct target *t = calloc(1, sizeof *t);

	if (!t)
		return NULL;
	t->op = p;
	t->peer.target = t->client.target = t;
	t->peer.base = t->peer_url;
	t->client.base = t->client_url;
	*p->tail = t;
	p->tail = &t->next;
	if (!p->waiting)
		p->waiting = t;
	p->open++;
	return t;
}

/* Push o[key] as a canonical URL, which goes to url as well; nil and nothing when absent. */
static void push_url(lua_State *L, int o, const char *key, char url[ETCD_URL])
{
	size_t n;

	if (lua_getfield(L, o, key) == LUA_TNIL)
		return;
	const char *text = luaL_checklstring(L, -1, &n);
	if (!net_canonical(text, n, url, ETCD_URL))
		luaL_error(L,
		    "cannot probe etcd: `%s` must be a URL such as https://HOST:PORT, got \"%s\"",
		    key, text);
	lua_pop(L, 1);
	lua_pushstring(L, url);
}

void etcd_http_url(const struct probing *p, char url[ETCD_URL])
{
	char *port = strrchr(url, ':');

	if (p->http_port && port)
		snprintf(port + 1, ETCD_URL - (size_t)(port + 1 - url), "%u", p->http_port);
}

void etcd_add(lua_State *L, struct probing *p, bool learnt)
{
	int o = lua_gettop(L);
	struct target *t = new_target(p);

	if (!t) {
		luaL_error(L, "cannot probe etcd: out of memory on this node");
		return;
	}
	luaL_checktype(L, o, LUA_TTABLE);
	lua_createtable(L, 0, 16);
	t->index = (lua_Integer)lua_rawlen(L, RESULTS) + 1;
	if (lua_getfield(L, o, "key") != LUA_TSTRING)
		luaL_error(
		    L, "internal error: etcd_add was called without `key`; please report this bug");
	lua_setfield(L, -2, "key");
	if (lua_getfield(L, o, "name") != LUA_TNIL)
		luaL_checkstring(L, -1);
	lua_setfield(L, -2, "name");
	t->share = option_flag(L, o, "hurried", false) ? HURRIED : 1;
	t->brief = option_flag(L, o, "brief", false);
	t->healthy = option_flag(L, o, "healthy", false);
	push_url(L, o, "client_url", t->client_url);
	lua_pop(L, 1);
	etcd_http_url(p, t->client_url);
	put_string(L, "client_url", *t->client_url ? t->client_url : NULL);
	push_url(L, o, "peer_url", t->peer_url);
	if (!*t->peer_url)
		luaL_error(L, "internal error: etcd_add was called without `peer_url`; please "
			      "report this bug");
	lua_pushboolean(L, 1);
	lua_setfield(L, ASKED, t->peer_url);
	lua_setfield(L, -2, "peer_url");
	if (learnt)
		put_boolean(L, "learnt", true);
	lua_rawseti(L, RESULTS, t->index);
	lua_settop(L, o - 1);
}

void etcd_learn(lua_State *L, struct probing *p)
{
	int list = lua_gettop(L);

	for (lua_Integer i = 1; p->learn && lua_rawgeti(L, list, i) == LUA_TTABLE; i++) {
		int member = list + 1;
		lua_getfield(L, member, "peer_urls");
		for (lua_Integer u = 1; lua_rawgeti(L, -1, u) == LUA_TSTRING; u++) {
			const char *url = lua_tostring(L, -1);
			bool asked = lua_getfield(L, ASKED, url) != LUA_TNIL;
			lua_pop(L, 1);
			if (!asked && p->learnt < LEARN_MAX) {
				p->learnt++;
				lua_createtable(L, 0, 4);
				put_string(L, "key", url);
				put_string(L, "peer_url", url);
				if (lua_getfield(L, member, "name") == LUA_TSTRING &&
				    lua_rawlen(L, -1) > 0)
					lua_setfield(L, -2, "name");
				else
					lua_pop(L, 1);
				lua_getfield(L, member, "client_urls");
				lua_rawgeti(L, -1, 1);
				lua_setfield(L, -3, "client_url");
				lua_pop(L, 1);
				etcd_add(L, p, true);
			}
			lua_pop(L, 1);
		}
		lua_settop(L, list);
	}
	lua_settop(L, list);
}

/* Whether the member on top has that id, or, without an id, the target's peer URL. */
static bool is_member(lua_State *L, const struct target *t, const char *id)
{
	int top = lua_gettop(L);

	lua_getfield(L, top, id ? "id" : "peer_urls");
	bool found = id && strcmp(lua_tostring(L, -1), id) == 0;
	for (lua_Integer u = 1; !id && !found && lua_rawgeti(L, top + 1, u) == LUA_TSTRING; u++) {
		found = strcmp(lua_tostring(L, -1), t->peer_url) == 0;
		lua_pop(L, 1);
	}
	lua_settop(L, top);
	return found;
}

/* Two members at one peer URL: which of them it is, the URL does not tell. */
bool etcd_push_member(lua_State *L, const struct target *t, int lists, const char *id)
{
	int top = lua_gettop(L);
	lua_Integer at = 0;
	bool listed = lua_rawgeti(L, lists, t->index) == LUA_TTABLE;

	for (lua_Integer i = 1; listed && lua_rawgeti(L, top + 1, i) == LUA_TTABLE; i++) {
		if (is_member(L, t, id))
			at = at ? -1 : i;
		lua_settop(L, top + 1);
	}
	if (at > 0) {
		lua_rawgeti(L, top + 1, at);
		lua_replace(L, top + 1);
	}
	lua_settop(L, at > 0 ? top + 1 : top);
	return at > 0;
}
