/* succession.c - which cluster replaced which, and the rule superseded.
 *
 * A recovered cluster starts with one member and the token "recovered-OLD_ID-ATTEMPT".  etcd hashes
 * that and the member's peer URL into the cluster ID, so any node can verify which cluster it
 * replaced, without a login or shared storage.  The token is part of the protocol between releases.
 * What a restore replaced is known only from the timeline records, which the facts carry.
 *
 * Invariant: without an order, a successor never stops a cluster that has had quorum since that
 * successor began.  The two are a fork, which only an operator ends.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/etcd.h"
#include "gate/field.h"
#include "gate/rules.h"

#include <stdio.h>
#include <string.h>

enum { MAX_URLS = 32 };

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

/* Returns whether `cluster` was created from `old` by one or two recoveries. */
static bool recovered_from(const struct view *v, uint64_t cluster, uint64_t old)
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

bool seen_replaces(const struct view *v, uint64_t cluster, uint64_t old)
{
	for (size_t i = 0; i < v->nancestry; i++)
		if (v->ancestry[i].cluster == cluster && seen_has_id(&v->ancestry[i].replaced, old))
			return true;
	return recovered_from(v, cluster, old);
}

bool seen_works(const struct probe *p)
{
	return p->verdict == QUORUM || p->verdict == LEARNER || p->healthy;
}

bool seen_working(const struct view *v, uint64_t cluster)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].cluster == cluster && seen_works(&v->probes[i]))
			return true;
	return false;
}

static bool is_listed(const struct view *v, const struct probe *p)
{
	for (size_t i = 0; i < v->inventory.n; i++)
		if (v->inventory.at[i].url && !strcmp(v->inventory.at[i].url, p->url))
			return true;
	return false;
}

uint64_t seen_own_cluster(const struct view *v)
{
	return v->data.state == DATA_DAMAGED ? v->damaged_cluster : v->data.cluster;
}

/* The address matters, because a restore that was practised elsewhere is a descendant too. */
static bool shows_successor(const struct view *v, const struct probe *p)
{
	uint64_t own = seen_own_cluster(v);

	return seen_works(p) && (is_listed(v, p) ? seen_replaces(v, p->cluster, own)
						 : recovered_from(v, p->cluster, own));
}

bool seen_forked(const struct view *v, uint64_t successor)
{
	if (successor == v->order.successor)
		return false;
	if (seen_working(v, seen_own_cluster(v)) || seen_has_id(&v->forks, successor))
		return true;
	for (size_t i = 0; i < v->nbegan; i++)
		if (v->began[i].member == successor && v->quorum_at > v->began[i].at)
			return true;
	return false;
}

bool seen_electing(const struct view *v)
{
	return !v->order.successor && v->me.running && v->quorum_lost >= 0 &&
	       v->quorum_lost < ELECTION_GRACE;
}

uint64_t seen_recovered(const struct view *v)
{
	uint64_t found = 0;

	for (size_t i = 0; v->data.state == DATA_MEMBER && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if ((!found || seen_works(p)) && recovered_from(v, p->cluster, v->data.cluster) &&
		    !seen_forked(v, p->cluster))
			found = p->cluster;
	}
	return found;
}

uint64_t seen_superseder(const struct view *v)
{
	if (v->order.successor)
		return v->order.successor;
	if (v->data.state != DATA_MEMBER)
		return v->data.state == DATA_DAMAGED && v->repair.cluster ? v->superseded_by : 0;
	for (size_t i = 0; i < v->nprobes; i++)
		if (shows_successor(v, &v->probes[i]) && !seen_forked(v, v->probes[i].cluster))
			return v->probes[i].cluster;
	return v->superseded_by && !seen_forked(v, v->superseded_by) ? v->superseded_by : 0;
}

uint64_t seen_fork_at(const struct view *v, size_t i)
{
	bool shows = i < v->nprobes && shows_successor(v, &v->probes[i]);
	uint64_t successor = shows ? v->probes[i].cluster : i == v->nprobes ? v->superseded_by : 0;

	return v->data.state == DATA_MEMBER && successor && seen_forked(v, successor) ? successor
										      : 0;
}

bool seen_shares_origin(const struct view *v, uint64_t cluster, uint64_t own)
{
	for (size_t i = 0; cluster != own && i < v->nancestry; i++) {
		const struct texts *replaced = &v->ancestry[i].replaced;
		uint64_t ancestor;

		for (size_t j = 0; v->ancestry[i].cluster == own && j < replaced->n; j++)
			if (field_parse_id(replaced->at[j], &ancestor) &&
			    seen_replaces(v, cluster, ancestor))
				return true;
	}
	return seen_replaces(v, own, cluster);
}

/* Invariant: damaged data is given up only for a serving successor of its cluster.  It cannot be
 * compared with the other side of a fork. */
uint64_t seen_relative(const struct view *v)
{
	bool damaged = v->data.state == DATA_DAMAGED && !v->data.misconfigured;
	uint64_t found = 0;

	for (size_t i = 0; (damaged || v->data.state == DATA_MEMBER) && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];

		if (shows_successor(v, p) && !(damaged && seen_forked(v, p->cluster)))
			return p->cluster;
		if (!damaged && seen_works(p) && p->cluster &&
		    (p->cluster == v->superseded_by ||
			seen_shares_origin(v, p->cluster, v->data.cluster)))
			found = found ? found : p->cluster;
	}
	return found;
}

/* An ID is never reused: a member from the first use would rejoin with different entries. */
struct recovered seen_next_recovery(const struct view *v)
{
	for (int attempt = 1; v->me.urls.n && attempt <= ATTEMPTS; attempt++) {
		struct recovered r = derive(v->data.cluster, v->me.urls.at[0], attempt);
		bool used = r.cluster == v->seen_cluster || r.cluster == v->superseded_by ||
			    seen_has_id(&v->recovery.taken, r.cluster) ||
			    seen_among(v->own_clusters, v->nown, r.cluster);

		if (!used)
			return r;
	}
	return (struct recovered){ 0 };
}

bool rule_superseded(const struct view *v, const struct plan *p, struct why *why)
{
	bool recorded =
	    p->action == REPAIR && v->superseded_by; /* a start lifts the record first */
	uint64_t successor = recorded ? v->superseded_by : seen_superseder(v);

	if (!successor || (p->action == START && v->me.running))
		return true;
	if (v->order.successor && !seen_working(v, successor))
		return rule_no(why,
		    "this node has stopped so that cluster %" PRIx64
		    " can replace its own; finish or cancel that `--cluster` command first",
		    successor);
	return rule_no(why,
	    "this node's cluster %" PRIx64 " was replaced by cluster %" PRIx64
	    ". To join it, run `etcd-bootstrap recover --rejoin --yes`. If that cluster is "
	    "permanently lost, restore its backup, or pass `--override superseded` to use this "
	    "node's older data",
	    v->data.cluster ? v->data.cluster : v->repair.cluster, successor);
}
