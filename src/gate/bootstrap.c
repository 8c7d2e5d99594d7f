/* bootstrap.c - the rules of founding: incomplete-list (which removals need as well), desired-size,
 * leaving, roll-call, claim, marker.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

static bool expected(const struct instance *in)
{
	return in->state == BOOTING || in->state == LIVE;
}

static bool in_founding(const struct view *v, const struct instance *in)
{
	for (size_t i = 0; i < v->founding.list.n; i++) {
		const struct founder *f = &v->founding.list.at[i];
		if (!strcmp(f->name, in->name))
			return f->urls.n == 1 && !strcmp(f->urls.at[0], in->url);
	}
	return false;
}

static bool lists_agree(const struct view *v, struct why *why)
{
	const struct inventory *in = &v->inventory;
	size_t n = 0;

	if (!v->founding.given || !v->founding.cluster)
		return rule_cannot(why,
		    "cannot derive the initial cluster (ETCD_INITIAL_CLUSTER), "
		    "because the provider's instance list is incomplete or lacks "
		    "this node; retrying discovery");
	for (size_t i = 0; i < in->n; i++) {
		if (!expected(&in->at[i]))
			continue;
		n++;
		if (!in_founding(v, &in->at[i]))
			return rule_no(why,
			    "instance %s (%s at %s) is missing from the planned "
			    "ETCD_INITIAL_CLUSTER; retrying discovery",
			    in->at[i].id, in->at[i].name, in->at[i].url);
		for (size_t j = 0; j < i; j++) {
			if (expected(&in->at[j]) && !strcmp(in->at[i].name, in->at[j].name))
				return rule_no(why,
				    "instances %s and %s have the same member name, \"%s\"; make "
				    "the policy key `etcd.name` give each instance a unique name",
				    in->at[i].id, in->at[j].id, in->at[i].name);
			if (expected(&in->at[j]) && !strcmp(in->at[i].url, in->at[j].url))
				return rule_no(why,
				    "instances %s and %s have the same peer URL, %s; make the "
				    "policy key `etcd.address` select a unique address for each "
				    "instance",
				    in->at[i].id, in->at[j].id, in->at[i].url);
		}
		if (v->me.id && !strcmp(in->at[i].id, v->me.id) &&
		    (!v->me.name || strcmp(in->at[i].name, v->me.name) != 0 ||
			!seen_holds(&v->me.urls, in->at[i].url)))
			return rule_no(why,
			    "the provider lists this node as %s at %s, but it is configured as %s "
			    "at %s; retrying discovery",
			    in->at[i].name, in->at[i].url, v->me.name ? v->me.name : "(unknown)",
			    v->me.urls.n ? v->me.urls.at[0] : "(unknown)");
	}
	if (n != v->founding.list.n)
		return rule_no(why,
		    "ETCD_INITIAL_CLUSTER would have %zu member%s, but the provider lists %zu "
		    "running or booting instance%s; retrying discovery",
		    v->founding.list.n, v->founding.list.n == 1 ? "" : "s", n, n == 1 ? "" : "s");
	return true;
}

static bool knows_members(const struct view *v, struct why *why)
{
	size_t known = seen_known_voters(v), voters = seen_voters(v->roster);

	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];
		if (!seen_known(v, m) && seen_answers(v, m))
			return rule_no(why,
			    "discovery does not find the running member %" PRIx64
			    " (%s), so other instances may be missing too; make the policy key "
			    "`discover` select every member's instance",
			    m->id, seen_name(m));
	}
	if (voters && known < seen_majority(voters))
		return rule_no(why,
		    "discovery finds only %zu of the cluster's %zu voters, so it cannot show which "
		    "instances are gone; make the policy key `discover` select every member's "
		    "instance",
		    known, voters);
	return true;
}

bool rule_incomplete_list(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *m = seen_member(v->roster, p->member);
	const char *missing = seen_incomplete(v);

	if (p->action == NEW && seen_resumes(v))
		return true;
	if (p->action == REMOVE && m && seen_mine(v, m) &&
	    (!*m->name || (v->me.name && !strcmp(m->name, v->me.name))))
		return true;
	if (missing)
		return rule_no(why, "the instance list may be incomplete: %s", missing);
	if (p->action == REMOVE)
		return knows_members(v, why);
	if (!seen_settled(v))
		return rule_no(why,
		    "the provider's instance list must stay unchanged for %g seconds before a "
		    "bootstrap; retrying discovery",
		    v->inventory.lag);
	if (!seen_fresh(v))
		return rule_no(why,
		    "the provider's instance list is %.0f seconds old, and a bootstrap needs one "
		    "that is at most %d seconds old; retrying discovery",
		    v->clock - v->inventory.read, FRESH);
	return lists_agree(v, why);
}

bool rule_desired_size(const struct view *v, const struct plan *p, struct why *why)
{
	size_t n = 0;

	if (p->action == NEW && seen_resumes(v))
		return true;
	for (size_t i = 0; i < v->inventory.n; i++)
		n += expected(&v->inventory.at[i]);
	if (!v->has_desired)
		return rule_no(why, "the desired cluster size is unknown; set the policy key "
				    "`size` to the number of members");
	if ((double)n != v->desired)
		return rule_no(why,
		    "the provider lists %zu running or booting instance%s, but the desired cluster "
		    "size is %.0f; waiting until the numbers match (see the policy key `size`)",
		    n, n == 1 ? "" : "s", v->desired);
	return true;
}

bool rule_leaving(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == NEW && seen_resumes(v))
		return true;
	for (size_t i = 0; i < v->inventory.n; i++) {
		const struct instance *in = &v->inventory.at[i];
		if (in->state == LEAVING)
			return rule_no(why,
			    "the provider reports that instance %s is being taken out of service, "
			    "but it may still hold cluster data; wait until it is terminated",
			    in->id);
		if (in->state == ODD)
			return rule_no(why,
			    "the provider reports instance %s in an unknown state, and it may "
			    "still hold cluster data; start that instance, or terminate it if its "
			    "data is not needed",
			    in->id);
	}
	return true;
}

static bool refused_long(const struct view *v, const struct founder *f)
{
	bool refused = false;

	if (!v->refused || v->clock - v->refused_since < REFUSING)
		return false;
	for (size_t i = 0; i < v->nprobes; i++) {
		if (!f->urls.n || !seen_same_place(v, v->probes[i].url, f->urls.at[0]))
			continue;
		if (v->probes[i].verdict != REFUSED && !seen_begun(v, &v->probes[i]))
			return false;
		refused = true;
	}
	return refused;
}

static bool all_refused(const struct view *v, struct why *why)
{
	const struct founders *list = &v->founding.list;

	if (!seen_settled(v))
		return rule_no(why,
		    "the provider's instance list changed recently; waiting until it has been "
		    "unchanged for %g seconds",
		    v->inventory.lag);
	for (size_t i = 0; i < list->n; i++)
		if (!seen_myself(v, &list->at[i]) && !refused_long(v, &list->at[i]))
			return rule_no(why,
			    "node %s may be running etcd; waiting until its ports have refused "
			    "connections for %d seconds; if this persists, check that the node is "
			    "up and not firewalled",
			    list->at[i].name, REFUSING);
	return true;
}

static bool by_refusals(const struct view *v, const struct plan *p, struct why *why)
{
	bool marked =
	    v->marker.given && v->founding.given && v->marker.cluster == v->founding.cluster;

	if (!all_refused(v, why))
		return false;
	if (marked || p->reserve || v->roll_call_waived)
		return true;
	return rule_no(why,
	    "the other nodes refuse connections, so they could be stopped members with data. "
	    "If you are sure that no node ever held data, pass `--override roll-call`, or set "
	    "the policy key `marker` to record the first bootstrap");
}

static bool may_claim(const struct view *v, const struct founder *f)
{
	const struct heard *h = seen_heard(v, f->name);
	const struct answer *a = h ? h->empty : NULL;

	return a && v->roll_call.cluster == v->founding.cluster && a->empty &&
	       !strcmp(a->name, f->name) && a->cluster == v->founding.cluster && v->me.name &&
	       !seen_holds(&a->counts, v->me.name);
}

static bool may_found(const struct view *v, const struct founder *f)
{
	const struct heard *h = seen_heard(v, f->name);
	const struct answer *a = h ? h->last : NULL;

	return a && v->roll_call.cluster == v->founding.cluster && a->empty &&
	       !strcmp(a->name, f->name) && a->cluster == v->founding.cluster &&
	       a->claim == a->cluster && a->ready;
}

bool rule_roll_call(const struct view *v, const struct plan *p, struct why *why)
{
	const struct founders *list = &v->founding.list;
	const struct claim *c = &v->data.claim;

	if (p->action == NEW && seen_resumes(v))
		return true;
	if (v->roll_call_waived && !v->found_refused)
		return true;
	if (v->nquorum)
		return rule_no(why,
		    "cluster %" PRIx64
		    " already has quorum, but the policy's custom `decide` function asked for a "
		    "new cluster instead of joining; fix that function",
		    v->ids[0]);
	if (!v->founding.given)
		return rule_no(why,
		    "the initial members are unknown, because the provider's instance list is "
		    "incomplete or lacks this node; run `etcd-bootstrap status` to see the list");
	if (v->found_refused)
		return by_refusals(v, p, why);
	for (size_t i = 0; i < list->n; i++) {
		const struct founder *f = &list->at[i];
		if (seen_myself(v, f))
			continue;
		if (p->action == CLAIM && !may_claim(v, f))
			return rule_no(why,
			    "node %s has not confirmed that it has no data and agrees on the "
			    "initial members; start etcd-bootstrap on that node, with the same "
			    "policy",
			    f->name);
		if (p->action == NEW && !may_found(v, f))
			return rule_no(why,
			    "node %s has not reported that it is ready to bootstrap; run "
			    "etcd-bootstrap diagnose on that node to see why",
			    f->name);
	}
	if (p->action == NEW &&
	    (!c->given || c->cluster != v->founding.cluster || v->roll_call.withdrawn))
		return rule_no(why,
		    "the policy's custom `decide` function tried to start a new cluster "
		    "before the nodes had agreed on its members; fix that function");
	return true;
}

/* Whether a machine of that founding is dead. */
static bool gone(
    const struct view *v, const struct founder *f, uint64_t founding, const struct founders *list)
{
	const struct who who = { founding, 0, f->name, &f->urls, false, list };

	return !seen_alive(v, f->name, &f->urls) && !seen_stranger(v, &who);
}

static bool released(const struct view *v, const struct founder *f)
{
	const char *name = seen_asked_as(v, f);
	const struct heard *h = seen_heard(v, name);
	const struct answer *a = h ? h->proof : NULL;

	if (gone(v, f, v->data.claim.cluster, &v->data.claim.list))
		return true;
	return a && v->roll_call.withdrawn && h->proof_sent > v->roll_call.withdrawn_at &&
	       a->empty && !strcmp(a->name, name) && v->me.name &&
	       !seen_holds(&a->counts, v->me.name);
}

bool rule_claim(const struct view *v, const struct plan *p, struct why *why)
{
	const struct claim *c = &v->data.claim;

	(void)p;
	if (!c->given || (c->founding && v->founding.given && c->cluster == v->founding.cluster))
		return true;
	/* A join claim holds no data.  The rule restore checks that its cluster is gone. */
	if (!c->founding && v->restore.backup.name)
		return true;
	if (!c->founding)
		return rule_no(why,
		    "this node is already member %" PRIx64 " of cluster %" PRIx64
		    ". Start the other members. If all of them are permanently lost, delete the "
		    "file claim.json from the WAL directory (default %s/member/wal)",
		    c->member, c->cluster, v->data.path);
	if (v->found_refused)
		return all_refused(v, why);
	for (size_t i = 0; i < c->list.n; i++)
		if (!seen_myself(v, &c->list.at[i]) && !released(v, &c->list.at[i]))
			return rule_no(why,
			    "node %s has not cancelled an earlier attempt to bootstrap cluster "
			    "%" PRIx64
			    "; start etcd-bootstrap on that node, or terminate its instance",
			    c->list.at[i].name, c->cluster);
	return c->list.n
		   ? true
		   : rule_no(why,
			 "internal error: rule_claim: the pending bootstrap of cluster %" PRIx64
			 " has no members; please report this bug",
			 c->cluster);
}

static bool listed(const struct view *v, const struct founder *f)
{
	for (size_t i = 0; f->urls.n && i < v->founding.list.n; i++) {
		const struct founder *of = &v->founding.list.at[i];
		if (!strcmp(of->name, f->name))
			return of->urls.n && seen_same_place(v, of->urls.at[0], f->urls.at[0]);
	}
	return false;
}

/* Whether nobody is left of the founding that the marker is reserved for. */
static bool abandoned(const struct view *v, struct why *why)
{
	const struct founders *list = &v->marker.list;

	for (size_t i = 0; i < list->n; i++) {
		const struct founder *f = &list->at[i];
		const struct founder now = { seen_asked_as(v, f), f->urls };
		if (!gone(v, f, v->marker.cluster, list) &&
		    !(listed(v, &now) && (seen_myself(v, &now) || may_found(v, &now))))
			return rule_no(why,
			    "node %s has an unfinished bootstrap of cluster %" PRIx64
			    ". Start etcd-bootstrap on that node. If that cluster is permanently "
			    "lost, delete the bootstrap marker (policy key `marker`)",
			    f->name, v->marker.cluster);
	}
	return list->n ? true
		       : rule_no(why,
			     "the bootstrap marker is invalid: it lists no members; if no cluster "
			     "exists, delete the file or object named by the policy key `marker`");
}

bool rule_marker(const struct view *v, const struct plan *p, struct why *why)
{
	bool resumes = seen_resumes(v);
	uint64_t id = resumes ? v->data.claim.cluster : v->founding.cluster;

	if (p->action == RECOVER)
		return rule_recovery_marker(v, why);
	if (v->marker.unknown)
		return rule_cannot(why, "cannot tell whether a cluster was bootstrapped before: %s",
		    v->marker.unknown);
	if (!v->marker.given)
		return !v->marker.configured || p->reserve ||
		       rule_no(why,
			   "the new cluster %" PRIx64
			   " must be recorded in the bootstrap marker before etcd starts; "
			   "`etcd-bootstrap run` does that automatically",
			   id);
	const struct backup *restored = &v->data.claim.backup;
	bool relative = v->marker.confirmed && !resumes &&
			seen_has_id(&v->restore.ancestors, v->marker.cluster);
	if (p->reserve && restored->name && (v->marker.cluster == restored->cluster || relative))
		return true;
	if (v->marker.cluster != id && p->reserve && !v->marker.confirmed && !resumes)
		return abandoned(v, why);
	if (v->marker.cluster != id)
		return rule_no(why,
		    "the bootstrap marker records an earlier cluster, %" PRIx64
		    ". Start its members. If that cluster is permanently lost, delete the file or "
		    "object named by the policy key `marker`",
		    v->marker.cluster);
	if (v->marker.confirmed && !resumes)
		return rule_no(why,
		    "the bootstrap marker records that cluster %" PRIx64
		    " had quorum. Start its members, or restore a backup if their data is lost. To "
		    "discard that cluster instead, delete the file or object named by the policy "
		    "key `marker`",
		    id);
	return !p->reserve || rule_cannot(why,
				  "cannot write the bootstrap marker twice: it already records the "
				  "new cluster %" PRIx64 "; no action is needed",
				  id);
}
