/* repair.c - the rules for moving aside the data of a member that its cluster still lists: repair,
 * repair-needed, one-repair and agreement.
 *
 * The gate is asked twice: while etcd still runs (preliminary), and after it has stopped.  Only the
 * second answer moves data.  It needs every other member to be running, so of two nodes that stop
 * at the same time at most one proceeds, even if an alarm rules out the lock.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

static bool is_own(const struct view *v, const struct member *m)
{
	return v->data.state == DATA_MEMBER ? m->id == v->data.member : seen_mine(v, m);
}

static const struct member *own_member(const struct view *v)
{
	for (size_t i = 0; i < v->roster->n; i++)
		if (is_own(v, &v->roster->at[i]))
			return &v->roster->at[i];
	return NULL;
}

static bool is_named(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].cluster == v->u &&
		    seen_among(v->probes[i].corrupt, v->probes[i].ncorrupt, m->id))
			return true;
	return false;
}

static bool is_outvoted(const struct view *v, const struct member *m)
{
	const struct probe *q = seen_probe(v, m, QUORUM);

	return q && q->outvoted;
}

static bool is_wrong(const struct view *v, const struct member *m)
{
	return is_named(v, m) || is_outvoted(v, m);
}

/* Returns the probe of another voter that is healthy, or NULL. */
static const struct probe *healthy_peer(const struct view *v, const struct member *m)
{
	const struct probe *q = m && !m->learner && !is_own(v, m) ? seen_probe(v, m, QUORUM) : NULL;

	return q && !q->disputed && !is_wrong(v, m) ? q : NULL;
}

/* Counts the healthy other voters; with a digest, only those that have it. */
static size_t count_peers(const struct view *v, const struct members *list, const char *digest)
{
	size_t n = 0;

	for (size_t i = 0; i < list->n; i++) {
		const struct probe *q = healthy_peer(v, &list->at[i]);

		n += q && (!digest || (q->digest && !strcmp(q->digest, digest)));
	}
	return n;
}

/* Like quorum-after, this must hold for every member list, since any of them may be the newest. */
static bool are_majority(const struct view *v, const char *digest)
{
	for (const struct probe *q = v->witnesses; q; q = q->next)
		if (count_peers(v, &q->list, digest) < seen_majority(seen_voters(&q->list)))
			return false;
	return v->roster->n;
}

static bool has_source(const struct view *v, struct why *why)
{
	size_t voters = seen_voters(v->roster);
	uint64_t cluster = v->data.state == DATA_MEMBER ? v->data.cluster : v->repair.cluster;

	if (!v->u)
		return rule_no(why,
		    "no cluster with quorum responds, so there is nothing to copy the "
		    "data from; bring quorum back first");
	if (cluster != v->u)
		return rule_no(why,
		    "nothing shows that the data in %s belongs to the running cluster %" PRIx64
		    "; mount the right volume, or move %s/member away yourself (do not delete it)",
		    v->data.path, v->u, v->data.path);
	if (!are_majority(v, NULL))
		return rule_no(why,
		    "a repair needs %zu healthy voters besides this node, and cluster %" PRIx64
		    " has %zu; %s",
		    seen_majority(voters), v->u, count_peers(v, v->roster, NULL),
		    voters < 3 && !(v->has_desired && v->desired >= 3 && v->me.running)
			? "with fewer than three voters, run `etcd-bootstrap recover` "
			  "on a good member or restore a backup instead"
			: "run `etcd-bootstrap status` to see the other members, and read "
			  "\"If the repair is refused\" in docs/runbooks/damaged-data.md");
	return true;
}

bool rule_repair(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *own = own_member(v);

	(void)p;
	if (v->data.state == DATA_EMPTY)
		return rule_no(
		    why, "%s holds no etcd data, so there is nothing to repair", v->data.path);
	if ((v->data.state != DATA_MEMBER && v->data.state != DATA_DAMAGED) ||
	    v->data.misconfigured)
		return rule_no(why, "a repair cannot fix the data directory %s: %s", v->data.path,
		    *v->data.why ? v->data.why : "its path is not configured");
	if (!has_source(v, why))
		return false;
	if (v->repair.spare < 0)
		return rule_no(why,
		    "the old data is kept, and the disk lacks room for a new copy; free up %.0f MB "
		    "on the volume of %s",
		    -v->repair.spare / 1e6 + 1, v->data.path);
	if (!v->repair.preliminary &&
	    (v->me.running || v->data.locked || (own && seen_answers(v, own))))
		return rule_no(why, "etcd is still running with this node's data or as its member; "
				    "stop that etcd first");
	return true;
}

/* A running etcd shows whether its data is wrong.  For a stopped one, the caller has the cause. */
bool rule_repair_needed(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *own = own_member(v);

	(void)p;
	if (v->data.state == DATA_DAMAGED || (own && is_wrong(v, own)) || v->repair.irreversible ||
	    (v->repair.cause && !v->me.running))
		return true;
	return rule_no(why, "nothing shows that this node's data is damaged or differs from the "
			    "majority's; to rebuild it anyway, pass `--override repair-needed`");
}

/* The others were probed after etcd had stopped here, and each had applied all that was committed.
 * So they are behind this database only if they have lost entries. */
bool rule_repair_survivors(const struct view *v, struct why *why)
{
	double newest = -1;

	for (size_t i = 0; i < v->roster->n; i++) {
		const struct probe *q = healthy_peer(v, &v->roster->at[i]);

		newest = q && q->applied > newest ? q->applied : newest;
	}
	if (v->me.running || v->data.applied <= newest)
		return true;
	return rule_no(why,
	    "this node's database has applied Raft entry %.0f, but the other members only entry "
	    "%.0f, so they may have lost writes that it still holds; to copy their data anyway, "
	    "run `etcd-bootstrap repair --yes --override survivors`",
	    v->data.applied, newest);
}

static uint64_t leader_of(const struct view *v, const struct member *m)
{
	const struct probe *q = seen_probe(v, m, QUORUM);

	return q ? q->leader : 0;
}

/* Without a lock, two wrong members would stop, see each other down and start again for ever.  A
 * wrong leader goes first, because a new member gets its data from the leader. */
static bool goes_first(const struct view *v, const struct member *m, const struct member *own)
{
	uint64_t leader = leader_of(v, m);

	if (!own || !v->me.running || !seen_probe(v, m, QUORUM)->alarmed || !is_wrong(v, m))
		return false;
	return leader == m->id || (leader != own->id && m->id < own->id);
}

/* Returns whether another node may be between the removal of its old member and its join. */
static bool has_vacancy(const struct view *v)
{
	size_t nodes = 0;

	for (size_t i = 0; i < v->inventory.n; i++)
		nodes += v->inventory.at[i].state != DEAD;
	return (!v->has_desired || (double)v->roster->n < v->desired) &&
	       (seen_incomplete(v) || nodes > v->roster->n);
}

bool rule_one_repair(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *own = own_member(v);

	(void)p;
	for (const struct probe *q = v->witnesses; q; q = q->next) {
		/* Without the lock, two may stop at once, and must then be able to start again.
		 * Outvoted members take turns by goes_first, and the alarm may need their repair.
		 * A member that is only named would count as healthy again after a disarm. */
		if (v->repair.irreversible && v->me.running && q->alarmed &&
		    !(own && is_outvoted(v, own)))
			return rule_no(why,
			    "an alarm rules out the maintenance lock, and this etcd could not "
			    "start again if another member stopped too; first resolve the alarm as "
			    "`etcd-bootstrap diagnose` advises");
		for (size_t j = 0; j < q->list.n; j++) {
			const struct member *m = &q->list.at[j];

			if (is_own(v, m))
				continue;
			if (m->learner || !seen_probe(v, m, QUORUM))
				return rule_no(why,
				    "member %" PRIx64
				    " (%s) is %s, and may be under repair itself. If it does not "
				    "come back, run `etcd-bootstrap leave` on its node, or replace "
				    "that node",
				    m->id, seen_name(m), m->learner ? "a learner" : "down");
			if (goes_first(v, m, own))
				return rule_no(why,
				    "member %" PRIx64
				    " (%s) must be repaired first; see `etcd-bootstrap "
				    "repair` on its node",
				    m->id, seen_name(m));
		}
	}
	/* A member that is down anyway keeps every node from joining, so it must not wait for one.
	 */
	if ((v->me.running || v->repair.stopped) && has_vacancy(v))
		return rule_no(why,
		    "cluster %" PRIx64 " may be short of a member whose node is under repair; wait "
		    "until every node has joined",
		    v->u);
	return true;
}

static bool in_majority(const struct view *v, const struct member *m)
{
	const struct probe *q = healthy_peer(v, m);

	return q && q->digest && are_majority(v, q->digest);
}

bool rule_agreement(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *own = own_member(v);
	bool agreed = false;

	(void)p;
	for (size_t i = 0; i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];
		uint64_t leader = leader_of(v, m);

		if (v->repair.unanimous && m != own && !in_majority(v, m))
			return rule_no(why,
			    "the other members have not all confirmed the same data, so this "
			    "node's may be intact");
		if (!in_majority(v, m))
			continue;
		agreed = true;
		if (!in_majority(v, seen_member(v->roster, leader)) &&
		    !(v->repair.preliminary && own && leader == own->id))
			return rule_no(why,
			    "a new member gets its data from the leader, and the leader %" PRIx64
			    " is not part of the agreeing majority; repair it first, or move "
			    "the leadership as in docs/runbooks/damaged-data.md",
			    leader);
	}
	return agreed || rule_no(why, "no majority of the voters has confirmed the same data; "
				      "compare them as in docs/runbooks/damaged-data.md");
}
