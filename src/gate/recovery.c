/* recovery.c - the rules for `recover`, and how a node recognises a recovered cluster.
 *
 * A recovered cluster starts with one member and the token "recovered-OLD_ID-ATTEMPT".  etcd hashes
 * that and the member's peer URL into the cluster ID, so any node can verify which cluster it
 * replaced, without a login or shared storage.  The token is part of the protocol between releases.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/etcd.h"
#include "gate/rules.h"

#include <stdio.h>

enum { ATTEMPTS = 4, MAX_URLS = 32 };

static struct recovered derive(uint64_t old, const char *url, int attempt)
{
	struct recovered r;

	snprintf(r.token, sizeof r.token, "recovered-%" PRIx64 "-%d", old, attempt);
	r.cluster = etcd_single_cluster_id(url, r.token);
	return r;
}

static void add_urls(struct texts *urls, const struct texts *more)
{
	for (size_t i = 0; i < more->n && urls->n < MAX_URLS; i++)
		if (!seen_holds(urls, more->at[i]))
			urls->at[urls->n++] = more->at[i];
}

static uint64_t candidate(const struct texts *urls, uint64_t old, size_t i)
{
	return derive(old, urls->at[i / ATTEMPTS], (int)(i % ATTEMPTS) + 1).cluster;
}

bool seen_replaces(const struct view *v, uint64_t cluster, uint64_t old)
{
	const char *known[MAX_URLS];
	struct texts urls = { known, 0 };

	if (!cluster || !old || cluster == old)
		return false;
	add_urls(&urls, &v->me.urls);
	for (size_t i = 0; i < v->nprobes; i++)
		for (size_t j = 0; j < v->probes[i].list.n; j++)
			add_urls(&urls, &v->probes[i].list.at[j].urls);
	for (size_t i = 0; i < v->nprobes; i++)
		add_urls(&urls, &(struct texts){ &v->probes[i].url, 1 });
	for (size_t i = 0; i < urls.n * ATTEMPTS; i++) {
		uint64_t child = candidate(&urls, old, i);

		for (size_t j = 0; j < urls.n * ATTEMPTS; j++)
			if (child == cluster || candidate(&urls, child, j) == cluster)
				return true;
	}
	return false;
}

/* etcd is healthy only after a quorum read, also on a learner or if our login is rejected. */
static bool shows_quorum(const struct probe *p)
{
	return p->verdict == QUORUM || p->verdict == LEARNER || p->healthy;
}

uint64_t seen_successor(const struct view *v)
{
	uint64_t found = 0;

	for (size_t i = 0; v->data.state == DATA_MEMBER && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if (p->cluster == v->data.cluster && shows_quorum(p))
			return 0; /* a split brain: the operator decides */
		if ((!found || p->cluster == v->u) && seen_replaces(v, p->cluster, v->data.cluster))
			found = p->cluster;
	}
	return found;
}

/* An ID is never reused: a member from the first use would rejoin with different entries. */
struct recovered rule_recovered(const struct view *v)
{
	for (int attempt = 1; v->me.urls.n && attempt <= ATTEMPTS; attempt++) {
		struct recovered r = derive(v->data.cluster, v->me.urls.at[0], attempt);
		bool used = r.cluster == v->seen_cluster;

		for (size_t i = 0; i < v->nown; i++)
			used = used || v->own_clusters[i] == r.cluster;
		if (!used)
			return r;
	}
	return (struct recovered){ 0 };
}

static bool no_quorum(const struct view *v, struct why *why)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (shows_quorum(&v->probes[i]))
			return rule_no(why,
			    "cluster %" PRIx64 " has quorum on %s, so there is nothing to recover",
			    v->probes[i].cluster, v->probes[i].key);
	return true;
}

static bool no_competitor(const struct view *v, struct why *why)
{
	if (v->recovery.competitor)
		return rule_no(why,
		    "`etcd-bootstrap recover` is also running on %s; run it on one node only",
		    v->recovery.competitor);
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if (p->cluster && p->cluster != v->data.cluster &&
		    !seen_replaces(v, v->data.cluster, p->cluster))
			return rule_no(why,
			    "node %s runs another cluster, %" PRIx64
			    ", which may have newer data; run `etcd-bootstrap recover` on that "
			    "node instead, or stop etcd there to recover from this node",
			    p->key, p->cluster);
	}
	return true;
}

static bool has_data(const struct view *v, struct why *why)
{
	if (v->data.state == DATA_MEMBER && !v->data.unused)
		return true;
	if (*v->data.why)
		return rule_no(
		    why, "the data directory %s is not usable: %s", v->data.path, v->data.why);
	return rule_no(why,
	    "this node has no data in %s to recover from; run `etcd-bootstrap recover` on a "
	    "surviving member, or restore a backup if no member survived",
	    v->data.path);
}

bool rule_recovery(const struct view *v, const struct plan *p, struct why *why)
{
	if (p->action == REJOIN) {
		if (v->u && seen_successor(v) == v->u)
			return true;
		return rule_no(why,
		    "--rejoin found no recovered cluster with quorum to join; run `etcd-bootstrap "
		    "recover` on one surviving member and start etcd there first");
	}
	if (!no_quorum(v, why) || !has_data(v, why) || !no_competitor(v, why))
		return false;
	if (v->recovery.electing)
		return rule_no(why, "the cluster may be electing a leader and regain quorum by "
				    "itself; retry in a few seconds");
	if (!v->me.name || !v->me.urls.n)
		return rule_no(why,
		    "this node's member name or peer URL is unknown; run `etcd-bootstrap "
		    "status` to see whether discovery finds this node");
	if (!rule_recovered(v).cluster)
		return rule_no(why,
		    "this node has already recovered cluster %" PRIx64
		    " %d times, which is the limit; run `etcd-bootstrap recover` on another "
		    "surviving member, or restore a backup",
		    v->data.cluster, ATTEMPTS);
	return true;
}

static bool not_ahead(const struct view *v, const struct probe *p, struct why *why)
{
	const struct progress *own = &v->recovery.own, *other = &p->progress;
	/* After a later election, the uncommitted entries here may have been replaced. */
	bool same_leader = other->term >= 0 && other->term <= own->term;
	double index = same_leader && own->last > own->committed ? own->last : own->committed;

	if (other->committed > index)
		return rule_no(why,
		    "node %s is further ahead (commit index %.0f, this node %.0f); run "
		    "`etcd-bootstrap recover` on that node to lose fewer writes",
		    p->key, other->committed, index);
	if (other->committed >= 0)
		return true;
	if (other->revision < 0)
		return rule_no(why,
		    "node %s may have newer data; run `etcd-bootstrap diagnose` on both nodes, "
		    "stop etcd on the one with the lower WAL term and index, and recover on the "
		    "other",
		    p->key);
	/* A stopped member's revision is known only after its WAL has been replayed. */
	if (other->revision <= own->revision || (own->revision < 0 && v->recovery.preliminary))
		return true;
	if (own->revision < 0)
		return rule_no(why,
		    "node %s is at revision %.0f and may be further ahead, because this node's "
		    "revision is unknown; run `etcd-bootstrap recover` on that node",
		    p->key, other->revision);
	return rule_no(why,
	    "node %s is further ahead (revision %.0f, this node %.0f); run `etcd-bootstrap "
	    "recover` on that node to lose fewer writes",
	    p->key, other->revision, own->revision);
}

static bool is_survivor(const struct view *v, const struct probe *p)
{
	return p->cluster == v->data.cluster && !seen_holds(&v->me.urls, p->url);
}

static size_t voters_with_data(const struct view *v, const struct members *list)
{
	size_t count = 0;

	for (size_t i = 0; i < list->n; i++) {
		const struct member *m = &list->at[i];
		bool found = m->id == v->data.member;

		for (size_t j = 0; j < v->nprobes; j++) {
			const struct probe *p = &v->probes[j];

			found = found || (is_survivor(v, p) && seen_any_place(v, &m->urls, p->url));
		}
		count += found && !m->learner;
	}
	return count;
}

bool rule_survivors(const struct view *v, const struct plan *p, struct why *why)
{
	(void)p;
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
			    "or skip this check with `--override survivors`",
			    q->key);
		if (is_survivor(v, q) && !not_ahead(v, q, why))
			return false;
	}
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct members *list = &v->probes[i].list;
		size_t count = voters_with_data(v, list), voters = seen_voters(list);

		if (is_survivor(v, &v->probes[i]) && count >= seen_majority(voters))
			return rule_no(why,
			    "%zu of %zu voters still have their data, which is enough for quorum. "
			    "Start etcd on them and check the peer network. To recover anyway, "
			    "first stop etcd on every other node",
			    count, voters);
	}
	return true;
}

bool rule_recovery_marker(const struct view *v, struct why *why)
{
	uint64_t named = v->marker.cluster;

	if (v->marker.unknown)
		return rule_no(why,
		    "another node may have already recovered: %s. To recover without checking the "
		    "bootstrap marker, pass `--override marker`",
		    v->marker.unknown);
	if (!v->marker.given || named == v->data.cluster || named == rule_recovered(v).cluster ||
	    seen_replaces(v, v->data.cluster, named))
		return true;
	return rule_no(why,
	    "the bootstrap marker shows that another cluster, %" PRIx64
	    ", was created on %s. Finish the recovery on that node. If that cluster is permanently "
	    "lost, pass `--override marker`",
	    named, v->marker.list.n ? v->marker.list.at[0].name : "another node");
}
