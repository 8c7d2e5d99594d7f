/* data_dir.c - the rules about this machine's own disk: amnesia, data-dir.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <string.h>

static bool asked_to_remove(const struct view *v, uint64_t cluster, uint64_t member)
{
	for (size_t i = 0; i < v->nasked; i++)
		if (v->asked_remove[i].cluster == cluster && v->asked_remove[i].member == member)
			return true;
	return false;
}

/* The address comes first, because an etcd without data finds its member by the peer URL. */
static const struct member *mine_in(const struct view *v, const struct members *list, bool named)
{
	for (size_t i = 0; i < list->n; i++)
		if (seen_at_mine(v, &list->at[i]))
			return &list->at[i];
	for (size_t i = 0; named && i < list->n; i++)
		if (seen_mine(v, &list->at[i]) || seen_named_here(v, &list->at[i]))
			return &list->at[i];
	return NULL;
}

/* The member that etcd would become on this machine, where it has no data or its data cannot be
 * seen. */
const struct member *rule_slot(const struct view *v, uint64_t *cluster)
{
	bool hidden = v->data.state == DATA_HIDDEN;

	*cluster = v->u;
	if (v->nquorum)
		return mine_in(v, v->roster, hidden);
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *q = &v->probes[i];
		if (q->verdict != NO_QUORUM && !(hidden && q->verdict == FOUNDING))
			continue;
		const struct member *m = mine_in(v, &q->list, hidden);
		*cluster = q->cluster;
		if (m && (hidden || (!m->learner && !m->started)))
			return m;
	}
	return NULL;
}

bool rule_withholds_peers(const struct view *v, const struct member *m)
{
	if (v->data.state != DATA_HIDDEN || v->me.running || !m->started)
		return false;
	bool own_name = v->me.name && !strcmp(m->name, v->me.name);
	bool on_trial = m->id == v->data.trial.member && !strcmp(m->name, v->data.trial.name);

	return !own_name || on_trial || seen_other_owner(v, m->name) ||
	       !(v->inventory.given || v->nown);
}

/* Withholding the peers does not stop a copy of the disk on which that member still runs. */
static bool runs_nowhere_else(const struct view *v, const struct member *m, struct why *why)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].verdict >= FOUNDING && v->probes[i].member == m->id)
			return rule_cannot(why,
			    "cannot start as member %" PRIx64
			    " (%s), which is running at %s; give each node its own name and "
			    "address",
			    m->id, m->name, v->probes[i].url);
	return true;
}

bool rule_amnesia(const struct view *v, const struct plan *p, struct why *why)
{
	uint64_t cluster;
	const struct claim *c = &v->data.claim;

	if (p->action != START || (v->data.state != DATA_EMPTY && v->data.state != DATA_HIDDEN))
		return true;
	const struct member *m = rule_slot(v, &cluster);
	if (!m)
		return true;
	if (v->data.state == DATA_HIDDEN) {
		if (m->started)
			return !rule_withholds_peers(v, m) || runs_nowhere_else(v, m, why);
		/* This run's history, or the journal, stands for the claim. */
		if (seen_among(v->added, v->nadded, m->id) || (m->id && v->configured == m->id))
			return true;
	} else if (c->given && c->cluster == cluster && c->member == m->id && !m->started) {
		return true;
	}
	if (v->me.running && v->me.member == m->id)
		return rule_no(why,
		    "member %" PRIx64 " of cluster %" PRIx64
		    " is running on this node, but %s is empty. If the data was deleted, take a "
		    "backup now, before etcd exits, then %s. Otherwise "
		    "correct the policy key `etcd.data_dir`",
		    m->id, cluster, v->data.path,
		    !v->u || seen_voters(v->roster) >= 3
			? "restart one node at a time"
			: "stop the clients, take another, and restore that one");
	return rule_cannot(why,
	    "cannot start member %" PRIx64 " of cluster %" PRIx64
	    " without its data, because acknowledged writes could be lost. Mount its data volume. "
	    "If the data is gone, stop the service and run `etcd-bootstrap leave`, so that this "
	    "node joins as a new member at its next start",
	    m->id, cluster);
}

/* The URL of an etcd that answers as this disk's member while no etcd runs on this machine.  One
 * of the two disks is then a copy of the other, and both would vote as one member. */
static const char *twin(const struct view *v)
{
	for (size_t i = 0; !v->me.running && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->verdict >= FOUNDING && p->cluster == v->data.cluster && p->member &&
		    p->member == v->data.member)
			return p->url;
	}
	return NULL;
}

/* A probe of a cluster that has the ID of this single member's data, but several members.  One
 * without quorum may merely have been removed, unless this member could never have had a peer. */
static const struct probe *outgrown(const struct view *v)
{
	for (size_t i = 0; v->data.standalone && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->cluster == v->data.cluster && p->list.n > 1 &&
		    (p->verdict == QUORUM || !strcmp(v->data.standalone, "http://localhost:2380")))
			return p;
	}
	return NULL;
}

static bool runs_on_data(const struct view *v, struct why *why)
{
	const char *url = twin(v);

	if (url)
		return rule_no(why,
		    "etcd at %s is already running as member %" PRIx64 " of cluster %" PRIx64
		    ", so a second one would be a split brain. Either one disk is a copy of the "
		    "other, or both began with etcd's default peer URL. On the node whose data you "
		    "do not want, stop etcd and move %s/member away. On a copy, move the "
		    "state directory (`state_dir`) away too",
		    url, v->data.member, v->data.cluster, v->data.path);
	const struct probe *grown = outgrown(v);
	if (grown)
		return rule_no(why,
		    "the data in %s is from a single etcd. It has the IDs of the larger cluster on "
		    "%s, but not its data, so starting it would be a split brain. To join, move "
		    "%s/member away",
		    v->data.path, grown->key, v->data.path);
	if (v->me.running && v->me.member &&
	    (v->me.cluster != v->data.cluster || v->me.member != v->data.member))
		return rule_no(why,
		    "etcd is running on this node as member %" PRIx64 " of cluster %" PRIx64
		    ", but %s holds another member's data; stop that etcd, or correct the policy "
		    "key `etcd.data_dir`",
		    v->me.member, v->me.cluster, v->data.path);
	return true;
}

static bool start_with_data(const struct view *v, struct why *why)
{
	if (!runs_on_data(v, why))
		return false;
	if (v->data.incomplete)
		return rule_no(why, "%s; run `etcd-bootstrap diagnose`", v->data.incomplete);
	if (!v->u)
		return true;
	if (v->u == v->data.cluster) {
		if (!seen_listings(v, v->data.member) && seen_strong(v))
			return rule_no(why,
			    "member %" PRIx64 " was removed from cluster %" PRIx64
			    ", so its data is obsolete; move %s/member away so that this node "
			    "joins as a new member",
			    v->data.member, v->u, v->data.path);
		return true;
	}
	if (seen_among(v->own_clusters, v->nown, v->data.cluster))
		return true;
	if (seen_replaces(v, v->data.cluster, v->u))
		return rule_no(why,
		    "the data in %s is from a restore or recovery of cluster %" PRIx64
		    ", which still has quorum; stop that cluster first",
		    v->data.path, v->u);
	return rule_no(why,
	    "the data in %s belongs to cluster %" PRIx64 ", but the running cluster is %" PRIx64
	    "; mount the right volume, or move %s/member away (do not delete it) to join the "
	    "running cluster",
	    v->data.path, v->data.cluster, v->u, v->data.path);
}

/* Whether the state directory or a confirmed marker shows that this node may be a member. */
static bool was_member(const struct view *v)
{
	for (size_t i = 0; v->marker.confirmed && i < v->marker.list.n; i++) {
		const struct founder *f = &v->marker.list.at[i];
		const struct member m = { .name = f->name, .urls = f->urls };
		if (seen_mine(v, &m))
			return true;
	}
	return v->nown;
}

static bool start_without_data(const struct view *v, struct why *why)
{
	uint64_t cluster;
	const struct member *m = rule_slot(v, &cluster);

	if (v->me.running && v->data.state == DATA_HIDDEN && v->nquorum && m && !m->started &&
	    v->me.member != m->id)
		return rule_no(why,
		    "etcd is running on this node, but has not joined as member %" PRIx64
		    ". If this lasts, it may have a removed member's data: stop it, and set the "
		    "policy key `etcd.data_dir` to its data directory for one start",
		    m->id);
	if (v->me.running && (v->data.state == DATA_EMPTY || !m || v->me.member != m->id))
		return rule_no(why,
		    "etcd is already running on this node, but not from the configured data "
		    "directory. If the data was deleted, take a backup before etcd stops. "
		    "Otherwise stop that etcd, or correct the policy key `etcd.data_dir`");
	/* Hidden data may be intact.  With cluster state "existing" and no peers, etcd exits if it
	 * is not.  A peer without quorum may be too far behind to list this node. */
	bool own = !cluster || seen_among(v->own_clusters, v->nown, cluster) ||
		   cluster == v->marker.cluster;
	if (v->data.state == DATA_HIDDEN && was_member(v) && !v->nquorum && !m && own)
		return true;
	if (!m)
		return rule_no(why,
		    "the policy's custom `decide` function tried to start etcd with an empty data "
		    "directory before this node was added to a cluster; fix that function");
	if (v->u && seen_listings(v, m->id) < v->nwitnesses)
		return rule_no(why,
		    "the members disagree on whether member %" PRIx64
		    " exists, because a membership change is still being applied; retrying",
		    m->id);
	if (asked_to_remove(v, cluster, m->id))
		return rule_no(why,
		    "this node requested the removal of its member %" PRIx64
		    ", and etcd may still apply that request; wait for the removal, after which "
		    "this node joins as a new member",
		    m->id);
	if (m->learner && v->data.claim.given && v->now - v->data.claimed >= PROMISED)
		return rule_no(why,
		    "learner %" PRIx64 " did not start within %d seconds of being added, and "
		    "another node may be removing it; wait for the removal, "
		    "after which this node joins as a new member",
		    m->id, PROMISED);
	return true;
}

static bool disk_starts(const struct view *v, struct why *why)
{
	switch (v->data.state) {
	case DATA_MEMBER:
		return start_with_data(v, why);
	case DATA_EMPTY:
	case DATA_HIDDEN:
		return start_without_data(v, why);
	default:
		return rule_no(why, "the data directory %s is damaged or unreadable: %s",
		    v->data.path, v->data.why);
	}
}

static bool disk_founds(const struct view *v, const struct plan *p, struct why *why)
{
	const struct claim *c = &v->data.claim;

	if (v->data.state == DATA_HIDDEN && p->action == NEW && v->found_refused)
		return true;
	if (v->data.state == DATA_HIDDEN)
		return rule_no(why,
		    "the policy sets `etcd.data_dir = false`, so existing data cannot be "
		    "ruled out; set that key to the path of etcd's data directory");
	if (v->data.state != DATA_EMPTY && !*v->data.why)
		return rule_no(why,
		    "%s already holds the data of an etcd member, but the policy's custom `decide` "
		    "function asked for a new cluster; fix that function",
		    v->data.path);
	if (v->data.state != DATA_EMPTY)
		return rule_no(
		    why, "the data directory %s may not be empty: %s", v->data.path, v->data.why);
	if (v->me.running)
		return rule_no(why,
		    "etcd is already running on this node, although the data directory %s is "
		    "empty. If the data was deleted, take a backup before etcd stops. Otherwise "
		    "correct the policy key `etcd.data_dir`",
		    v->data.path);
	if (p->action == CLAIM || (p->reserve && v->found_refused))
		return v->founding.given
			   ? true
			   : rule_no(why, "the initial members are unknown, because the provider's "
					  "instance list is incomplete or lacks this node; run "
					  "`etcd-bootstrap status` to see the list");
	if (!c->given || !c->founding || !c->list.n)
		return rule_no(why,
		    "the policy's custom `decide` function tried to start a new cluster "
		    "before the nodes had agreed on its members; fix that function");
	if (!seen_resumes(v) && c->cluster != v->founding.cluster)
		return rule_no(why,
		    "the instance list has changed since the nodes agreed on cluster %" PRIx64
		    ", but the policy's custom `decide` function tried to start the cluster "
		    "anyway; fix that function",
		    c->cluster);
	return true;
}

/* Whether this founder, as asked in this run, is empty and not promised to cluster c.  One that the
 * list merely lacks is gone: an unused log holds nothing that could be lost, and a new founding
 * asks every listed machine. */
static bool elsewhere(const struct view *v, const struct founder *f, uint64_t c)
{
	const char *name = seen_asked_as(v, f);
	const struct heard *h = seen_heard(v, name);
	bool said = false;

	if (!seen_alive(v, f->name, &f->urls))
		return true;
	if (h && h->last) {
		if (!h->last->empty || h->last->claim == c)
			return false;
		said = true;
	}
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *q = &v->probes[i];
		if (!f->urls.n || !seen_same_place(v, q->url, f->urls.at[0]) ||
		    q->verdict < WAITING)
			continue;
		if (q->verdict > WAITING || !q->answer || !q->answer->empty ||
		    q->answer->claim == c)
			return false;
		said = said || !strcmp(q->answer->name, name);
	}
	return said;
}

static bool cannot_finish(const struct view *v, struct why *why)
{
	const struct founders *list = &v->data.founders;
	size_t lost = 0, need = list->n - seen_majority(list->n) + 1;

	/* Nothing was ever saved in this log: the disk goes back to its claim. */
	if (v->data.unused && v->data.claim.given)
		return true;
	for (size_t i = 0; i < list->n; i++)
		lost +=
		    !seen_myself(v, &list->at[i]) && elsewhere(v, &list->at[i], v->data.cluster);
	if (!v->data.unused || !list->n)
		return rule_no(why,
		    "cluster %" PRIx64 " may still need the data in %s to reach quorum; keep the "
		    "data and start etcd on this node",
		    v->data.cluster, v->data.path);
	if (lost < need)
		return rule_no(why,
		    "cluster %" PRIx64
		    " can still reach quorum, because %zu of its %zu initial members may still "
		    "exist; keep the data in %s and start etcd on this node",
		    v->data.cluster, list->n - lost, list->n, v->data.path);
	return true;
}

static bool disk_obsolete(const struct view *v, const struct plan *p, struct why *why)
{
	if (v->data.state != DATA_MEMBER)
		return rule_no(why,
		    "the data directory %s holds no readable etcd data, but the policy's custom "
		    "`decide` function tried to move it; fix that function",
		    v->data.path);
	if (v->me.running || v->data.locked)
		return rule_no(why,
		    "etcd is using the data directory %s; stop etcd on this node first",
		    v->data.path);
	if (v->nquorum == 2)
		return rule_rivals(v, p, why);
	if (!v->nquorum)
		return cannot_finish(v, why);
	if (v->u != v->data.cluster)
		return v->data.unused
			   ? true
			   : rule_no(why,
				 "%s holds data of cluster %" PRIx64
				 ", but the running cluster is %" PRIx64
				 "; mount the right volume, or move %s/member away yourself (do "
				 "not delete it) to join the running cluster",
				 v->data.path, v->data.cluster, v->u, v->data.path);
	if (seen_listings(v, v->data.member) || !seen_strong(v))
		return rule_no(why,
		    "a majority of cluster %" PRIx64 " has not confirmed that member %" PRIx64
		    " was removed, so the cluster may still need %s; keep the data and start etcd "
		    "on this node",
		    v->u, v->data.member, v->data.path);
	return true;
}

/* Only the peer port reports the cluster version. */
static bool serves_peers(const struct view *v)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].cluster_version && seen_holds(&v->me.urls, v->probes[i].url))
			return true;
	return false;
}

/* etcd before 3.5.31 and 3.6.12 turns a learner into a voter when its URL is updated. */
static bool address_mine(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *m = seen_member(v->roster, p->member);

	if (v->data.state != DATA_MEMBER || v->data.cluster != v->u ||
	    v->data.member != p->member || !m)
		return rule_cannot(why,
		    "cannot update the peer URL of member %" PRIx64
		    ": this node does not hold its data; run etcd-bootstrap on the member's own "
		    "node, or update it by hand as in docs/guides/tls.md",
		    p->member);
	if (m->learner)
		return rule_no(why,
		    "member %" PRIx64
		    " is a learner, and some etcd versions turn a learner into a voter when its "
		    "peer URL is updated; stop the service and run `etcd-bootstrap leave`, so that "
		    "this node joins at its new address at its next start",
		    p->member);
	if (seen_here(v, m))
		return rule_no(why,
		    "member %" PRIx64
		    " may not need a new peer URL, because %s may still be this node's address; to "
		    "change it anyway, update it by hand as in docs/guides/tls.md",
		    p->member, m->urls.at[0]);
	if (v->me.uncovered)
		return rule_cannot(why, "cannot change the peer URL: %s", v->me.uncovered);
	if (v->me.running && !serves_peers(v))
		return rule_cannot(why,
		    "cannot change the peer URL, because the running etcd does not "
		    "listen at the new one; restart etcd on this node first");
	return runs_on_data(v, why);
}

/* The member that leaves must be this machine's own: by its data, or, where the data cannot be
 * seen, by the etcd that answers on this machine. */
static bool leaves_itself(const struct view *v, const struct plan *p, struct why *why)
{
	const struct member *m = seen_member(v->roster, p->member);
	bool seen = v->data.state == DATA_MEMBER;
	bool hidden = v->data.state == DATA_HIDDEN && v->me.running;
	uint64_t cluster = seen ? v->data.cluster : v->me.cluster;

	if (!m || (!seen && !hidden) || cluster != v->u ||
	    (seen ? v->data.member : v->me.member) != m->id)
		return rule_no(why,
		    "member %" PRIx64 " does not belong to this node; run `etcd-bootstrap leave` "
		    "on that member's own node",
		    p->member);
	if (seen && !runs_on_data(v, why))
		return false;
	if (seen_listings(v, m->id) < v->nwitnesses)
		return rule_no(why,
		    "the members disagree on whether member %" PRIx64
		    " exists, because a membership change is still being applied; retrying",
		    m->id);
	if (!m->learner && seen_voters(v->roster) == 1)
		return rule_no(why,
		    "member %" PRIx64 " is the only voter of cluster %" PRIx64
		    "; add another voter first, or stop etcd and keep the data",
		    m->id, v->u);
	return true;
}

/* Whether no other process holds the lock of the database.  It may be an etcd that starts, hangs
 * or stops, or a tool; a second etcd would wait for the lock forever. */
static bool disk_free(const struct view *v, struct why *why)
{
	if (!v->data.locked || v->me.running)
		return true;
	return rule_no(why,
	    "another process has locked the etcd database %s/member/snap/db, and no etcd responds "
	    "on this node; find that process with fuser, then wait for it or stop it",
	    v->data.path);
}

bool rule_data_dir(const struct view *v, const struct plan *p, struct why *why)
{
	bool begins = p->action == START || p->action == NEW || p->action == CLAIM;

	if (p->action == START && !v->me.running && seen_recovered(v))
		return rule_no(why,
		    "this node's cluster %" PRIx64 " was replaced by the recovered cluster %" PRIx64
		    ". To join it, run `etcd-bootstrap recover --rejoin --yes`. Writes that "
		    "only this node has will be lost",
		    v->data.cluster, seen_recovered(v));
	if (begins && !disk_free(v, why))
		return false;
	switch ((int)p->action) {
	case START:
		return disk_starts(v, why);
	case ASIDE:
		return disk_obsolete(v, p, why);
	case UPDATE:
		return address_mine(v, p, why);
	case LEAVE:
		return leaves_itself(v, p, why);
	default:
		return disk_founds(v, p, why);
	}
}
