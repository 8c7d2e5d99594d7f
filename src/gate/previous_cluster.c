/* previous_cluster.c - the rule previous-cluster: an empty cluster must not replace one that had
 * data.  The journal never proves that an action is safe, but it is enough to refuse one.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"
#include "runtime/core.h"

#include <ctype.h>
#include <stdarg.h>
#include <string.h>

__attribute__((format(printf, 2, 3))) static void append(struct why *why, const char *fmt, ...)
{
	size_t used = strlen(why->text);
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text + used, sizeof why->text - used, fmt, ap);
	va_end(ap);
}

/* The journal lists a cluster before etcd starts, and `run` does not stay to see quorum.  So an
 * entry counts as membership unless something shows that this node never took part. */
static bool never_started(const struct view *v, size_t entry)
{
	uint64_t cluster = v->own_clusters[entry];

	if (v->data.claim.given)
		return v->data.claim.founding && v->data.claim.cluster == cluster;
	for (size_t i = 0; v->data.state == DATA_HIDDEN && i < v->nprobes; i++)
		if (v->probes[i].cluster == cluster && seen_begun(v, &v->probes[i]))
			return true;
	return v->data.interrupted && entry == v->nown - 1;
}

uint64_t rule_former_cluster(const struct view *v)
{
	for (size_t i = v->nown; i > 0; i--)
		if (!never_started(v, i - 1))
			return v->own_clusters[i - 1];
	return 0;
}

static void journal_evidence(const struct view *v, struct why *why)
{
	uint64_t former = rule_former_cluster(v), seen = v->seen_cluster;

	/* Old journals lack `seen`, but track members only of a cluster with quorum. */
	if (!seen && v->nasked)
		seen = v->asked_remove[v->nasked - 1].cluster;
	if (former)
		append(why,
		    "the state directory records this node as a member of cluster %" PRIx64
		    " (is its data volume mounted?)",
		    former);
	else if (seen)
		append(
		    why, "the state directory records that cluster %" PRIx64 " had quorum", seen);
	else if (v->ndead || v->npending)
		append(why,
		    "the state directory records members of an earlier cluster that had quorum");
}

bool rule_evidence(const struct view *v, struct why *why)
{
	why->text[0] = '\0';
	journal_evidence(v, why);
	const char *separator = why->text[0] ? ", and " : "";

	if (v->backups.unknown)
		append(why, "%sa backup may exist: %.600s", separator, v->backups.unknown);
	else if (v->backups.newest)
		append(why, "%s%.600s holds backup %s", separator, v->backups.store,
		    v->backups.newest);
	else if (v->data.claim.backup.name)
		append(why, "%sthis node has an unfinished restore of backup %s", separator,
		    v->data.claim.backup.name);
	else if (v->marker.given && !v->marker.confirmed && rule_token_backup(v->marker.token))
		append(why, "%sthe bootstrap marker records an unfinished restore of a backup",
		    separator);
	return why->text[0] != '\0';
}

void rule_remedy(const struct view *v, struct why *why)
{
	const char *command =
	    v->restore_command ? v->restore_command : "etcd-bootstrap restore POLICY latest";

	if (v->backups.unknown)
		append(why, "repair access to the backup store first. ");
	append(why,
	    "%s restore the data, stop the service on all nodes, then run `%s` on each. To start "
	    "empty instead, pass `--override previous-cluster`",
	    v->backups.unknown ? "To" : "to", command);
}

bool rule_previous_cluster(const struct view *v, const struct plan *p, struct why *why)
{
	struct why evidence, remedy = { "" };

	if (v->restore.backup.name) /* the rule restore sees to it that the cluster is not empty */
		return true;
	if (v->rebootstrap || (p->action == NEW && seen_resumes(v)) || !rule_evidence(v, &evidence))
		return true;
	rule_remedy(v, &remedy);
	return rule_no(why, "an empty cluster could replace one that had data: %s. %c%s",
	    evidence.text, toupper((unsigned char)remedy.text[0]), remedy.text + 1);
}
