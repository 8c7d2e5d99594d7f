/* verdict.c - derives the verdict on an address from the answers of both ports.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/probe.h"
#include "runtime/core.h"

#include <stdlib.h>
#include <string.h>

/* Whether the node itself is a voter, by the list that it gave after it said that it is healthy.
 * The v2 API tells nothing of learners: there the peer port has to. */
static bool is_voter(lua_State *L, struct target *t)
{
	bool v2 = t->api && strcmp(t->api, "/v2") == 0;

	if (!t->healthy || !t->listed || t->learner || t->client.outcome != FINE)
		return false;
	if (!etcd_push_member(L, t, CLIENT_LISTS, t->status.member_id)) {
		etcd_give_up(&t->client, "conflict",
		    "this etcd is missing from its own member list; check with `etcd-bootstrap "
		    "status` on another node whether it was removed from the cluster");
		return false;
	}
	if (v2) {
		lua_pop(L, 1);
		if (!etcd_push_member(L, t, PEER_LISTS, t->status.member_id)) {
			etcd_give_up(&t->client, "conflict",
			    "etcd responds, but its role (voter or learner) is unknown; %s",
			    t->peer_listed
				? "check with `etcd-bootstrap status` on another node whether it "
				  "is still a member"
				: "check that its peer port is reachable");
			return false;
		}
	}
	lua_getfield(L, -1, "learner");
	t->learner = lua_toboolean(L, -1);
	lua_pop(L, 2);
	return !t->learner;
}

static const char *judge(lua_State *L, struct target *t)
{
	bool voter = is_voter(L, t);
	bool foreign = (voter || t->learner) && t->peer_listed && *t->status.cluster_id &&
		       strcmp(t->peer_cluster, t->status.cluster_id) != 0;

	if (foreign) {
		etcd_give_up(&t->client, "conflict",
		    "this port reports cluster ID %llx, but the peer port reports %llx; check "
		    "whether two etcd processes run on that node",
		    strtoull(t->status.cluster_id, NULL, 10), strtoull(t->peer_cluster, NULL, 10));
		return "unknown";
	}
	if (voter || (t->learner && t->client.outcome == FINE))
		return voter ? "quorum" : "learner";
	if (t->waiting)
		return "waiting";
	if (t->undecided && !t->healthy)
		return "founding";
	if ((t->decided || (t->leaderless && t->listed)) && !t->healthy &&
	    (t->client.outcome == SILENT || t->client.outcome == UNHEALTHY || !*t->client_url))
		return "no-quorum";
	if (t->peer.outcome == REFUSED && (t->client.outcome == REFUSED || !*t->client_url))
		return "refused";
	if (t->op->peer_optional && t->client.outcome == REFUSED && !t->peer_listed && !t->misnamed)
		return "refused";
	return "unknown";
}

/* A reason is "cause: details; advice", of which the last two are optional. */
static bool same_advice(const char *a, const char *b)
{
	a = strrchr(a, ';');
	b = strrchr(b, ';');
	return a && b && strcmp(a, b) == 0;
}

/* Gives the advice once, after both causes. */
static void push_shared_advice(lua_State *L, const struct target *t)
{
	char cause[sizeof t->client.why];

	snprintf(cause, sizeof cause, "%.*s", (int)strcspn(t->client.why, ":;"), t->client.why);
	lua_pushfstring(L, "client port %s: %s; peer port %s: %s", t->client_url, cause,
	    t->peer_url, t->peer.why);
}

/* Push why in words: what went wrong on either port. */
static void push_why(lua_State *L, const struct target *t)
{
	const struct line *peer = &t->peer, *client = &t->client;

	if (!*peer->why && !*client->why)
		lua_pushfstring(L,
		    "cannot determine etcd's state from peer port %s and client port %s; if this "
		    "persists, "
		    "check etcd's log on that node",
		    t->peer_url, *t->client_url ? t->client_url : "(none)");
	else if (!*client->why || t->misnamed)
		lua_pushfstring(L, "peer port %s: %s", t->peer_url, peer->why);
	else if (!*peer->why)
		lua_pushfstring(L, "client port %s: %s", t->client_url, client->why);
	else if (strcmp(peer->why, client->why) == 0)
		lua_pushfstring(L, "peer port %s and client port %s: %s", t->peer_url,
		    t->client_url, peer->why);
	else if (same_advice(peer->why, client->why))
		push_shared_advice(L, t);
	else
		lua_pushfstring(L, "peer port %s: %s; client port %s: %s", t->peer_url, peer->why,
		    t->client_url, client->why);
}

static void set(lua_State *L, const char *key, const char *value)
{
	if (value && *value)
		put_string(L, key, value);
}

static void set_positive(lua_State *L, const char *key, lua_Integer value)
{
	if (value > 0)
		put_integer(L, key, value);
}

static void set_flag(lua_State *L, const char *key, bool value)
{
	if (value)
		put_boolean(L, key, true);
}

static void set_tls_failure(lua_State *L, const char *key, const struct line *l)
{
	if (!l->tls_failure)
		return;
	lua_createtable(L, 0, 2);
	put_string(L, "kind", l->tls_failure);
	put_string(L, "why", l->why);
	lua_setfield(L, -2, key);
}

/* The code of the port that tells most: one that answers something else than etcd tells more than
 * one that is silent. */
static const char *gravest(const struct target *t)
{
	static const char *const codes[] = { "tls", "auth", "denied", "http", "missing", "parse",
		"throttled", "conflict", "quorum", "dns", "io", "usage", "unreachable", "timeout",
		"refused" };

	for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
		if ((t->peer.code && strcmp(t->peer.code, codes[i]) == 0) ||
		    (t->client.code && strcmp(t->client.code, codes[i]) == 0))
			return codes[i];
	return NULL;
}

/* With peer_optional, a failure of the peer port does not count. A failure to list the members does
 * not hide that etcd is unhealthy. */
static void prefer_client_port(struct target *t)
{
	struct line *peer = &t->peer, *client = &t->client;

	if (t->leaderless) {
		if (client->outcome != FINE)
			snprintf(client->why, sizeof client->why,
			    "etcd responds, but is not healthy, and does not list its members");
		client->outcome = UNHEALTHY;
		client->code = "quorum";
		t->login = t->learner = false;
	}
	if (!*t->client_url || t->misnamed || t->incomplete)
		return;
	*peer->why = '\0';
	peer->code = peer->connect_error = peer->tls_failure = NULL;
}

static void report_probe(lua_State *L, struct target *t)
{
	if (t->op->peer_optional)
		prefer_client_port(t);
	const char *verdict = judge(L, t);
	bool unknown = strcmp(verdict, "unknown") == 0;
	bool client = t->listed && (unknown || strcmp(verdict, "quorum") == 0 ||
				       (t->leaderless && !t->peer_listed));

	set(L, "verdict", verdict);
	if (unknown || strcmp(verdict, "no-quorum") == 0) {
		set(L, "peer_connect_error", t->peer.connect_error);
		set(L, "client_connect_error", t->client.connect_error);
		push_why(L, t);
	} else {
		lua_pushstring(L, t->incomplete ? t->peer.why : "");
	}
	lua_setfield(L, -2, "why");
	set(L, "code", unknown ? gravest(t) : NULL);
	set_flag(L, "healthy", unknown && t->healthy && t->peer_listed && !t->listed);
	set_tls_failure(L, "peer_tls", &t->peer);
	set_tls_failure(L, "client_tls", &t->client);
	set_flag(L, "login", t->login);
	set_flag(L, "serving", strcmp(verdict, "no-quorum") == 0 && t->client.outcome == UNHEALTHY);
	set_flag(L, "stalled",
	    unknown && t->client.outcome == SILENT &&
		(t->peer.outcome == FAILED || t->peer.outcome == REFUSED));
	set(L, "cluster_id",
	    (client || !*t->peer_cluster) ? t->status.cluster_id : t->peer_cluster);
	set(L, "member_id", *t->status.member_id ? t->status.member_id : t->peer_member);
	lua_rawgeti(L, client ? CLIENT_LISTS : PEER_LISTS, t->index); /* nil without a list */
	lua_setfield(L, -2, "members");
	set(L, "leader", t->status.leader);
	set(L, "version", *t->status.version ? t->status.version : t->version);
	set(L, "cluster_version", t->decided ? t->cluster_version : NULL);
	set_flag(L, "downgrading", t->downgrading);
	set(L, "api", t->api);
	set_positive(L, "db_size", t->status.usage.db_size);
	set_positive(L, "db_size_in_use", t->status.usage.db_size_in_use);
	set_positive(L, "raft_index", t->status.usage.raft_index);
	set_positive(L, "revision", t->status.usage.revision);
	if (*t->status.version && t->status.applied >= 0)
		put_integer(L, "applied", t->status.applied);
}

static void report_line(lua_State *L, struct target *t)
{
	const struct line *l = &t->peer;

	if (l->outcome != FINE) {
		set(L, "code", l->code);
		push_why(L, t);
		lua_setfield(L, -2, "why");
	} else if (t->peer_listed) {
		set(L, "cluster_id", t->peer_cluster);
		lua_rawgeti(L, PEER_LISTS, t->index);
		lua_setfield(L, -2, "members");
	}
	put_boolean(L, "healthy", t->healthy);
}

void etcd_report(lua_State *L, struct target *t)
{
	if (t->op->kind == PROBE)
		report_probe(L, t);
	else
		report_line(L, t);
}
