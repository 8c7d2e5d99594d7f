/* rules.c - the rules about the present situation rather than about a machine: paused,
 * version, one-at-a-time, rivals.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <stdlib.h>

bool rule_paused(const struct view *v, const struct plan *p, struct why *why)
{
	(void)p;
	if (v->paused)
		return rule_no(why, "changes are paused on this node by the pause file in the "
				    "state directory; run etcd-bootstrap resume to allow them");
	return true;
}

struct version {
	int major, minor;
};

/* The number that s begins with, and what follows it; NULL when there is none. */
static const char *read_number(const char *s, int *number)
{
	char *end;
	long value = strtol(s, &end, 10);

	*number = (int)value;
	return end > s && value >= 0 && value <= 9999 ? end : NULL;
}

static bool parse_version(const char *s, struct version *w)
{
	const char *dot = s ? read_number(s, &w->major) : NULL;

	return dot && *dot == '.' && read_number(dot + 1, &w->minor);
}

static int compare(const struct version *a, const struct version *b)
{
	return a->major != b->major ? a->major - b->major : a->minor - b->minor;
}

/* The highest version that a member with quorum calls the cluster's.  A young cluster says 3.0
 * until it has settled on its members' own. */
static bool cluster_version(const struct view *v, struct version *best)
{
	static const struct version oldest = { 3, 0 };
	bool known = false;
	struct version w, own;

	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *q = &v->probes[i];
		if (q->verdict != QUORUM || q->cluster != v->u ||
		    !parse_version(q->cluster_version, &w))
			continue;
		if (!compare(&w, &oldest) && parse_version(q->version, &own) &&
		    compare(&own, &w) > 0)
			continue;
		if (!known || compare(&w, best) > 0)
			*best = w;
		known = true;
	}
	return known;
}

static bool downgrading(const struct view *v)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].cluster == v->u && v->probes[i].downgrading)
			return true;
	return false;
}

/* A machine that removes a member while no etcd runs on it is about to join itself, so its
 * version counts for a removal as well. */
bool rule_version(const struct view *v, const struct plan *p, struct why *why)
{
	static const struct version learners = { 3, 4 };
	struct version own, theirs = { 0 };

	if (!v->u || (v->data.state == DATA_MEMBER && v->data.cluster != v->u) ||
	    !cluster_version(v, &theirs))
		return true;
	if (p->action & (START | REMOVE) && v->me.running) /* nothing is started for it */
		return true;
	if (p->action & (ADD | REMOVE | REPAIR) && downgrading(v))
		return rule_no(why,
		    "a downgrade of cluster %" PRIx64
		    " is in progress, and etcd accepts no new member meanwhile%s; finish the "
		    "downgrade, or cancel it as in docs/runbooks/upgrade.md",
		    v->u, p->action == REMOVE ? ", not even a replacement for this one" : "");
	if (p->action == ADD && p->learner && compare(&theirs, &learners) < 0)
		return rule_no(why,
		    "cluster %" PRIx64 " runs version %d.%d, which does not support learners; "
		    "upgrade the cluster to etcd 3.4 or later",
		    v->u, theirs.major, theirs.minor);
	if (p->action == START && v->data.unready)
		return rule_no(why, "%s", v->data.unready);
	if (p->action == PROMOTE || !parse_version(v->me.version, &own))
		return true;
	if (own.major != theirs.major || own.minor < theirs.minor || own.minor > theirs.minor + 1)
		return rule_no(why,
		    "this node has etcd %s, but cluster %" PRIx64
		    " runs version %d.%d; install etcd %d.%d or the next minor version",
		    v->me.version, v->u, theirs.major, theirs.minor, theirs.major, theirs.minor);
	return true;
}

/* What was seen before a change says nothing of the membership after it. */
bool rule_one_at_a_time(const struct view *v, const struct plan *p, struct why *why)
{
	(void)p;
	for (size_t i = 0; v->u && i < v->nprobes; i++)
		if (v->probes[i].cluster == v->u && !(v->probes[i].sent > v->changed_at))
			return rule_no(why,
			    "node %s has not been probed since the last membership change, so its "
			    "member list may be outdated; retrying",
			    v->probes[i].key);
	return true;
}

bool rule_rivals(const struct view *v, const struct plan *p, struct why *why)
{
	(void)p;
	if (v->nquorum == 2)
		return rule_no(why,
		    "split brain: two clusters have quorum, %" PRIx64 " and %" PRIx64
		    "; stop etcd in the cluster that the clients do not use, and keep its data",
		    v->ids[0], v->ids[1]);
	for (size_t i = 0; v->nquorum && i < v->nprobes; i++) {
		const struct probe *q = &v->probes[i];
		if (q->verdict == NO_QUORUM && q->cluster != v->ids[0] &&
		    !seen_replaces(v, v->u, q->cluster))
			return rule_no(why,
			    "possible split brain: cluster %" PRIx64
			    " has quorum, but node %s belongs to another cluster, %" PRIx64
			    ". Stop etcd in the cluster that the clients do not use, and keep its "
			    "data",
			    v->ids[0], q->key, q->cluster);
	}
	return true;
}
