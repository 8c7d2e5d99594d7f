/* previous_cluster.c - the rule previous-cluster: an empty cluster must not replace one that had
 * data.  The journal never proves that an action is safe, but it is enough to refuse one.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"

#include <ctype.h>

static void journal_evidence(const struct view *v, struct why *why)
{
	uint64_t former = seen_former_cluster(v), seen = v->seen_cluster;

	/* Old journals lack `seen`, but track members only of a cluster with quorum. */
	if (!seen && v->nasked)
		seen = v->asked_remove[v->nasked - 1].cluster;
	if (former)
		rule_append(why,
		    "the state directory records this node as a member of cluster %" PRIx64
		    " (is its data volume mounted?)",
		    former);
	else if (seen)
		rule_append(
		    why, "the state directory records that cluster %" PRIx64 " had quorum", seen);
	else if (v->ndead || v->npending)
		rule_append(why,
		    "the state directory records members of an earlier cluster that had quorum");
}

bool rule_evidence(const struct view *v, struct why *why)
{
	why->text[0] = '\0';
	journal_evidence(v, why);
	const char *separator = why->text[0] ? ", and " : "";

	if (v->backups.unknown)
		rule_append(why, "%sa backup may exist: %.600s", separator, v->backups.unknown);
	else if (v->backups.newest)
		rule_append(why, "%s%.600s holds backup %s", separator, v->backups.store,
		    v->backups.newest);
	else if (v->data.claim.backup.name)
		rule_append(why, "%sthis node has an unfinished restore of backup %s", separator,
		    v->data.claim.backup.name);
	else if (v->marker.given && !v->marker.confirmed && rule_token_backup(v->marker.token))
		rule_append(why, "%sthe bootstrap marker records an unfinished restore of a backup",
		    separator);
	return why->text[0] != '\0';
}

void rule_remedy(const struct view *v, struct why *why)
{
	const char *command =
	    v->restore_command ? v->restore_command : "etcd-bootstrap restore POLICY latest";

	rule_advise(why, v->backups.unknown ? "repair access to the backup store first. To" : "to");
	rule_append(why,
	    " restore the data, use `%s`. Under `supervise`, start the service on all nodes and "
	    "run `%s --cluster --yes` on one. Otherwise stop the service on "
	    "all nodes and run the first command on each. That loses every write after the "
	    "backup, and stopped or unreachable nodes are not compared with it: first run "
	    "`diagnose` on each",
	    command, command);
	rule_advise(why, "To start empty instead, pass `--override previous-cluster`");
}

bool rule_previous_cluster(const struct view *v, const struct plan *p, struct why *why)
{
	struct why evidence, remedy = { 0 };

	if (v->restore.backup.name) /* the rule restore sees to it that the cluster is not empty */
		return true;
	if (v->rebootstrap || (p->action == NEW && seen_resumes(v)) || !rule_evidence(v, &evidence))
		return true;
	rule_remedy(v, &remedy);
	return rule_no(why, "an empty cluster could replace one that had data: %s. %c%s",
	    evidence.text, toupper((unsigned char)remedy.text[0]), remedy.text + 1);
}
