/* requests.c - a line to one port: the questions that follow one another on it, and what their
 * answers tell.  libcurl's callback only queues the line; reading happens in the coroutine.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/probe.h"
#include "runtime/core.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BODY_MAX ((size_t)4 << 20)

static const char *const paths[] = {
	[MEMBERS] = "/members",
	[VERSIONS] = "/version",
	[BOOTSTRAP] = "/bootstrap",
	[DOWNGRADE] = "/downgrade/enabled",
	[HEALTH] = "/health?exclude=NOSPACE&exclude=CORRUPT",
	[LIST_V3] = "/v3/cluster/member/list",
	[LIST_V3BETA] = "/v3beta/cluster/member/list",
	[LIST_V3ALPHA] = "/v3alpha/cluster/member/list",
	[LIST_V2] = "/v2/members",
	[STATUS] = "/maintenance/status", /* below the API's path */
	[SELF] = "/v2/stats/self",
	[CONDITION] = "/v3/maintenance/status",
	[READ] = "/v3/kv/range",
};

static const char *const apis[] = {
	[LIST_V3] = "/v3",
	[LIST_V3BETA] = "/v3beta",
	[LIST_V3ALPHA] = "/v3alpha",
	[LIST_V2] = "/v2",
};

static void line_finished(struct transfer *transfer)
{
	struct line *l = (struct line *)((char *)transfer - offsetof(struct line, transfer));
	struct probing *p = l->target->op;

	l->target->at = loop_now();
	l->queued = true;
	l->next = NULL;
	*p->last = l;
	p->last = &l->next;
	loop_done(&p->op);
}

void etcd_hang_up(struct line *l, enum outcome outcome)
{
	struct probing *p = l->target->op;

	for (struct line **at = &p->answered; l->queued && *at; at = &(*at)->next)
		if (*at == l) {
			if (!(*at = l->next))
				p->last = at;
			l->queued = false;
			break;
		}
	http_end(&l->transfer);
	l->outcome = outcome;
}

void etcd_give_up(struct line *l, const char *code, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vfit(l->why, sizeof l->why, fmt, ap);
	va_end(ap);
	l->code = code;
	etcd_hang_up(l, FAILED);
}

/* Seconds that a question may take to connect: the first one's count from the start of its wave. */
static double patience(const struct target *t, enum question question)
{
	bool first = question == MEMBERS || question == HEALTH || t->op->kind == ASK;
	double late = first ? loop_now() - t->sent : 0, limit = t->op->connect_timeout * t->share;

	return limit - (late < limit / 2 ? late : limit / 2);
}

/* What is posted; NULL for a GET.  The read is of no key that exists, and linearizable. */
static const char *form(enum question question)
{
	if (question == READ)
		return "{\"key\":\"AA==\",\"count_only\":true}";
	bool post = question == STATUS || question == CONDITION ||
		    (question >= LIST_V3 && question <= LIST_V3ALPHA);
	return post ? "{}" : NULL;
}

void etcd_send(struct line *l, enum question question)
{
	struct target *t = l->target;
	struct probing *p = t->op;
	struct transfer *x = &l->transfer;
	char url[ETCD_URL + 64];

	snprintf(
	    url, sizeof url, "%s%s%s", l->base, question == STATUS ? t->api : "", paths[question]);
	l->question = question;
	if (!x->easy) {
		/* what only reads may be sent again, where a kept connection has died */
		*x = (struct transfer){
			.limit = BODY_MAX,
			.peer = l == &t->peer,
			.finished = line_finished,
			.reuse = p->kind == PROBE ? REUSE_ANY : REUSE_OWN,
		};
		bool peer = x->peer;
		if (!http_begin(x, url, peer ? &p->peer_tls : &p->tls) ||
		    !http_header(x, "Content-Type: application/json") ||
		    (!peer && p->authorization && !http_header(x, p->authorization))) {
			etcd_give_up(l, "io", "cannot send the probe: out of memory on this node");
			return;
		}
		curl_easy_setopt(x->easy, CURLOPT_BUFFERSIZE, 4096L);
		l->outcome = ASKING;
	}
	http_deadline(x, patience(t, question), t->sent + p->timeout * t->share - loop_now());
	if (!http_again(x, url, form(question)) || !http_start(x))
		etcd_give_up(l, "io", "cannot send the probe: out of memory on this node");
}

/* The transfer brought no response. */
static void explain(struct line *l)
{
	struct transfer *x = &l->transfer;
	enum outcome outcome = FAILED;

	l->code = http_explain(x, l->why, sizeof l->why);
	l->tls_failure = http_tls_failure(x);
	if (x->result == CURLE_COULDNT_CONNECT ||
	    (x->result == CURLE_OPERATION_TIMEDOUT && x->sockets && !x->connected && x->connecting))
		l->connect_error = l->code;
	if (x->result == CURLE_COULDNT_CONNECT && x->os_errno == ECONNREFUSED && x->sockets == 1)
		outcome = REFUSED;
	else if (x->result == CURLE_OPERATION_TIMEDOUT && x->connected && !x->head.n)
		outcome = SILENT;
	else if (x->result == CURLE_COULDNT_CONNECT && x->os_errno == ECONNREFUSED)
		fit(l->why, sizeof l->why,
		    "connection refused at one of the host name's addresses, but etcd may be "
		    "running at another; use a name with a single address");
	else if (x->result == CURLE_UNSUPPORTED_PROTOCOL && l == &l->target->client)
		fit(l->why, sizeof l->why,
		    "the response is not HTTP; if etcd runs with --listen-client-http-urls, set "
		    "the policy key etcd.http_port to that port");
	etcd_hang_up(l, outcome);
}

/* Whether a new login would help: there was no token, or it has expired. */
static bool wants_login(const char *message)
{
	return strstr(message, "user name is empty") || strstr(message, "invalid auth token") ||
	       strstr(message, "revision of auth store is old");
}

/* etcd 3.4 and later: its gateway would lose the name that the certificate logs in with. */
static bool refuses_common_name(const char *message)
{
	return strstr(message, "CommonName of client");
}

/* The status of the response says that there is no usable answer. */
static void explain_status(lua_State *L, struct line *l)
{
	const struct transfer *x = &l->transfer;
	char message[300];
	const char *code = x->status == 401   ? "auth"
			   : x->status == 403 ? "denied"
			   : x->status == 404 ? "missing"
			   : x->status == 429 ? "throttled"
					      : "http";

	etcd_read_error(L, x->body.s, x->body.n, message, sizeof message);
	const char *path = paths[l->question], *colon = *message ? ": " : "";
	bool denied = x->status == 401 || x->status == 403;
	const char *advice = denied             ? "check the policy keys etcd.user and etcd.tls"
			     : x->status == 404 ? "check that etcd listens on this port"
						: "check etcd's log on that node";
	if (wants_login(message)) {
		l->target->login = true;
		etcd_give_up(l, "auth",
		    "etcd requires authentication; check the policy keys etcd.user and "
		    "etcd.password_file. The response was: %s",
		    message);
	} else if (refuses_common_name(message)) {
		etcd_give_up(l, "auth",
		    "with authentication enabled, etcd's JSON gateway rejects a client certificate "
		    "that has a CommonName; set the policy "
		    "key etcd.tls.probe_cert to a certificate without one");
	} else {
		etcd_give_up(l, code, "%.*s returned status %ld%s%s%s; %s", (int)strcspn(path, "?"),
		    path, x->status, denied ? " (access denied)" : "", colon, message, advice);
	}
}

static void bad_body(struct line *l, const char *why)
{
	const char *path = paths[l->question];

	etcd_give_up(l, "parse",
	    "unexpected response to %.*s: %s; check whether another service uses this "
	    "port",
	    (int)strcspn(path, "?"), path, why);
}

static void copy_field(lua_State *L, const char *key, char *out, size_t n)
{
	lua_getfield(L, -1, key);
	snprintf(out, n, "%s", lua_tostring(L, -1));
	lua_pop(L, 1);
}

/* Answers of the peer port. */

static bool cluster_header(struct line *l, char id[ETCD_ID])
{
	size_t n;
	const char *text = http_field(&l->transfer, "X-Etcd-Cluster-Id", &n);

	if (text && n <= 16 && etcd_id(text, n, 16, id))
		return true;
	etcd_give_up(l, "parse",
	    "the response to %s has no valid X-Etcd-Cluster-Id header; check whether another "
	    "service or a proxy uses this port",
	    paths[l->question]);
	return false;
}

/* A target without a client URL: the member that it is may have published one. */
static void find_client(lua_State *L, struct target *t)
{
	lua_getfield(L, -1, "client_urls");
	if (lua_rawgeti(L, -1, 1) == LUA_TSTRING) {
		snprintf(t->client_url, sizeof t->client_url, "%s", lua_tostring(L, -1));
		etcd_http_url(t->op, t->client_url);
		lua_rawgeti(L, RESULTS, t->index);
		put_string(L, "client_url", t->client_url);
		lua_pop(L, 1);
		etcd_send(&t->client, HEALTH);
	}
	lua_pop(L, 2);
}

static void read_members(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	struct probing *p = t->op;
	const struct buf *body = &l->transfer.body;
	struct etcd_status none = { 0 };
	char why[256];

	if (l->transfer.status == 404 && p->kind == PROBE) {
		etcd_send(l, BOOTSTRAP);
		return;
	}
	if (l->transfer.status != 200) {
		explain_status(L, l);
		return;
	}
	if (!cluster_header(l, t->peer_cluster))
		return;
	if (!etcd_read_members(L, ETCD_PEER, body->s, body->n, &none, why, sizeof why)) {
		bad_body(l, why);
		return;
	}
	t->peer_listed = true;
	etcd_learn(L, p);
	lua_rawseti(L, PEER_LISTS, t->index);
	if (etcd_push_member(L, t, PEER_LISTS, NULL)) {
		copy_field(L, "id", t->peer_member, sizeof t->peer_member);
		if (p->kind == PROBE && !*t->client_url)
			find_client(L, t);
		lua_pop(L, 1);
	}
	if (p->kind == PROBE)
		etcd_send(l, VERSIONS);
	else
		etcd_hang_up(l, FINE);
}

static void read_version(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	const struct buf *body = &l->transfer.body;
	char why[256];

	if (l->transfer.status != 200) {
		explain_status(L, l);
	} else if (!etcd_read_version(
		       L, body->s, body->n, t->version, t->cluster_version, why, sizeof why)) {
		bad_body(l, why);
	} else {
		t->undecided = strcmp(t->cluster_version, "not_decided") == 0;
		t->decided = !t->undecided;
		if (t->decided && strverscmp(t->version, "3.5") >= 0)
			etcd_send(l, DOWNGRADE); /* etcd 3.4 has no downgrades */
		else
			etcd_hang_up(l, FINE);
	}
}

/* Whether the cluster is on its way to an older version.  etcd answers with a read that a quorum
 * has agreed to; no answer says nothing. */
static void read_downgrade(lua_State *L, struct line *l)
{
	const struct transfer *x = &l->transfer;

	(void)L;
	l->target->downgrading = x->result == CURLE_OK && x->status == 200 && x->body.n >= 4 &&
				 !memcmp(x->body.s, "true", 4);
	etcd_hang_up(l, FINE);
}

/* A supervisor that reports incomplete data has no etcd, so its port counts as closed. */
static void note_incomplete(lua_State *L, struct line *l)
{
	lua_rawgeti(L, RESULTS, l->target->index);
	lua_insert(L, -2);
	lua_setfield(L, -2, "incomplete");
	lua_pop(L, 1);
	etcd_give_up(l, "refused", "etcd is not started, because its data is incomplete");
	l->outcome = REFUSED;
	l->target->incomplete = true;
}

static void read_bootstrap(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	const struct buf *body = &l->transfer.body;
	char why[256];

	if (l->transfer.status != 200) {
		explain_status(L, l);
		return;
	}
	if (etcd_read_incomplete(L, body->s, body->n)) {
		note_incomplete(L, l);
		return;
	}
	if (!etcd_read_answer(L, body->s, body->n, why, sizeof why)) {
		bad_body(l, why);
		return;
	}
	lua_rawgeti(L, RESULTS, t->index);
	lua_getfield(L, -1, "name");
	lua_getfield(L, -3, "name");
	if (lua_rawequal(L, -1, -2)) {
		lua_pushvalue(L, -4);
		lua_setfield(L, -4, "answer");
		t->waiting = true;
		etcd_hang_up(l, FINE);
	} else {
		lua_pushvalue(L, -1);
		lua_setfield(L, -4, "responder");
		t->misnamed = true;
		etcd_give_up(l, "conflict",
		    "node \"%s\" responded instead of \"%s\"; its policy key etcd.name must be "
		    "unique and match any name in the list, or else two instances have the same "
		    "address",
		    lua_tostring(L, -1), lua_isnil(L, -2) ? "" : lua_tostring(L, -2));
	}
	lua_pop(L, 4);
}

/* Answers of the client port. */

/* Leave the alarms on top with the result, where there are any; pops them. */
static void keep_alarms(lua_State *L, const struct target *t)
{
	if (lua_rawlen(L, -1) > 0) {
		lua_rawgeti(L, RESULTS, t->index);
		lua_insert(L, -2);
		lua_setfield(L, -2, "alarms");
	}
	lua_pop(L, 1);
}

static void found_healthy(struct line *l)
{
	l->target->healthy = true;
	if (l->target->op->kind == LISTS)
		etcd_hang_up(l, FINE);
	else
		etcd_send(l, LIST_V3);
}

/* Otherwise the members of a cluster without quorum are read at the peer port. */
static void found_unhealthy(struct line *l)
{
	l->target->leaderless = l->target->op->peer_optional;
	if (l->target->leaderless)
		etcd_send(l, LIST_V3);
	else
		etcd_hang_up(l, UNHEALTHY);
}

/* An alarm is no loss of quorum.  /health is asked to leave alarms out, but etcd before 3.4.16
 * cannot, and up to 3.4.17 and 3.5.1 it leaves each kind out only once, so that it says false when
 * two members have raised an alarm.  In that case the two other things that /health looks at are
 * asked for, of this very node: that it knows a leader, and then a linearizable read.  A node
 * answers that read only after it has heard from a majority, which is all that health true proves;
 * the list is read after it, as it is after health true.  Health false for any other reason stays
 * what it is. */
static void read_condition(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	struct etcd_status status = { 0 };
	const struct transfer *x = &l->transfer;
	char why[256];
	bool alarm = false;

	if (x->status == 200 &&
	    etcd_read_status(L, x->body.s, x->body.n, &status, why, sizeof why)) {
		alarm = lua_rawlen(L, -1) > 0;
		t->status.usage = status.usage;
		keep_alarms(L, t);
	}
	if (alarm && t->excusable && *status.leader)
		etcd_send(l, READ);
	else
		found_unhealthy(l);
}

static void read_key(lua_State *L, struct line *l)
{
	const struct transfer *x = &l->transfer;
	struct etcd_status who = { 0 };
	char why[256];

	/* The header that both have in common is looked at. */
	if (x->status != 200 || !etcd_read_status(L, x->body.s, x->body.n, &who, why, sizeof why)) {
		found_unhealthy(l);
		return;
	}
	lua_pop(L, 1);
	*l->why = '\0';
	l->code = NULL;
	found_healthy(l);
}

static void read_health(lua_State *L, struct line *l)
{
	const struct buf *body = &l->transfer.body;
	long status = l->transfer.status;
	char why[256];
	bool healthy;

	if (status != 200 && status != 503) {
		explain_status(L, l);
	} else if (!etcd_read_health(L, body->s, body->n, &healthy, why, sizeof why)) {
		if (status == 503)
			explain_status(L, l);
		else
			bad_body(l, why);
	} else if (healthy && status == 200) {
		found_healthy(l);
	} else {
		fit(l->why, sizeof l->why, "etcd is not healthy%s%s", *why ? ": " : "", why);
		l->code = "quorum";
		l->target->excusable = !*why || strncmp(why, "ALARM", 5) == 0;
		etcd_send(l, CONDITION);
	}
}

/* A healthy etcd gives no list by its JSON gateway: none is there, or it cannot reach etcd itself.
 */
static void explain_gateway(lua_State *L, struct line *l)
{
	if (l->transfer.status == 404)
		etcd_give_up(l, "missing",
		    "etcd is healthy but has no JSON gateway (status 404); restart that etcd "
		    "without --enable-grpc-gateway=false");
	else if (l->transfer.status == 503)
		etcd_give_up(l, "http",
		    "etcd is healthy but its JSON gateway fails (status 503). The gateway is a TLS "
		    "client of etcd, so with --client-cert-auth the server certificate needs the "
		    "extended key usage clientAuth");
	else
		explain_status(L, l);
}

static void read_list(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	const struct transfer *x = &l->transfer;
	bool v2 = l->question == LIST_V2;
	char why[256];

	if (x->status == 404 && !v2) {
		etcd_send(l, l->question + 1);
		return;
	}
	if (x->status != 200) {
		etcd_read_error(L, x->body.s, x->body.n, why, sizeof why);
		t->learner = strstr(why, "rpc not supported for learner");
		if (!t->learner) {
			explain_gateway(L, l);
			return;
		}
		t->api = apis[l->question];
		etcd_send(l, STATUS);
		return;
	}
	if (v2 && !cluster_header(l, t->status.cluster_id))
		return;
	if (!etcd_read_members(L, v2 ? ETCD_V2 : ETCD_GATEWAY, x->body.s, x->body.n, &t->status,
		why, sizeof why)) {
		bad_body(l, why);
		return;
	}
	t->listed = true;
	t->api = apis[l->question];
	etcd_learn(L, t->op);
	lua_rawseti(L, CLIENT_LISTS, t->index);
	if (t->brief && !v2)
		etcd_hang_up(l, FINE);
	else
		etcd_send(l, v2 ? SELF : STATUS);
}

/* Only needed for a learner: for a voter, its entry in its own list of members is enough. */
static void read_status(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	struct etcd_status status = { 0 };
	const struct transfer *x = &l->transfer;
	char why[256];

	if (x->status == 200 &&
	    etcd_read_status(L, x->body.s, x->body.n, &status, why, sizeof why)) {
		if (!t->listed || (strcmp(status.member_id, t->status.member_id) == 0 &&
				      strcmp(status.cluster_id, t->status.cluster_id) == 0))
			t->status = status;
		keep_alarms(L, t);
		t->learner = t->learner || status.learner;
	}
	etcd_hang_up(l, FINE);
}

static void read_self(lua_State *L, struct line *l)
{
	struct target *t = l->target;
	const struct transfer *x = &l->transfer;
	char why[256];

	if (x->status != 200)
		explain_status(L, l);
	else if (!etcd_read_self(L, x->body.s, x->body.n, t->status.member_id, why, sizeof why))
		bad_body(l, why);
	else
		etcd_hang_up(l, FINE);
}

static void (*const readers[])(lua_State *L, struct line *l) = {
	[MEMBERS] = read_members,
	[VERSIONS] = read_version,
	[BOOTSTRAP] = read_bootstrap,
	[DOWNGRADE] = read_downgrade,
	[HEALTH] = read_health,
	[LIST_V3] = read_list,
	[LIST_V3BETA] = read_list,
	[LIST_V3ALPHA] = read_list,
	[LIST_V2] = read_list,
	[STATUS] = read_status,
	[SELF] = read_self,
	[CONDITION] = read_condition,
	[READ] = read_key,
};

void etcd_answered(lua_State *L, struct line *l)
{
	if (l->transfer.result == CURLE_OK || l->question == DOWNGRADE)
		readers[l->question](L, l);
	else if (l->question == CONDITION || l->question == READ)
		etcd_hang_up(l, UNHEALTHY); /* as its health said */
	else
		explain(l);
}
