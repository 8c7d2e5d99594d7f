/* membership.c - the rules about the cluster's members: not-proven-dead, quorum-after, pending.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

/* A member may be this machine's own only if its name is not that of another machine that is
 * alive. */
static bool name_free(const struct view *v, const struct member *m)
{
	if (!*m->name || (v->me.name && !strcmp(m->name, v->me.name)))
		return true;
	static const struct texts nowhere;
	return !seen_alive(v, m->name, &nowhere) && !seen_stranger_to(v, m);
}

/* Whether a member that has this machine's name, or the id in its claim, is at the address of
 * another listed machine. */
static bool others_address(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < v->inventory.n; i++) {
		const struct instance *in = &v->inventory.at[i];
		if (in->state != DEAD && in->url && m->urls.n &&
		    strcmp(in->id, v->me.id ? v->me.id : "") != 0 &&
		    seen_same_place(v, in->url, m->urls.at[0]))
			return true;
	}
	return false;
}

/* Whether the member is this machine's learner and its address has changed: it is removed, and
 * added again at the new one. */
static bool moved_learner(const struct view *v, const struct member *m)
{
	return v->data.cluster == v->u && v->data.member == m->id && m->learner && !v->me.running &&
	       !v->data.locked && !seen_at_mine(v, m) && !seen_here(v, m) && !v->me.uncovered &&
	       !seen_answers(v, m);
}

/* Hidden data is not that of a member which has never started, or has another instance's name. */
static bool lacks_data(const struct view *v, const struct member *m)
{
	if (v->data.state != DATA_HIDDEN)
		return v->data.state == DATA_EMPTY;
	return !m->started ||
	       (seen_other_owner(v, m->name) && v->me.name && strcmp(m->name, v->me.name) != 0);
}

static bool own_slot(const struct view *v, const struct member *m)
{
	if (v->data.state == DATA_MEMBER)
		return moved_learner(v, m);
	if (!lacks_data(v, m) || v->me.running || v->data.locked)
		return false;
	if (!(seen_mine(v, m) || seen_named_here(v, m)) || !seen_strong(v) || !name_free(v, m))
		return false;
	return seen_at_mine(v, m) ? !seen_answers(v, m)
				  : seen_silent(v, m) && !others_address(v, m);
}

static bool idle_learner(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < v->npending; i++)
		if (v->pending[i].member == m->id)
			return m->learner && !m->started && seen_silent(v, m) &&
			       v->now - v->pending[i].at >= UNSTARTED;
	return false;
}

/* Another member that advertises one of its peer URLs. */
static const struct member *twin(const struct members *list, const struct member *m)
{
	for (size_t i = 0; i < list->n; i++)
		for (size_t j = 0; list->at[i].id != m->id && j < m->urls.n; j++)
			if (seen_holds(&list->at[i].urls, m->urls.at[j]))
				return &list->at[i];
	return NULL;
}

/* Where two members advertise one peer URL, a person has to say which of them still exists. */
static bool unshared(const struct view *v, const struct member *m, struct why *why)
{
	const struct member *other = twin(v->roster, m);

	return !other || rule_no(why,
			     "members %" PRIx64 " (%s) and %" PRIx64
			     " (%s) have the same peer URL; remove the one that no longer exists "
			     "with `etcd-bootstrap evict --member ID --override not-proven-dead`",
			     m->id, seen_name(m), other->id, seen_name(other));
}

bool rule_not_proven_dead(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *m = seen_member(v->roster, p->member);

	if (p->action != REMOVE)
		return !m || unshared(v, m, why);
	if (!m)
		return rule_no(why,
		    "no cluster with quorum lists member %" PRIx64
		    ", so it may already be removed; retrying",
		    p->member);
	if (!unshared(v, m, why))
		return false;
	if (seen_listings(v, m->id) < v->nwitnesses)
		return rule_no(why,
		    "the members disagree on whether member %" PRIx64
		    " (%s) exists, because a membership change is still being applied; retrying",
		    m->id, seen_name(m));
	if (own_slot(v, m) || idle_learner(v, m))
		return true;
	/* Such an instance is not dead: it may run for a while, and the next scale-up brings it
	 * back with its data.  That is harmless, since a removed member joins as a new one. */
	if (seen_scaled_away(v, m))
		return rule_current_list(v, why);
	const char *alive = seen_member_alive(v, m);
	if (alive && !v->inventory.given)
		return rule_no(why,
		    "member %" PRIx64 " (%s) may still be running, and discovery cannot confirm "
		    "that its instance is gone: %s",
		    m->id, seen_name(m), alive);
	if (alive)
		return rule_no(why,
		    "member %" PRIx64 " (%s) may still be running: %s; if the member is "
		    "permanently lost, terminate its instance or mark it as dead in a static list",
		    m->id, seen_name(m), alive);
	if (!seen_silent(v, m) && !seen_answers(v, m))
		return rule_no(why,
		    "member %" PRIx64
		    " (%s) has not been probed yet and may still be running; retrying",
		    m->id, seen_name(m));
	if (!seen_silent(v, m))
		return rule_no(why,
		    "member %" PRIx64 " (%s) still responds, although discovery reports its "
		    "instance as gone. If that instance is shutting down, wait. "
		    "Otherwise make the policy key `discover` select it",
		    m->id, seen_name(m));
	const struct instance *in = seen_stranger_to(v, m);
	if (!in && v->inventory.lag > 0 && seen_younger(v, m))
		return rule_no(why,
		    "member %" PRIx64
		    " (%s) may still be running: its instance is not listed, but the provider can "
		    "take %g seconds to list a new instance; retrying discovery",
		    m->id, seen_name(m), v->inventory.lag);
	if (!in)
		return true;
	rule_no(why,
	    "member %" PRIx64
	    " (%s) may be running under another name on instance %s; start etcd-bootstrap "
	    "on that instance, or exclude it from discovery if it is not an etcd node",
	    m->id, seen_name(m), in->id);
	if (v->data.state == DATA_HIDDEN) /* a waiting node then cannot show that it is empty */
		rule_append(why,
		    ". If etcd-bootstrap is already waiting there, run `etcd-bootstrap evict "
		    "--member %" PRIx64 " --override not-proven-dead` on a healthy voter",
		    m->id);
	return false;
}

/* The rule must hold for the list of every member that has quorum: a list that is out of date
 * could have fewer voters, and so a smaller majority. */
bool rule_quorum_after(const struct view *v, const struct plan *p, struct why *why)
{
	if (!v->u || !v->roster->n)
		return rule_no(why,
		    "no cluster with quorum responds, and a membership change needs quorum; "
		    "run `etcd-bootstrap status` to see which members are down");
	for (const struct probe *q = v->witnesses; q; q = q->next) {
		const struct members *list = &q->list;
		const struct member *m = seen_member(list, p->member);
		if (p->action == PROMOTE && (!m || !m->learner))
			return rule_no(why,
			    "etcd on %s does not list member %" PRIx64
			    " as a learner, so it may already be promoted or removed; retrying",
			    q->key, p->member);
		size_t after = seen_voters(list), up = seen_votes(v, list, p->member);
		after -= p->action & (REMOVE | LEAVE) && m && !m->learner;
		after += p->action == PROMOTE || (p->action == ADD && !p->learner);
		up += p->action == PROMOTE && seen_as(v, m, LEARNER);
		if (up < seen_majority(after))
			return rule_no(why,
			    "cluster %" PRIx64
			    " would have only %zu healthy voter%s out of %zu, and quorum needs "
			    "%zu; start or repair any voters that are down first%s",
			    v->u, up, up == 1 ? "" : "s", after, seen_majority(after),
			    p->action == ADD && !p->learner ? ", or add this node as a learner"
							    : "");
	}
	return true;
}

bool rule_pending(const struct view *v, const struct plan *p, struct why *why)
{
	for (const struct probe *q = v->witnesses; q; q = q->next) {
		for (size_t j = 0; j < q->list.n; j++) {
			const struct member *m = &q->list.at[j];
			if (m->id != p->member && m->learner)
				return rule_no(why,
				    "member %" PRIx64
				    " (%s) is still a learner, and members join or leave one at a "
				    "time; wait until it is promoted to a voter",
				    m->id, seen_name(m));
			if (m->id != p->member && !m->started)
				return rule_no(why,
				    "member %" PRIx64
				    " (%s) was added and has not started yet, and members join or "
				    "leave one at a time; start that member, or terminate its "
				    "instance and run `etcd-bootstrap evict`",
				    m->id, seen_name(m));
		}
	}
	return true;
}
