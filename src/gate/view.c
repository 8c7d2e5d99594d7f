/* view.c - reads the facts into the gate's view.
 *
 * What came from outside has the right types and may still be odd: a missing ID is 0, and an
 * unrecognised state or verdict is unknown.
 * SPDX-License-Identifier: MIT
 */
#include "gate/field.h"
#include "gate/seen.h"
#include "net/net.h"
#include "runtime/core.h"

#include <string.h>

/* The engine's URLs are canonical already.  An invalid one in a user's spec matches no host. */
static const char *canonical(struct reader *r, const char *url)
{
	if (!r->lenient || !url)
		return url;
	size_t room = strlen(url) + NET_ADDRESS;
	char *out = field_allocate(r, room, 1);
	return net_canonical(url, strlen(url), out, room) ? out : "";
}

static struct member member(struct reader *r)
{
	struct member m = { .id = field_id(r, "id"),
		.name = field_string(r, "name"),
		.urls = field_texts(r, "peer_urls"),
		.learner = field_flag(r, "learner"),
		.started = field_flag(r, "started") };
	for (size_t i = 0; i < m.urls.n; i++)
		m.urls.at[i] = canonical(r, m.urls.at[i]);
	return m;
}

static struct members members(struct reader *r, const char *key)
{
	struct members list = { 0 };

	if (!field_enter(r, key))
		return list;
	list.n = (size_t)luaL_len(r->L, -1);
	list.at = field_allocate(r, list.n, sizeof *list.at);
	for (size_t i = 0; i < list.n; i++) {
		field_element(r, i, key);
		list.at[i] = member(r);
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
	return list;
}

static struct founders founders(struct reader *r, const char *key)
{
	struct founders list = { 0 };

	if (!field_enter(r, key))
		return list;
	list.n = (size_t)luaL_len(r->L, -1);
	list.at = field_allocate(r, list.n, sizeof *list.at);
	for (size_t i = 0; i < list.n; i++) {
		field_element(r, i, key);
		list.at[i] = (struct founder){ .name = field_string(r, "name"),
			.urls = field_texts(r, "peer_urls") };
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
	return list;
}

static struct answer *answer(struct reader *r, const char *key)
{
	if (!field_enter(r, key))
		return NULL;
	struct answer *a = field_allocate(r, 1, sizeof *a);
	*a = (struct answer){ .name = field_string(r, "name"),
		.empty = r->lenient || !strcmp(field_string(r, "data"), "empty"),
		.ready = field_flag(r, "ready"),
		.cluster = field_id(r, "cluster_id"),
		.claim = field_id(r, "claim"),
		.counts = field_texts(r, "counts") };
	lua_pop(r->L, 1);
	return a;
}

static size_t index_of(const char *s, const char *const *words)
{
	for (size_t i = 1; words[i]; i++)
		if (!strcmp(s, words[i]))
			return i;
	return 0;
}

static void read_me(struct reader *r, struct view *v)
{
	field_require(r, "me");
	v->me.id = field_text(r, "id");
	v->me.name = field_text(r, "name");
	v->me.version = field_text(r, "etcd_version");
	v->me.urls = field_texts(r, "peer_urls");
	v->me.addresses = field_texts(r, "addresses");
	v->me.uncovered = field_text(r, "uncovered");
	if ((v->me.running = field_enter(r, "running"))) {
		v->me.cluster = field_id(r, "cluster_id");
		v->me.member = field_id(r, "member_id");
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_instances(struct reader *r, struct inventory *v)
{
	static const char *const states[] = { "unknown", "booting", "live", "leaving", "dead",
		NULL };

	field_require(r, "instances");
	v->n = (size_t)luaL_len(r->L, -1);
	v->at = field_allocate(r, v->n, sizeof *v->at);
	for (size_t i = 0; i < v->n; i++) {
		field_element(r, i, "instances");
		v->at[i] = (struct instance){ .id = field_string(r, "id"),
			.name = field_text(r, "etcd_name"),
			.url = canonical(r, field_text(r, "peer_url")),
			.title = field_text(r, "name"),
			.addresses = field_values(r, "addresses"),
			.state = (enum state)index_of(field_string(r, "state"), states) };
		if (field_enter(r, "addresses")) {
			v->at[i].hostname = field_text(r, "hostname");
			lua_pop(r->L, 1);
		}
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_places(struct reader *r, struct inventory *v)
{
	if (!field_enter(r, "resolved"))
		return;
	v->places = field_allocate(r, count_keys(r->L, -1), sizeof *v->places);
	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1))
		v->places[v->nplaces++] =
		    (struct place){ field_key(r, "resolved"), field_list(r, "resolved") };
	lua_pop(r->L, 1);
}

static void read_inventory(struct reader *r, struct view *v)
{
	const char *why = field_text(r, "inventory_why");

	v->inventory.why = why ? why : "discovery has not finished yet; wait for it";
	if (!field_enter(r, "inventory"))
		return;
	/* A time that is missing must not make a list fresh or settled. */
	v->inventory.lag = 15;
	v->inventory.read = -1e9;
	v->inventory.same_since = 1e18;
	v->inventory.given = true;
	v->inventory.complete = field_flag(r, "complete");
	v->inventory.exhaustive = !strcmp(field_string(r, "gone"), "dead");
	v->inventory.forgotten = field_texts(r, "forgotten");
	v->inventory.dropped = field_texts(r, "scaled_away");
	v->inventory.self = field_text(r, "self");
	field_number(r, "lag", &v->inventory.lag);
	field_number(r, "read", &v->inventory.read);
	field_number(r, "same_since", &v->inventory.same_since);
	read_instances(r, &v->inventory);
	read_places(r, &v->inventory);
	lua_pop(r->L, 1);
}

static struct progress progress(struct reader *r)
{
	struct progress p = { -1, -1, -1, -1, -1, false };

	if (!field_enter(r, "progress"))
		return p;
	field_number(r, "committed", &p.committed);
	field_number(r, "revision", &p.revision);
	field_number(r, "term", &p.term);
	field_number(r, "last", &p.last);
	field_number(r, "applied_term", &p.applied_term);
	p.blank = field_flag(r, "blank");
	lua_pop(r->L, 1);
	return p;
}

static void read_alarms(struct reader *r, struct probe *p)
{
	if (!field_enter(r, "alarms"))
		return;
	size_t n = (size_t)luaL_len(r->L, -1);
	p->alarmed = n > 0;
	p->corrupt = field_allocate(r, n, sizeof *p->corrupt);
	for (size_t i = 0; i < n; i++) {
		field_element(r, i, "alarms");
		if (!strcmp(field_string(r, "alarm"), "CORRUPT"))
			p->corrupt[p->ncorrupt++] = field_id(r, "member_id");
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static uint64_t cluster_of_data(struct reader *r)
{
	bool incomplete = field_enter(r, "incomplete");
	uint64_t id = field_id(r, "cluster_id");

	lua_pop(r->L, incomplete);
	return id;
}

static struct probe *probes(struct reader *r, size_t *count)
{
	static const char *const verdicts[] = { "unknown", "refused", "waiting", "founding",
		"no-quorum", "learner", "quorum", NULL };

	field_require(r, "probes");
	struct probe *list = field_allocate(r, count_keys(r->L, -1), sizeof *list);
	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1)) {
		const char *key = field_key(r, "probes");
		field_check_entry(r, "probes");
		list[(*count)++] = (struct probe){ .key = key,
			.url = field_string(r, "peer_url"),
			.version = field_text(r, "version"),
			.cluster_version = field_text(r, "cluster_version"),
			.downgrading = field_flag(r, "downgrading"),
			.tls_error = !strcmp(field_string(r, "code"), "tls"),
			.verdict = (enum verdict)index_of(field_string(r, "verdict"), verdicts),
			.cluster = field_id(r, "cluster_id"),
			.holds = cluster_of_data(r),
			/* A lenient reader gives a missing ID a value too. */
			.member = field_text(r, "member_id") ? field_id(r, "member_id") : 0,
			.sent = -1e9,
			.applied = -1,
			.healthy = field_flag(r, "healthy"),
			.leader = field_id(r, "leader"),
			.outvoted = field_flag(r, "outvoted"),
			.disputed = field_flag(r, "disputed"),
			.digest = field_text(r, "digest"),
			.progress = progress(r),
			.list = members(r, "members"),
			.answer = answer(r, "answer") };
		field_number(r, "sent", &list[*count - 1].sent);
		field_number(r, "applied", &list[*count - 1].applied);
		list[*count - 1].separate = field_number(r, "data_set", &(double){ 0 });
		read_alarms(r, &list[*count - 1]);
	}
	lua_pop(r->L, 1);
	return list;
}

static struct backup backup(struct reader *r)
{
	if (!field_enter(r, "backup"))
		return (struct backup){ 0 };
	struct backup b = { field_string(r, "name"), field_string(r, "sha256"),
		field_id(r, "cluster_id"), 0, 0 };
	field_number(r, "revision", &b.revision);
	field_number(r, "taken", &b.taken);
	lua_pop(r->L, 1);
	return b;
}

static void read_data(struct reader *r, struct view *v)
{
	static const char *const states[] = { "unknown", "empty", "member", "damaged", "hidden",
		NULL };

	field_require(r, "data_dir");
	v->data.state = (enum data)index_of(field_string(r, "state"), states);
	const char *path = field_text(r, "path");
	v->data.path = path ? path : "etcd.data_dir";
	v->data.why = field_string(r, "why");
	v->data.cluster = field_id(r, "cluster_id");
	v->data.member = field_id(r, "member_id");
	v->data.unused = field_flag(r, "unused");
	v->data.blank = field_flag(r, "blank");
	v->data.standalone = field_text(r, "standalone");
	v->data.incomplete = field_text(r, "incomplete");
	v->data.interrupted = field_flag(r, "interrupted");
	v->data.locked = field_flag(r, "locked");
	v->data.unready = field_text(r, "unready");
	v->data.misconfigured = field_flag(r, "misconfigured");
	field_number(r, "applied", &v->data.applied);
	v->data.founders = founders(r, "founders");
	v->data.trial.name = "";
	if (field_enter(r, "trial")) {
		v->data.trial.member = field_id(r, "member_id");
		v->data.trial.name = field_string(r, "name");
		lua_pop(r->L, 1);
	}
	v->data.claimed = v->now;
	field_number(r, "claimed", &v->data.claimed);
	if (field_enter(r, "claim")) {
		v->data.claim = (struct claim){ .given = true,
			.cluster = field_id(r, "cluster_id"),
			.founding = !strcmp(field_string(r, "kind"), "founding"),
			.member = field_id(r, "member_id"),
			.backup = backup(r),
			.list = founders(r, "list") };
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_roll_call(struct reader *r, struct view *v)
{
	field_require(r, "roll_call");
	v->roll_call.cluster = field_id(r, "cluster_id");
	v->roll_call.withdrawn = field_number(r, "withdrawn", &v->roll_call.withdrawn_at);
	if (field_enter(r, "heard")) {
		v->roll_call.at = field_allocate(r, count_keys(r->L, -1), sizeof *v->roll_call.at);
		for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1)) {
			const char *key = field_key(r, "heard");
			struct heard *h = &v->roll_call.at[v->roll_call.n++];
			field_check_entry(r, "heard");
			*h = (struct heard){ .name = key,
				.empty = answer(r, "empty"),
				.last = answer(r, "last"),
				.proof = answer(r, "proof"),
				.proof_sent = -1e9 };
			field_number(r, "proof_sent", &h->proof_sent);
		}
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

/* Members whose machines the list lacks; those that the provider itself calls dead count for
 * nothing here. */
static void read_absent(struct reader *r, struct view *v)
{
	if (!field_enter(r, "dead_since"))
		return;
	v->ndead = count_keys(r->L, -1);
	v->absent = field_allocate(r, v->ndead, sizeof *v->absent);
	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1)) {
		struct since *one = &v->absent[v->nabsent];
		field_check_entry(r, "dead_since");
		one->member = field_as_id(r, field_key(r, "dead_since"), "dead_since");
		v->nabsent += !field_flag(r, "word") && field_number(r, "at", &one->at);
	}
	lua_pop(r->L, 1);
}

/* Reads a map from IDs to times. */
static struct since *sinces(struct reader *r, const char *key, size_t *count)
{
	if (!field_enter(r, key))
		return NULL;
	struct since *list = field_allocate(r, count_keys(r->L, -1), sizeof *list);

	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1))
		list[(*count)++] = (struct since){ field_as_id(r, field_key(r, key), key),
			luaL_checknumber(r->L, -1) };
	lua_pop(r->L, 1);
	return list;
}

static void read_journal(struct reader *r, struct view *v)
{
	field_require(r, "journal");
	v->seen_cluster = field_id(r, "seen");
	v->configured = field_id(r, "member");
	if (field_enter(r, "asked_remove")) {
		v->nasked = (size_t)luaL_len(r->L, -1);
		v->asked_remove = field_allocate(r, v->nasked, sizeof *v->asked_remove);
		for (size_t i = 0; i < v->nasked; i++) {
			field_element(r, i, "asked_remove");
			v->asked_remove[i] =
			    (struct removal){ field_id(r, "cluster_id"), field_id(r, "member_id") };
			lua_pop(r->L, 1);
		}
		lua_pop(r->L, 1);
	}
	struct texts own = field_texts(r, "clusters");
	v->nown = own.n;
	v->own_clusters = field_allocate(r, own.n, sizeof *v->own_clusters);
	for (size_t i = 0; i < own.n; i++)
		v->own_clusters[i] = field_as_id(r, own.at[i], "clusters");
	v->pending = sinces(r, "pending_since", &v->npending);
	read_absent(r, v);
	lua_pop(r->L, 1);
}

static void read_history(struct reader *r, struct view *v)
{
	if (!field_enter(r, "history"))
		return;
	size_t n = (size_t)luaL_len(r->L, -1);
	v->added = field_allocate(r, n, sizeof *v->added);
	for (size_t i = 0; i < n; i++) {
		field_element(r, i, "history");
		if (!strcmp(field_string(r, "action"), "add") && field_flag(r, "ok"))
			v->added[v->nadded++] = field_id(r, "member");
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_backups(struct reader *r, struct view *v)
{
	if (!field_enter(r, "backups"))
		return;
	v->backups.store = field_string(r, "store");
	v->backups.unknown = field_text(r, "unknown");
	if (field_enter(r, "newest")) {
		v->backups.newest = field_string(r, "name");
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_restore(struct reader *r, struct view *v)
{
	if (!field_enter(r, "restore"))
		return;
	v->restore.backup = backup(r);
	v->restore.claim_listed = field_flag(r, "claim_listed");
	v->restore.problem = field_text(r, "problem");
	v->restore.alive = field_text(r, "alive");
	v->restore.asking = field_flag(r, "asking");
	v->restore.ancestors = field_texts(r, "ancestors");
	v->restore.peer_urls = field_texts(r, "peer_urls");
	if (v->restore.peer_urls.n)
		v->restore.probes = probes(r, &v->restore.nprobes);
	lua_pop(r->L, 1);
}

static void read_recovery(struct reader *r, struct view *v)
{
	v->recovery.electing = field_flag(r, "electing");
	if (!field_enter(r, "recovery"))
		return;
	v->recovery.own = progress(r);
	v->recovery.competitor = field_text(r, "competitor");
	v->recovery.preliminary = field_flag(r, "preliminary");
	v->recovery.corrupt = field_flag(r, "corrupt");
	v->recovery.newer_original = field_text(r, "newer_original");
	v->recovery.forked = field_text(r, "forked");
	v->recovery.alive = field_flag(r, "alive");
	v->recovery.taken = field_texts(r, "taken");
	field_number(r, "ceiling", &v->recovery.ceiling);
	if (field_enter(r, "backup")) {
		v->recovery.backup = field_string(r, "name");
		v->recovery.restore_command = field_string(r, "command");
		field_number(r, "needed", &v->recovery.needed);
		lua_pop(r->L, 1);
	}
	lua_pop(r->L, 1);
}

static void read_repair(struct reader *r, struct view *v)
{
	v->repair.spare = -1;
	if (!field_enter(r, "repair"))
		return;
	v->repair.cluster = field_id(r, "cluster_id");
	v->repair.cause = field_text(r, "cause");
	v->repair.stopped = field_flag(r, "stopped");
	v->repair.irreversible = field_flag(r, "irreversible");
	v->repair.unanimous = field_flag(r, "unanimous");
	v->repair.preliminary = field_flag(r, "preliminary");
	v->repair.unlisted = field_flag(r, "unlisted");
	field_number(r, "spare", &v->repair.spare);
	lua_pop(r->L, 1);
}

static struct position read_position(struct reader *r, const char *key)
{
	struct position p = { 0 };

	if (!field_enter(r, key))
		return p;
	p.given = field_number(r, "term", &p.term) && field_number(r, "index", &p.index);
	lua_pop(r->L, 1);
	return p;
}

static void read_order(struct reader *r, struct view *v)
{
	if (!field_enter(r, "order"))
		return;
	v->order.successor = field_id(r, "successor");
	v->order.limit = read_position(r, "limit");
	v->order.log = read_position(r, "log");
	lua_pop(r->L, 1);
}

static void read_succession(struct reader *r, struct view *v)
{
	read_order(r, v);
	v->superseded_by = field_id(r, "superseded_by");
	if (field_enter(r, "damaged")) {
		v->damaged_cluster = field_id(r, "cluster_id");
		lua_pop(r->L, 1);
	}
	v->forks = field_texts(r, "forks");
	v->began = sinces(r, "began", &v->nbegan);
	field_number(r, "quorum_at", &v->quorum_at);
	if (!field_number(r, "quorum_lost", &v->quorum_lost))
		v->quorum_lost = -1;
	if (!field_enter(r, "ancestry"))
		return;
	v->ancestry = field_allocate(r, count_keys(r->L, -1), sizeof *v->ancestry);
	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1))
		v->ancestry[v->nancestry++] =
		    (struct ancestry){ field_as_id(r, field_key(r, "ancestry"), "ancestry"),
			    field_list(r, "ancestry") };
	lua_pop(r->L, 1);
}

static void read_foreign(struct reader *r, struct view *v)
{
	if (field_enter(r, "partial_list")) {
		v->token.own = field_text(r, "own");
		v->token.recorded = field_text(r, "recorded");
		v->token.unknown = field_text(r, "unknown");
		v->token.present = field_text(r, "present");
		v->token.former = field_text(r, "former");
		v->token.successor = field_flag(r, "successor");
		v->state_dir = field_text(r, "state_dir");
		lua_pop(r->L, 1);
	}
	if (field_enter(r, "unproven")) {
		v->unproven.cluster = field_id(r, "cluster_id");
		v->unproven.url = field_string(r, "peer_url");
		v->unproven.remembered = field_flag(r, "remembered");
		lua_pop(r->L, 1);
	}
}

/* Pushes the anchor, then the table at index 1. */
static struct reader begin(lua_State *L, bool lenient)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_newtable(L);
	lua_pushvalue(L, 1);
	return (struct reader){ L, lua_gettop(L) - 1, lenient };
}

struct view view_read(lua_State *L)
{
	struct reader r = begin(L, false);
	struct view v = { 0 };

	if (!field_number(&r, "now", &v.now) || !field_number(&r, "clock", &v.clock))
		luaL_error(L, "internal error: core.gate got invalid facts: the fields now and "
			      "clock must be numbers");
	read_me(&r, &v);
	read_inventory(&r, &v);
	v.probes = probes(&r, &v.nprobes);
	read_data(&r, &v);
	if ((v.founding.given = field_enter(&r, "founding"))) {
		v.founding.cluster = field_id(&r, "cluster_id");
		v.founding.member = field_id(&r, "member_id");
		v.founding.token = field_string(&r, "token");
		v.founding.list = founders(&r, "list");
		lua_pop(L, 1);
	}
	if ((v.marker.given = field_enter(&r, "marker"))) {
		v.marker.cluster = field_id(&r, "cluster_id");
		v.marker.confirmed = field_flag(&r, "confirmed");
		v.marker.token = field_string(&r, "token");
		v.marker.list = founders(&r, "list");
		lua_pop(L, 1);
	}
	read_foreign(&r, &v);
	v.marker.configured = field_flag(&r, "marker_configured");
	v.marker.unknown = field_text(&r, "marker_unknown");
	read_roll_call(&r, &v);
	read_journal(&r, &v);
	read_history(&r, &v);
	read_backups(&r, &v);
	read_restore(&r, &v);
	read_recovery(&r, &v);
	read_repair(&r, &v);
	read_succession(&r, &v);
	v.restore_command = field_text(&r, "restore_command");
	v.rebootstrap = field_flag(&r, "rebootstrap");
	v.found_refused = !strcmp(field_string(&r, "found"), "refused");
	v.refused = field_number(&r, "refused_since", &v.refused_since);
	v.has_desired = field_number(&r, "desired", &v.desired);
	v.resize = field_flag(&r, "resize");
	v.paused = field_flag(&r, "paused");
	lua_pop(L, 1);
	seen_clusters(&v);
	return v;
}

struct member view_read_query(lua_State *L, struct view *v, struct members *roster)
{
	struct reader r = begin(L, true);

	*v = (struct view){ .proposing = true, .data.state = DATA_EMPTY, .roster = roster };
	read_inventory(&r, v);
	v->me.id = v->inventory.self;
	v->probes = probes(&r, &v->nprobes);
	field_require(&r, "cluster");
	v->u = field_id(&r, "id");
	*roster = members(&r, "members");
	lua_settop(L, r.anchor);
	lua_pushvalue(L, 2);
	return member(&r);
}
