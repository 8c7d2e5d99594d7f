/* recovery.c - the rules for `recover`: recovery, survivors, and marker as it applies there.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

static bool no_quorum(const struct view *v, struct why *why)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (seen_works(&v->probes[i]))
			return rule_no(why,
			    "cluster %" PRIx64 " has quorum on %s, so there is nothing to recover",
			    v->probes[i].cluster, v->probes[i].key);
	return true;
}

/* A member publishes its client URLs once it has had quorum. The verdict is not enough: from etcd
 * 3.6 on, a restored member is never FOUNDING. */
static bool never_served(const struct probe *p)
{
	for (size_t i = 0; i < p->list.n; i++)
		if (p->list.at[i].started)
			return false;
	return p->list.n || p->verdict == FOUNDING;
}

static bool no_competitor(const struct view *v, struct why *why)
{
	if (v->recovery.competitor)
		return rule_no(why,
		    "`etcd-bootstrap recover` is also running on %s; run it on one node only",
		    v->recovery.competitor);
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if (!p->holds || p->holds == v->data.cluster ||
		    seen_replaces(v, v->data.cluster, p->holds))
			continue;
		return rule_no(why,
		    "node %s runs another cluster, %" PRIx64
		    ", %s stop the service there to recover from this node",
		    p->key, p->holds,
		    never_served(p)
			? "and has not had quorum in it, as after an unfinished restore; run "
			  "`etcd-bootstrap diagnose` here, or"
			: "which may have newer data; run `etcd-bootstrap recover` on that node "
			  "instead, or");
	}
	return true;
}

static bool has_data(const struct view *v, struct why *why)
{
	if (v->data.state == DATA_MEMBER && !v->data.unused && !v->data.blank)
		return true;
	if (*v->data.why)
		return rule_no(
		    why, "the data directory %s is not usable: %s", v->data.path, v->data.why);
	return rule_no(why,
	    "this node has no data in %s to recover from; run `etcd-bootstrap recover` on a "
	    "surviving member, or restore a backup if no member survived",
	    v->data.path);
}

/* Damaged data has no log to compare, and no write that a recovery could save. */
static bool follows_order(const struct view *v, struct why *why)
{
	const struct position *limit = &v->order.limit, *log = &v->order.log;

	if (!v->order.successor || !seen_working(v, v->order.successor) || !limit->given)
		return rule_no(why, "no cluster with quorum shows that the order to replace this "
				    "node's cluster was completed");
	if (v->data.locked || (v->data.state != DATA_MEMBER && v->data.state != DATA_DAMAGED))
		return rule_no(why, "the data directory %s is in use or unreadable", v->data.path);
	bool within = log->given && (log->term < limit->term ||
					(log->term == limit->term && log->index <= limit->index));
	bool only_in_database = v->data.incomplete && v->data.applied > limit->index;
	if (v->data.state == DATA_DAMAGED || (within && !only_in_database))
		return true;
	return rule_no(why,
	    "this node may have writes that were not known when cluster %" PRIx64
	    " replaced its own. To give them up and join, run `etcd-bootstrap recover --rejoin "
	    "--yes`",
	    v->order.successor);
}

static bool may_rejoin(const struct view *v, struct why *why)
{
	uint64_t own = seen_own_cluster(v);

	if (seen_relative(v))
		return true;
	if (v->data.misconfigured || v->data.state == DATA_UNKNOWN)
		return has_data(v, why);
	rule_no(why, "--rejoin found no cluster with quorum that replaced this node's cluster; ");
	if (v->data.state == DATA_EMPTY)
		rule_append(why, "this node has no data, so it joins by itself");
	else if (own && seen_working(v, own))
		rule_append(why, "its own cluster has quorum");
	else if (!v->u)
		rule_append(why, "start the restored or recovered cluster first");
	else if (seen_forked(v, v->u))
		rule_append(why,
		    "cluster %" PRIx64 " is a fork, with which damaged data cannot be compared. To "
		    "join it anyway, stop the service and move %s/member away (do not delete it)",
		    v->u, v->data.path);
	else
		rule_append(why,
		    "cluster %" PRIx64 " has quorum, but no record relates the two. Check that "
		    "this node can read the backup store. To join that cluster anyway, stop the "
		    "service and move %s/member away (do not delete it)",
		    v->u, v->data.path);
	return false;
}

bool rule_recovery(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == REJOIN && p->ordered)
		return follows_order(v, why);
	if (p->action == REJOIN)
		return may_rejoin(v, why);
	if (!no_quorum(v, why) || !has_data(v, why) || !no_competitor(v, why))
		return false;
	if (v->recovery.electing)
		return rule_no(why, "the cluster may be electing a leader and regain quorum by "
				    "itself; retry in a few seconds");
	if (!v->me.name || !v->me.urls.n)
		return rule_no(why,
		    "this node's member name or peer URL is unknown; run `etcd-bootstrap "
		    "status` to see whether discovery finds this node");
	if (!seen_next_recovery(v).cluster)
		return rule_no(why,
		    "this node has already recovered cluster %" PRIx64
		    " %d times, which is the limit; run `etcd-bootstrap recover` on another "
		    "surviving member, or restore a backup",
		    v->data.cluster, ATTEMPTS);
	return true;
}

/* Refuses if the other node has committed more than this node's log can hold. Against a node that
 * has lost the end of its WAL, uncommitted entries count only if they reach its database's term. */
static bool not_behind(
    const struct view *v, const struct probe *p, const char *option, struct why *why)
{
	const struct progress *own = &v->recovery.own, *other = &p->progress;
	bool counts = p->cluster || (other->applied_term > 0 && own->term >= other->applied_term);
	double last = counts && own->last > own->committed ? own->last : own->committed;
	double ceiling = own->revision > v->recovery.ceiling ? own->revision : v->recovery.ceiling;

	if (other->committed > last && other->applied_term < 0 && own->last > other->committed)
		return rule_no(why,
		    "this node and node %s may each have acknowledged writes that the other lacks, "
		    "and etcd 3.4 does not record enough to tell. Choose by \"The data is "
		    "incomplete\" in docs/runbooks/damaged-data.md, and pass `--override "
		    "survivors` on the chosen node",
		    p->key);
	if (other->committed > last)
		return rule_no(why,
		    "node %s is further ahead (commit index %.0f, this node %.0f); run "
		    "`etcd-bootstrap recover%s` on that node to lose fewer writes",
		    p->key, other->committed, last, option);
	if (other->committed < 0 && v->recovery.ceiling > 0 && other->revision > ceiling)
		return rule_no(why,
		    "node %s is further ahead (revision %.0f, this node at most %.0f); run "
		    "`etcd-bootstrap recover%s` on that node to lose fewer writes",
		    p->key, other->revision, ceiling, option);
	return true;
}

/* Of a node that is not known to be behind: refuses unless it shows that it has the other's
 * commits. Its log may still be the longer one. */
static bool has_commits(const struct view *v, const struct probe *p, struct why *why)
{
	const struct progress *own = &v->recovery.own, *other = &p->progress;
	/* After a later election, the uncommitted entries here may have been replaced. */
	bool same_leader = other->term >= 0 && other->term <= own->term;
	/* A stopped member's revision is known only after its WAL has been replayed. */
	bool pending = own->revision < 0 && v->recovery.preliminary;

	if (other->committed >= 0 && (same_leader || other->committed <= own->committed))
		return true;
	if (other->committed < 0 && other->revision >= 0 &&
	    (pending || other->revision <= own->revision))
		return true;
	return rule_no(why,
	    "node %s may have newer data; compare this node's WAL with the one that "
	    "`etcd-bootstrap diagnose` on %s shows, stop etcd on the one with the lower WAL term "
	    "and index (on %s if they are equal), and recover on the other",
	    p->key, p->key, p->key);
}

static bool shares_data(const struct view *v, const struct probe *p)
{
	return p->holds == v->data.cluster && !seen_holds(&v->me.urls, p->url) &&
	       !p->progress.blank;
}

/* Whether it also runs etcd, and so can vote. */
static bool is_survivor(const struct view *v, const struct probe *p)
{
	return p->cluster && shares_data(v, p);
}

static size_t voters_with_data(const struct view *v, const struct members *list)
{
	size_t count = 0;

	for (size_t i = 0; i < list->n; i++) {
		const struct member *m = &list->at[i];
		bool found = m->id == v->data.member && !v->data.incomplete;

		for (size_t j = 0; j < v->nprobes; j++) {
			const struct probe *p = &v->probes[j];

			found = found || (is_survivor(v, p) && seen_any_place(v, &m->urls, p->url));
		}
		count += found && !m->learner;
	}
	return count;
}

/* Names the other nodes that may have data, but have not said how much. */
static void append_not_compared(const struct view *v, struct why *why)
{
	size_t count = 0;

	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if ((p->verdict == UNKNOWN || p->verdict == REFUSED) && !p->holds &&
		    !p->progress.blank && !seen_holds(&v->me.urls, p->url))
			rule_append(why, "%s%s", count++ ? ", " : "Not compared: ", p->key);
	}
	if (count)
		rule_append(why, ". They may have newer data than the backup, so first start those "
				 "that still have their data. ");
}

/* Before the replay, `ceiling` is an upper bound; afterwards it is the revision itself. */
static bool better_than_backup(const struct view *v, struct why *why)
{
	if (v->recovery.corrupt)
		return rule_no(why,
		    "a CORRUPT alarm names this node's member, so its data may be wrong. Run "
		    "`etcd-bootstrap recover` on another survivor, or restore a backup. To use "
		    "this "
		    "data anyway, pass `--override survivors`");
	if (v->recovery.backup && v->recovery.ceiling < v->recovery.needed) {
		rule_no(why, "backup %s has newer data than this node. ", v->recovery.backup);
		append_not_compared(v, why);
		rule_append(why,
		    "A restore loses every write after the backup. To restore it, stop the "
		    "service on all nodes, then run `%s` on each; under `supervise`, run it once "
		    "with `--cluster --yes` instead. To recover without the backup's newer writes, "
		    "pass `--override survivors`",
		    v->recovery.restore_command);
		return false;
	}
	if (v->recovery.forked)
		return rule_no(why,
		    "the backup store holds a fork: backup %s has writes that this node's timeline "
		    "lacks. If the clients used this node's data last, pass `--override "
		    "survivors`. Otherwise restore that backup by name. Either way, the other "
		    "side's writes are lost",
		    v->recovery.forked);
	return true;
}

bool rule_survivors(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == REPAIR)
		return rule_repair_survivors(v, why);
	if (v->recovery.alive)
		return rule_no(why,
		    "cluster %" PRIx64 " has quorum on nodes that this one cannot reach: it "
		    "answered through the backup store. Repair the network instead. To create a "
		    "second cluster from this node's data anyway, pass `--override survivors`",
		    v->data.cluster);
	if (!v->inventory.given)
		return rule_no(why,
		    "another node may have newer data, and discovery failed: %s. To recover "
		    "without checking the other nodes, pass `--override survivors`",
		    v->inventory.why);
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *q = &v->probes[i];

		if (q->tls_error && !seen_holds(&v->me.urls, q->url))
			return rule_no(why,
			    "the TLS handshake with node %s failed, and that node may have quorum "
			    "or newer data; repair the certificates in the policy key `etcd.tls`, "
			    "or use `--override survivors`, which skips every check for better "
			    "data",
			    q->key);
		if (shares_data(v, q) && !not_behind(v, q, p->ordered ? " --cluster" : "", why))
			return false;
	}
	if (v->recovery.newer_original)
		return rule_no(why,
		    "node %s is further ahead than the backup that was restored here. To keep its "
		    "writes, stop the service on the restored nodes, and run `etcd-bootstrap "
		    "diagnose` on %s. To give them up, pass `--override survivors`",
		    v->recovery.newer_original, v->recovery.newer_original);
	/* An order stops the running survivors, and then compares the ends of their logs. */
	for (size_t i = 0; i < v->nprobes && !p->ordered; i++)
		if (is_survivor(v, &v->probes[i]) && !has_commits(v, &v->probes[i], why))
			return false;
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct members *list = &v->probes[i].list;
		size_t count = voters_with_data(v, list), voters = seen_voters(list);

		if (is_survivor(v, &v->probes[i]) && count >= seen_majority(voters))
			return rule_no(why,
			    "%zu of %zu voters still have their data, which is enough for quorum. "
			    "Start the stopped ones, if any, and check the peer network. "
			    "To recover anyway, first stop etcd on every other node",
			    count, voters);
	}
	return better_than_backup(v, why);
}

bool rule_recovery_marker(const struct view *v, struct why *why)
{
	uint64_t named = v->marker.cluster;

	if (v->marker.unknown)
		return rule_no(why,
		    "another node may have already recovered: %s. To recover without checking the "
		    "bootstrap marker, pass `--override marker`",
		    v->marker.unknown);
	if (!v->marker.given || named == v->data.cluster || seen_has_id(&v->forks, named) ||
	    named == seen_next_recovery(v).cluster || seen_replaces(v, v->data.cluster, named))
		return true;
	const struct founder *first = v->marker.list.n ? &v->marker.list.at[0] : NULL;
	bool gone = first && !seen_alive(v, first->name, &first->urls);
	return rule_no(why,
	    "the bootstrap marker shows that another cluster, %" PRIx64
	    ", was created on %s%s. If that cluster is permanently lost, pass `--override marker`",
	    named, first ? first->name : "another node",
	    gone ? ", which is gone" : ". Finish the recovery on that node");
}
