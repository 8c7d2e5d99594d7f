/* foreign_cluster.c - the rule foreign-cluster: a node takes no place in a neighbour's cluster.
 *
 * A partial list alone is no evidence, because a node may join through one seed node.  Neither is
 * another token alone, because an adopted cluster can have any.  A secondary or a remembered
 * address alone is no evidence that a cluster is this node's; see lua/facts/affiliation.lua.
 * With another token, not even a former member returns to a cluster of which it lists no member.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

/* Returns the ID of the listed instance at which a member responds, or NULL. */
static const char *instance_of(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < v->nprobes; i++)
		for (size_t j = 0; v->probes[i].member == m->id && j < v->inventory.n; j++)
			if (!strcmp(v->probes[i].key, v->inventory.at[j].id))
				return v->probes[i].key;
	return NULL;
}

static const struct member *unlisted_voter(const struct view *v)
{
	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];

		if (!m->learner && seen_answers(v, m) && !instance_of(v, m))
			return m;
	}
	return NULL;
}

/* This node's member entry is still there, or it has asked to remove one: with a partial list,
 * incomplete-list permits that only for its own. */
static bool replaces_itself(const struct view *v)
{
	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];
		bool named = !*m->name || (v->me.name && !strcmp(m->name, v->me.name));

		if (named && (seen_at_mine(v, m) || seen_named_here(v, m)))
			return true;
	}
	for (size_t i = 0; i < v->nasked; i++)
		if (v->asked_remove[i].cluster == v->u)
			return true;
	return seen_among(v->own_clusters, v->nown, v->u);
}

static bool lists_other_member(const struct view *v)
{
	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];

		if (instance_of(v, m))
			return true;
		for (size_t j = 0; !seen_mine(v, m) && j < v->inventory.n; j++) {
			const struct instance *in = &v->inventory.at[j];
			bool me = v->me.id && !strcmp(in->id, v->me.id);

			if (!me && in->state != DEAD && seen_lives_at(v, in, &m->urls))
				return true;
		}
	}
	return false;
}

/* The cluster's record is no evidence here: any coordinator writes its own token, even this one. */
static bool token_permits_return(const struct view *v, struct why *why)
{
	if (!v->token.present || !v->token.former || !strcmp(v->token.present, v->token.former) ||
	    lists_other_member(v))
		return true;
	rule_no(why,
	    "cluster %" PRIx64 " is known only from the state directory, and `etcd.token` has "
	    "changed, so this node neither changes that cluster nor bootstraps",
	    v->u);
	rule_advise(why, "If this node is meant for another cluster, stop the service, and ");
	rule_append(
	    why, "move the state directory %s away", v->state_dir ? v->state_dir : "(`state_dir`)");
	rule_advise(why, "Otherwise set the former `etcd.token`, or make the policy key `discover` "
			 "list a running member");
	return false;
}

static bool refuse_secondary(const struct view *v, struct why *why)
{
	rule_no(why,
	    "cluster %" PRIx64 " was seen only at secondary addresses, such as %s, and may be "
	    "this node's or a neighbour's, so this node neither joins it nor bootstraps",
	    v->unproven.cluster, v->unproven.url);
	if (v->marker.unknown)
		rule_append(why, ". The marker might tell: %s", v->marker.unknown);
	rule_advise(why, "Set the policy key `etcd.address` to the CIDR of the network "
			 "that this node's cluster uses");
	return false;
}

static bool refuse_remembered(const struct view *v, struct why *why)
{
	rule_no(why, "cluster %" PRIx64 " responds at %s, but may not be this node's, because ",
	    v->unproven.cluster, v->unproven.url);
	if (!v->inventory.given) {
		rule_append(why, "there is no instance list: %s", v->inventory.why);
		return false;
	}
	rule_append(why, "discovery finds none of its working members");
	rule_advise(why,
	    "If this node is a copy, or is meant for another cluster, stop the service, "
	    "and move both `member` and the state directory (`state_dir`) away");
	rule_advise(why, "Otherwise make the policy key `discover` list a running member, or pass "
			 "`--override foreign-cluster`");
	return false;
}

static bool refuse_repair(const struct view *v, struct why *why)
{
	rule_no(why,
	    "this node could not rejoin cluster %" PRIx64 " without its data, because discovery "
	    "finds none of the working members, and the node might be a copy or be meant for "
	    "another cluster",
	    v->u);
	rule_advise(why, "First make the policy key `discover` list a running member");
	return false;
}

bool rule_foreign_cluster(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == REPAIR)
		return !v->repair.unlisted || refuse_repair(v, why);
	if (v->unproven.cluster && !(p->action == NEW && seen_resumes(v)))
		return v->unproven.remembered ? refuse_remembered(v, why)
					      : refuse_secondary(v, why);
	if (p->action != CLAIM && p->action != NEW && !token_permits_return(v, why))
		return false;
	if (p->action != ADD || !v->token.own)
		return true;
	bool differs = v->token.recorded && strcmp(v->token.own, v->token.recorded) != 0;
	const struct member *m = differs || v->token.unknown ? unlisted_voter(v) : NULL;

	if (!m || v->token.successor || replaces_itself(v))
		return true;
	if (!differs)
		return rule_cannot(why,
		    "cannot tell yet whether cluster %" PRIx64 " is a neighbour's: %s; retrying",
		    v->u, v->token.unknown);
	rule_no(why,
	    "cluster %" PRIx64 " is a neighbour's: it has another `etcd.token`, and discovery does "
	    "not find its running voter %s (%s)",
	    v->u, seen_name(m), m->urls.n ? m->urls.at[0] : "no peer URL");
	if (!lists_other_member(v)) {
		rule_advise(
		    why, "To join it, set its `etcd.token`, or pass `--override foreign-cluster`");
		return false;
	}
	rule_advise(why, "Remove that cluster's nodes from the policy key `discover`:");
	for (size_t i = 0; i < v->roster->n; i++) {
		const char *id = instance_of(v, &v->roster->at[i]);
		if (id)
			rule_append(why, " %s", id);
	}
	rule_advise(
	    why, "To join it instead, set its `etcd.token`, or pass `--override foreign-cluster`");
	return false;
}
