/* gate.c - core.gate: the safety rules between what a policy asks for and what may be done.
 *
 * Each rule is a pure function of view and plan that says yes, or no and why.  They are asked in
 * the order of the table below; when all that apply say yes, a permit is handed out that can be
 * taken once, for that action only, and holds everything that the act needs.  No fact that C can
 * recompute from raw answers is believed from Lua.
 * SPDX-License-Identifier: MIT
 */
#include "gate/field.h"
#include "gate/rules.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <stdio.h>
#include <string.h>

#define PERMIT "eb.permit"

struct permit { /* what it allows is its user value */
	bool taken, change;
	unsigned long changes; /* how many had been permitted and taken when it was issued */
};

/* Counts the changes of the membership for which this process has taken a permit.  What was seen
 * before the last of them does not permit another. */
static struct {
	unsigned long count;
	double at;
} changes = { 0, -1e9 };

/* Who may ask for an action: a policy, or only the program itself. */
enum { OURS, POLICY };

/* Everything that a plan can ask for; lua/reconcile/apply/actions.lua has a row for each.  What
 * holds for new, holds for the marker that is reserved for it. */
static const struct asked {
	const char *name;
	enum action action;
	int whose;
} actions[] = {
	{ "claim", CLAIM, POLICY },
	{ "reserve", NEW, OURS },
	{ "new", NEW, POLICY },
	{ "restore", NEW, POLICY },
	{ "add", ADD, POLICY },
	{ "remove", REMOVE, POLICY },
	{ "promote", PROMOTE, POLICY },
	{ "update", UPDATE, POLICY },
	{ "aside", ASIDE, POLICY },
	{ "start", START, POLICY },
	{ "standby", STANDBY, POLICY },
	{ "wait", WAIT, POLICY },
	{ "fail", FAIL, POLICY },
	{ "leave", LEAVE, OURS },
	{ "retire", LEAVE, POLICY },
	{ "recover", RECOVER, OURS },
	{ "rejoin", REJOIN, OURS },
	{ "repair", REPAIR, OURS },
};

#define ACTIONS (sizeof actions / sizeof *actions)
#define OF_A_MEMBER (REMOVE | PROMOTE | UPDATE | LEAVE)

static const struct rule {
	const char *name;
	int actions;
	bool override;
	bool (*holds)(const struct view *v, const struct plan *p, struct why *why);
} rules[] = {
	{ "paused", CHANGES | CLAIM | NEW | RECOVER | REJOIN | REPAIR, true, rule_paused },
	{ "version", ADD | REMOVE | PROMOTE | START | REPAIR, true, rule_version },
	{ "one-at-a-time", CHANGES, true, rule_one_at_a_time },
	{ "rivals", CHANGES | CLAIM | NEW | REPAIR, false, rule_rivals },
	{ "foreign-cluster", CHANGES | CLAIM | NEW | REPAIR, true, rule_foreign_cluster },
	{ "incomplete-list", CLAIM | NEW | REMOVE, true, rule_incomplete_list },
	{ "desired-size", CLAIM | NEW, true, rule_desired_size },
	{ "leaving", CLAIM | NEW, true, rule_leaving },
	{ "roll-call", CLAIM | NEW, true, rule_roll_call },
	{ "claim", CLAIM, true, rule_claim },
	{ "recovery", RECOVER | REJOIN, false, rule_recovery },
	{ "repair", REPAIR, false, rule_repair },
	{ "survivors", RECOVER | REPAIR, true, rule_survivors },
	{ "marker", NEW | RECOVER, true, rule_marker },
	{ "amnesia", START, false, rule_amnesia },
	{ "data-dir", NEW | CLAIM | START | ASIDE | UPDATE | LEAVE, false, rule_data_dir },
	{ "superseded", START | RECOVER | REPAIR, true, rule_superseded },
	{ "previous-cluster", CLAIM | NEW, true, rule_previous_cluster },
	{ "restore", CLAIM | NEW | START, false, rule_restore },
	{ "not-proven-dead", REMOVE | PROMOTE | UPDATE | LEAVE, true, rule_not_proven_dead },
	{ "quorum-after", REMOVE | ADD | PROMOTE | LEAVE, true, rule_quorum_after },
	{ "pending", ADD | LEAVE, true, rule_pending },
	{ "resize", ADD | LEAVE | REPAIR, true, rule_resize },
	{ "one-repair", REPAIR, true, rule_one_repair },
	{ "repair-needed", REPAIR, true, rule_repair_needed },
	{ "agreement", REPAIR, false, rule_agreement },
};

#define RULES (sizeof rules / sizeof *rules)

#ifdef GATE_TEST
static bool switched_off[RULES];
#endif

static const struct rule *rule_named(const char *name)
{
	for (size_t i = 0; i < RULES; i++)
		if (!strcmp(rules[i].name, name))
			return &rules[i];
	return NULL;
}

/* With found = "refused" an override of roll-call replaces the marker, but not the refused
 * connections.  An override of marker allows a founding without a marker, but never replaces an
 * existing one. */
static bool skipped(
    const struct view *v, const struct plan *p, const struct rule *r, const bool *waived)
{
#ifdef GATE_TEST
	if (switched_off[r - rules])
		return true;
#endif
	return waived[r - rules] && !(r->holds == rule_roll_call && v->found_refused) &&
	       !(r->holds == rule_marker && p->reserve);
}

static void read_overrides(lua_State *L, int index, bool *waived)
{
	if (lua_isnoneornil(L, index))
		return;
	luaL_checktype(L, index, LUA_TTABLE);
	for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
		const struct rule *r =
		    lua_type(L, -2) == LUA_TSTRING ? rule_named(lua_tostring(L, -2)) : NULL;
		bool wanted = lua_toboolean(L, -1);

		if (!r)
			luaL_error(L,
			    "cannot override the safety rule '%s': no such rule; `etcd-bootstrap "
			    "help run` lists the rules under --override",
			    luaL_tolstring(L, -2, NULL));
		else if (wanted && !r->override)
			luaL_error(L,
			    "safety rule %s cannot be overridden; remove it from the overrides",
			    r->name);
		else
			waived[r - rules] = wanted;
	}
}

static struct plan read_plan(lua_State *L, int index)
{
	struct plan p = { 0 };
	const struct asked *asked = NULL;

	luaL_checktype(L, index, LUA_TTABLE);
	lua_getfield(L, index, "action");
	const char *name = lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : "";
	for (size_t i = 0; i < ACTIONS; i++)
		if (!strcmp(actions[i].name, name))
			asked = &actions[i];
	if (!asked) {
		luaL_error(
		    L, "internal error: gate.check got an invalid plan: no such action '%s'", name);
		return p;
	}
	p.action = asked->action;
	p.reserve = !strcmp(name, "reserve");
	p.retire = !strcmp(name, "retire");
	p.restore = !strcmp(name, "restore");
	lua_getfield(L, index, "learner");
	p.learner = lua_toboolean(L, -1);
	lua_getfield(L, index, "ordered");
	p.ordered = lua_toboolean(L, -1);
	lua_getfield(L, index, "member");
	if (lua_type(L, -1) == LUA_TSTRING
		? !field_parse_id(lua_tostring(L, -1), &p.member) || !p.member
		: !lua_isnil(L, -1) || p.action & OF_A_MEMBER)
		luaL_error(L,
		    "internal error: gate.check got an invalid plan: the action '%s' needs the "
		    "decimal id of a member",
		    name);
	lua_pop(L, 4);
	return p;
}

/* The permit ------------------------------------------------------------------------------------*/

static void push_id(lua_State *L, uint64_t id)
{
	char s[24];

	snprintf(s, sizeof s, "%" PRIu64, id);
	lua_pushstring(L, id ? s : NULL);
}

/* Push a deep copy of the value at index: what was allowed must not change afterwards. */
static void push_copy(lua_State *L, int index)
{
	index = lua_absindex(L, index);
	if (!lua_istable(L, index)) {
		lua_pushvalue(L, index);
		return;
	}
	luaL_checkstack(L, 6, "permit");
	lua_newtable(L);
	for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
		lua_pushvalue(L, -2);
		push_copy(L, -2);
		lua_rawset(L, -5);
	}
}

/* allowed[key] = facts[outer][inner?][field], where allowed is on top. */
static void copy_field(
    lua_State *L, const char *key, const char *outer, const char *inner, const char *field)
{
	lua_getfield(L, 1, outer);
	if (inner) {
		lua_getfield(L, -1, inner);
		lua_remove(L, -2);
	}
	lua_getfield(L, -1, field);
	push_copy(L, -1);
	lua_setfield(L, -4, key);
	lua_pop(L, 2);
}

static void allow_founding(lua_State *L, const struct view *v, const struct plan *p)
{
	bool claimed = p->action == NEW && v->data.claim.given && (!p->reserve || seen_resumes(v));
	const char *outer = claimed ? "data_dir" : "founding", *inner = claimed ? "claim" : NULL;

	copy_field(L, "members", outer, inner, "list");
	copy_field(L, "token", outer, inner, "token");
	copy_field(L, "cluster_id", outer, inner, "cluster_id");
	copy_field(L, "member_id", outer, inner, "member_id");
	if (claimed || v->restore.backup.name)
		copy_field(L, "backup", claimed ? outer : "restore", inner, "backup");
}

static void push_allowed(lua_State *L, const struct view *v, const struct plan *p)
{
	uint64_t cluster = v->u, member = p->member;

	lua_createtable(L, 0, 7);
	lua_getfield(L, 2, "action");
	lua_setfield(L, -2, "action");
	put_boolean(L, "learner", p->action == ADD && p->learner);
	if (p->action & (ADD | UPDATE))
		copy_field(L, "peer_urls", "me", NULL, "peer_urls");
	if (p->action & (CLAIM | NEW)) {
		allow_founding(L, v, p);
		return;
	}
	if (p->action & (START | ASIDE) && v->data.state == DATA_MEMBER) {
		cluster = v->data.cluster;
		member = v->data.member;
	} else if (p->action == START) {
		const struct member *m = rule_slot(v, &cluster);
		member = m ? m->id : 0;
		bool unproven = v->data.state == DATA_HIDDEN && v->unproven.cluster;
		if (unproven || (m && rule_withholds_peers(v, m)))
			put_boolean(L, "without_peers", true);
		cluster = m || v->data.state != DATA_HIDDEN ? cluster : 0;
	} else if (p->action == REJOIN) {
		cluster = p->ordered ? v->order.successor : seen_relative(v);
	} else if (p->action == RECOVER) {
		struct recovered recovered = seen_next_recovery(v);
		cluster = recovered.cluster;
		put_string(L, "token", recovered.token);
	}
	push_id(L, cluster);
	lua_setfield(L, -2, "cluster_id");
	push_id(L, member);
	lua_setfield(L, -2, "member_id");
}

/* Permit:take(action) -> Allowed */
static int permit_take(lua_State *L)
{
	struct permit *permit = luaL_checkudata(L, 1, PERMIT);
	const char *action = luaL_checkstring(L, 2);

	lua_getiuservalue(L, 1, 1);
	lua_getfield(L, -1, "action");
	if (strcmp(lua_tostring(L, -1), action) != 0)
		return luaL_error(L,
		    "internal error: Permit:take: the safety rules approved the action '%s', not "
		    "'%s'",
		    lua_tostring(L, -1), action);
	if (permit->taken)
		return luaL_error(L,
		    "internal error: Permit:take: the approval of the action '%s' was already used",
		    action);
	if (permit->change && permit->changes != changes.count)
		return luaL_error(L,
		    "internal error: Permit:take: the membership has changed since the safety "
		    "rules approved the action '%s'",
		    action);
	permit->taken = true;
	if (permit->change) {
		changes.count++;
		changes.at = loop_now();
	}
	lua_pop(L, 1);
	return 1;
}

/* gate.check(facts, plan, overrides) -> permit | nil, message, rule, standalone */
static int gate_check(lua_State *L)
{
	struct why why = { 0 };
	bool waived[RULES] = { false };

	lua_settop(L, 3);
	struct plan p = read_plan(L, 2);
	read_overrides(L, 3, waived);
	struct view v = view_read(L);
	v.changed_at = changes.at;
	v.roll_call_waived = waived[rule_named("roll-call") - rules];
	for (size_t i = 0; i < RULES; i++) {
		const struct rule *r = &rules[i];
		if (!(r->actions & (int)p.action) || skipped(&v, &p, r, waived) ||
		    r->holds(&v, &p, &why))
			continue;
		lua_pushnil(L);
		lua_pushstring(L, why.text);
		lua_pushstring(L, r->name);
		if (!why.standalone)
			return 3;
		lua_pushboolean(L, true);
		return 4;
	}
	struct permit *permit = new_object(L, PERMIT, sizeof *permit);
	*permit = (struct permit){ .change = p.action & CHANGES, .changes = changes.count };
	push_allowed(L, &v, &p);
	lua_setiuservalue(L, -2, 1);
	return 1;
}

static void push_steps(lua_State *L, const struct why *why)
{
	lua_createtable(L, (int)why->nsteps, 0);
	for (size_t i = 0; i < why->nsteps; i++) {
		size_t end =
		    i + 1 < why->nsteps ? why->steps[i + 1] - strlen(". ") : strlen(why->text);

		lua_pushlstring(L, why->text + why->steps[i], end - why->steps[i]);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

/* gate.previous_cluster(facts) -> {evidence, advice, steps} | nil */
static int gate_previous_cluster(lua_State *L)
{
	const struct view v = view_read(L);
	struct why evidence, advice = { 0 };

	if (!rule_evidence(&v, &evidence)) {
		lua_pushnil(L);
		return 1;
	}
	rule_remedy(&v, &advice);
	lua_createtable(L, 0, 3);
	put_string(L, "evidence", evidence.text);
	put_string(L, "advice", advice.text);
	push_steps(L, &advice);
	lua_setfield(L, -2, "steps");
	return 1;
}

/* gate.restore_blocked(facts) -> message | nil */
static int gate_restore_blocked(lua_State *L)
{
	const struct view v = view_read(L);
	struct why why = { 0 };

	lua_pushstring(L, rule_restorable(&v, &why) ? NULL : why.text);
	return 1;
}

/* gate.foreign_cluster(facts) -> message, its fault, its advice, the steps of that | nil */
static int gate_foreign_cluster(lua_State *L)
{
	const struct view v = view_read(L);
	struct why why = { 0 };

	lua_pushstring(
	    L, rule_foreign_cluster(&v, &(struct plan){ .action = ADD }, &why) ? NULL : why.text);
	if (!why.nsteps)
		return 1;
	lua_pushlstring(L, why.text, why.steps[0] - strlen(". "));
	lua_pushstring(L, why.text + why.steps[0]);
	push_steps(L, &why);
	return 4;
}

/* gate.successor(facts) -> cluster ID | nil, whether it has had quorum, whether the local etcd may
 * still be electing a leader */
static int gate_successor(lua_State *L)
{
	const struct view v = view_read(L);

	uint64_t superseder = seen_superseder(&v);
	push_id(L, superseder ? superseder : seen_recovered(&v));
	lua_pushboolean(L, superseder && !seen_electing(&v));
	lua_pushboolean(L, seen_electing(&v));
	return 3;
}

/* gate.forks(facts) -> the successors that are forks, a related cluster that has quorum | nil */
static int gate_forks(lua_State *L)
{
	const struct view v = view_read(L);

	lua_newtable(L);
	for (size_t i = 0; i <= v.nprobes; i++) {
		uint64_t successor = seen_fork_at(&v, i);

		if (!successor)
			continue;
		push_id(L, successor);
		list_append(L, -2);
	}
	push_id(L, seen_relative(&v));
	return 2;
}

/* gate.related(facts, cluster ID, cluster ID) -> boolean */
static int gate_related(lua_State *L)
{
	uint64_t one, other;

	luaL_argcheck(L, field_parse_id(luaL_checkstring(L, 2), &one), 2, "not an ID");
	luaL_argcheck(L, field_parse_id(luaL_checkstring(L, 3), &other), 3, "not an ID");
	const struct view v = view_read(L);
	lua_pushboolean(L, seen_replaces(&v, one, other) || seen_shares_origin(&v, one, other));
	return 1;
}

/* gate.liveness(facts, member) -> {gone, exhaustive, renamed} */
static int gate_liveness(lua_State *L)
{
	struct view v;
	struct members roster;

	lua_settop(L, 2);
	const struct member m = view_read_query(L, &v, &roster);
	const char *asked_as = seen_asked_as(&v, &(struct founder){ m.name, m.urls });
	lua_createtable(L, 0, 3);
	put_boolean(L, "gone", !seen_member_alive(&v, &m));
	put_boolean(L, "exhaustive", seen_exhaustive(&v, m.name));
	put_string(L, "renamed", asked_as != m.name ? asked_as : NULL);
	return 1;
}

/* gate.unmatched(facts, member) -> Instance[] */
static int gate_unmatched(lua_State *L)
{
	struct view v;
	struct members roster;
	size_t position = 0;

	lua_settop(L, 2);
	const struct member m = view_read_query(L, &v, &roster);
	const struct who who = { v.u, m.id, m.name, &m.urls, m.started, NULL };
	lua_getfield(L, 1, "inventory");
	lua_getfield(L, -1, "instances");
	lua_newtable(L);
	for (const struct instance *in; (in = seen_unmatched(&v, &who, position));) {
		position = (size_t)(in - v.inventory.at) + 1;
		lua_geti(L, -2, (lua_Integer)position);
		list_append(L, -2);
	}
	return 1;
}

/* gate.rules() -> {name, override, actions}[] */
static int gate_rules(lua_State *L)
{
	lua_createtable(L, (int)RULES, 0);
	for (size_t i = 0; i < RULES; i++) {
		lua_createtable(L, 0, 3);
		put_string(L, "name", rules[i].name);
		put_boolean(L, "override", rules[i].override);
		lua_createtable(L, 0, (int)ACTIONS);
		for (size_t n = 0; n < ACTIONS; n++)
			put_boolean(L, actions[n].name, rules[i].actions & (int)actions[n].action);
		lua_setfield(L, -2, "actions");
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

/* gate.actions() -> {name, member, changes, policy}[] */
static int gate_actions(lua_State *L)
{
	lua_createtable(L, (int)ACTIONS, 0);
	for (size_t i = 0; i < ACTIONS; i++) {
		lua_createtable(L, 0, 4);
		put_string(L, "name", actions[i].name);
		put_boolean(L, "member", actions[i].action & OF_A_MEMBER);
		put_boolean(L, "changes", actions[i].action & CHANGES);
		put_boolean(L, "policy", actions[i].whose == POLICY);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	return 1;
}

/* gate.seconds() -> {fresh, refusing, unstarted, promised} */
static int gate_seconds(lua_State *L)
{
	lua_createtable(L, 0, 4);
	put_integer(L, "fresh", FRESH);
	put_integer(L, "refusing", REFUSING);
	put_integer(L, "unstarted", UNSTARTED);
	put_integer(L, "promised", PROMISED);
	return 1;
}

#ifdef GATE_TEST
/* gate.off(rule...)   for the oracle alone: the rules named are off, all others on */
static int gate_off(lua_State *L)
{
	memset(switched_off, 0, sizeof switched_off);
	for (int i = 1; i <= lua_gettop(L) && !lua_isnil(L, i); i++) {
		const struct rule *r = rule_named(luaL_checkstring(L, i));
		luaL_argcheck(L, r, i, "no such rule");
		switched_off[r - rules] = true;
	}
	return 0;
}
#endif

int luaopen_core_gate(lua_State *L)
{
	static const luaL_Reg methods[] = { { "take", permit_take }, { NULL, NULL } };
	static const luaL_Reg functions[] = { { "actions", gate_actions }, { "check", gate_check },
		{ "previous_cluster", gate_previous_cluster },
		{ "restore_blocked", gate_restore_blocked }, { "rules", gate_rules },
		{ "seconds", gate_seconds }, { "successor", gate_successor },
		{ "forks", gate_forks }, { "related", gate_related }, { "liveness", gate_liveness },
		{ "unmatched", gate_unmatched }, { "foreign_cluster", gate_foreign_cluster },
#ifdef GATE_TEST
		{ "off", gate_off },
#endif
		{ NULL, NULL } };

	new_type(L, PERMIT, NULL, methods);
	luaL_newlib(L, functions);
	return 1;
}
