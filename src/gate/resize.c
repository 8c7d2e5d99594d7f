/* resize.c - the rule resize: limits the membership changes that keep.resize makes unattended.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

bool rule_current_list(const struct view *v, struct why *why)
{
	const char *missing = seen_incomplete(v);

	if (missing)
		return rule_no(why, "the instance list may be incomplete: %s", missing);
	if (!seen_settled(v) || !seen_fresh(v))
		return rule_no(why,
		    "the provider's instance list is out of date, or changed within the last %g "
		    "seconds; retrying discovery",
		    v->inventory.lag);
	return true;
}

static bool reported_leaving(const struct view *v, struct why *why)
{
	if (!rule_current_list(v, why))
		return false;
	for (size_t i = 0; i < v->inventory.n; i++)
		if (v->inventory.at[i].state == LEAVING && !strcmp(v->inventory.at[i].id, v->me.id))
			return true;
	return rule_no(why, "the provider does not report that this instance is being taken out of "
			    "service; to remove its member anyway, run `etcd-bootstrap leave`");
}

static bool enough_remain(
    const struct view *v, const struct plan *p, const struct members *list, struct why *why)
{
	size_t healthy = seen_votes(v, list, p->member);

	if ((double)healthy < v->desired)
		return rule_no(why,
		    "without member %" PRIx64
		    ", the number of healthy voters would be %zu, below the desired size of %.0f; "
		    "start a replacement node first",
		    p->member, healthy, v->desired);
	return true;
}

static bool at_most_one_extra(
    const struct view *v, const struct plan *p, const struct members *list, struct why *why)
{
	if ((double)list->n > v->desired)
		return rule_no(why,
		    "cluster %" PRIx64 " has %zu members for a desired size of %.0f, and only one "
		    "extra member is allowed; wait until a member has left",
		    v->u, list->n, v->desired);
	if ((double)list->n == v->desired && !p->learner)
		return rule_no(why,
		    "cluster %" PRIx64 " already has its desired size of %.0f, so an extra member "
		    "must join as a learner, but the policy's custom `decide` "
		    "function tried to add a voter; fix that function",
		    v->u, v->desired);
	return true;
}

/* A repaired node removes its old member, and is added again only below the desired size.  If
 * discovery fails, the size is known again once that works. */
static bool has_room_after_repair(const struct view *v, struct why *why)
{
	size_t others = 0;

	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];

		others += !m->learner && m->id != v->data.member && !seen_mine(v, m);
	}
	if (!v->has_desired)
		return !v->inventory.given ||
		       rule_no(why, "this node could not rejoin, because the desired cluster size "
				    "is unknown; first set the policy key `size`");
	return (double)others < v->desired ||
	       rule_no(why,
		   "this node could not rejoin, because cluster %" PRIx64 " has %zu other voters "
		   "and the desired size is %.0f; first raise the desired size, for example with "
		   "the policy key `size`",
		   v->u, others, v->desired);
}

/* Like quorum-after, this must hold for every member list, since any of them may be the newest. */
bool rule_resize(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == REPAIR)
		return has_room_after_repair(v, why);
	if (!p->retire && !(p->action == ADD && v->resize && v->has_desired))
		return true;
	if (!v->resize)
		return rule_no(why,
		    "automatic removal of this node's member is disabled; set `keep.resize = "
		    "true` in the policy, or run `etcd-bootstrap leave`");
	if (!v->has_desired)
		return rule_no(why, "the desired cluster size is unknown; set the policy key "
				    "`size` to the number of members");
	if (p->retire && !reported_leaving(v, why))
		return false;
	for (const struct probe *q = v->witnesses; q; q = q->next)
		if (!(p->retire ? enough_remain : at_most_one_extra)(v, p, &q->list, why))
			return false;
	return true;
}
