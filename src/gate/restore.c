/* restore.c - the rule restore: what an automatic restore needs on top of the rules of a bootstrap.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <stdlib.h>
#include <string.h>

/* The token of a restore ends in "-CLUSTER-REVISION-TIME-SHA256". */
enum { REVISION_LENGTH = 20, TIME_LENGTH = 16, SHA256_LENGTH = 64 };

const char *rule_token_backup(const char *token)
{
	size_t length = strlen(token), tail = REVISION_LENGTH + TIME_LENGTH + SHA256_LENGTH + 3;

	if (length <= tail || token[length - tail] != '-' ||
	    strspn(token + length - tail + 1, "0123456789") != REVISION_LENGTH ||
	    strncmp(token + length - SHA256_LENGTH - 2, "Z-", 2) != 0)
		return NULL;
	const char *name = token + length - tail;
	while (name > token && name[-1] != '-')
		name--;
	return name;
}

static bool token_names(const char *token, const struct backup *backup)
{
	const char *name = rule_token_backup(token);
	size_t length = strlen(backup->name);

	return name && !strncmp(name, backup->name, length) && name[length] == '-' &&
	       !strcmp(name + length + 1, backup->sha256);
}

/* Returns whether this is the backup's cluster, or a relative whose data is no newer. */
static bool in_lineage(const struct view *v, uint64_t cluster)
{
	return cluster == v->restore.backup.cluster || seen_has_id(&v->restore.ancestors, cluster);
}

static bool is_newer(const struct backup *a, const struct backup *b)
{
	return a->revision != b->revision ? a->revision > b->revision : a->taken > b->taken;
}

/* Returns whether the store knows every cluster that this node does, and the claimed backup. */
static bool nothing_newer(const struct view *v, struct why *why)
{
	const struct claim *c = &v->data.claim;
	const uint64_t known[] = { seen_former_cluster(v), v->seen_cluster,
		c->founding ? 0 : c->cluster };
	const struct backup *claimed = &c->backup;

	for (size_t i = 0; i < sizeof known / sizeof *known; i++)
		if (known[i] && !in_lineage(v, known[i]))
			return rule_no(why,
			    "the state directory records cluster %" PRIx64
			    ", but the newest backup is of a different cluster, %" PRIx64
			    "; mount the data volume, or run `etcd-bootstrap restore` manually",
			    known[i], v->restore.backup.cluster);
	if (claimed->name && !v->restore.claim_listed && is_newer(claimed, &v->restore.backup))
		return rule_no(why,
		    "backup %s or part of its WAL archive has disappeared from the backup store "
		    "during the restore; put it back, or restore what is left with "
		    "`etcd-bootstrap restore`",
		    claimed->name);
	return true;
}

/* A reservation for a restore is all that is left of the marker that it replaced. */
static bool marker_matches(const struct view *v, struct why *why)
{
	const struct backup *backup = &v->restore.backup;

	if (!v->marker.given || in_lineage(v, v->marker.cluster))
		return true;
	const char *reserved = v->marker.confirmed ? NULL : rule_token_backup(v->marker.token);
	if (reserved && strtoull(reserved, NULL, 16) == backup->cluster &&
	    strncmp(reserved, backup->name, strlen(backup->name)) <= 0)
		return true;
	return rule_no(why,
	    "the bootstrap marker names cluster %" PRIx64
	    ", but backup %s is of another cluster. Start the cluster that the marker names. To "
	    "restore this backup instead, run `etcd-bootstrap restore`",
	    v->marker.cluster, backup->name);
}

static const struct probe *probe_at(const struct probe *probes, size_t count, const char *url)
{
	for (size_t i = 0; i < count; i++)
		if (!strcmp(probes[i].url, url))
			return &probes[i];
	return NULL;
}

/* A timeout must pass here, because that is how a terminated instance looks. */
static bool members_gone(const struct view *v, struct why *why)
{
	for (size_t i = 0; i < v->restore.peer_urls.n; i++) {
		const char *url = v->restore.peer_urls.at[i];
		const struct probe *p = probe_at(v->restore.probes, v->restore.nprobes, url);

		if (!p)
			return rule_no(why,
			    "the backed-up cluster's member at %s has not been probed yet and may "
			    "still be running; retrying",
			    url);
		if (p->cluster && in_lineage(v, p->cluster))
			return rule_no(why,
			    "the backed-up cluster %" PRIx64
			    " is still running at %s; run `etcd-bootstrap diagnose` there, or "
			    "correct the policy key `backup.to` if that is the wrong cluster",
			    p->cluster, url);
		if (!p->cluster && p->tls_error)
			return rule_no(why,
			    "the backed-up cluster's member at %s may still be running, because "
			    "its port is open (the TLS handshake failed). If that host has no etcd "
			    "data, restore manually with `etcd-bootstrap restore`",
			    url);
	}
	return true;
}

static bool no_other_cluster(const struct view *v, uint64_t cluster, struct why *why)
{
	for (size_t i = 0; i < v->nprobes; i++)
		if (v->probes[i].cluster && v->probes[i].cluster != cluster)
			return rule_no(why,
			    "node %s has data of cluster %" PRIx64
			    ", which may be newer than the backup; run `etcd-bootstrap diagnose` "
			    "on that node",
			    v->probes[i].key, v->probes[i].cluster);
	return true;
}

/* The roll call remembers responses, and a download leaves time for a volume to come back.  Only a
 * node that reported ready may refuse connections, as it does just before its etcd starts. */
static bool nodes_reachable(const struct view *v, struct why *why)
{
	for (size_t i = 0; i < v->founding.list.n; i++) {
		const struct founder *f = &v->founding.list.at[i];
		const struct heard *h = seen_heard(v, f->name);
		const struct probe *p =
		    f->urls.n ? probe_at(v->probes, v->nprobes, f->urls.at[0]) : NULL;
		bool ready = h && h->last && h->last->ready;

		if (p && p->holds && !p->cluster)
			return rule_no(why,
			    "node %s has incomplete data, which may be newer than the backup; run "
			    "`etcd-bootstrap diagnose` on that node",
			    f->name);
		if (seen_myself(v, f) ||
		    (p && (p->verdict == WAITING || (p->verdict == REFUSED && ready))))
			continue;
		return rule_no(why,
		    "node %s has not confirmed an empty data directory and may have data; start "
		    "etcd-bootstrap on that node, or terminate its instance if it is permanently "
		    "lost",
		    f->name);
	}
	return true;
}

bool rule_restorable(const struct view *v, struct why *why)
{
	if (v->restore.problem)
		return rule_no(why, "%s", v->restore.problem);
	if (!v->restore.backup.name)
		return rule_no(why, "no backup is selected for an automatic restore; set "
				    "`backup.restore = \"auto\"` in the policy, and point "
				    "`backup.to` at a store that holds a backup");
	if (v->found_refused || v->roll_call_waived)
		return rule_no(why,
		    "every node must confirm that it has no data, but %s disables that check; "
		    "restore manually with `etcd-bootstrap restore`",
		    v->found_refused ? "the policy setting `found = \"refused\"`"
				     : "`--override roll-call`");
	if (!nothing_newer(v, why) || !marker_matches(v, why) || !members_gone(v, why) ||
	    !no_other_cluster(v, 0, why) || !nodes_reachable(v, why))
		return false;
	return !v->restore.alive || rule_no(why, "%s", v->restore.alive);
}

bool rule_restore(const struct view *v, const struct plan *p, struct why *why)
{
	const struct claim *c = &v->data.claim;
	bool starts_etcd = p->action == START || (p->action == NEW && !p->reserve && !p->restore);

	if (starts_etcd && c->backup.name)
		return rule_no(why,
		    "this node is restoring backup %s, but the policy's custom `decide` function "
		    "tried to start an empty etcd; fix that function",
		    c->backup.name);
	if (p->restore && !c->backup.name)
		return rule_no(why,
		    "the policy's custom `decide` function tried to restore a backup that "
		    "this node has not downloaded yet; fix that function");
	if (p->action == START)
		return true;
	if (p->action == NEW && seen_resumes(v))
		return !c->backup.name || v->nquorum || no_other_cluster(v, c->cluster, why);
	if (!p->restore && !v->restore.backup.name)
		return true;
	if (!rule_restorable(v, why))
		return false;
	if (p->action == NEW && v->restore.asking)
		return rule_no(why,
		    "the backed-up cluster may still be running; waiting up to 20 s "
		    "for its answer through the backup store");
	if (starts_etcd || !v->founding.given ||
	    !token_names(v->founding.token, &v->restore.backup))
		return rule_no(why,
		    "the policy's custom `decide` function tried to create a cluster without the "
		    "data of backup %s; fix that function",
		    v->restore.backup.name);
	return true;
}
