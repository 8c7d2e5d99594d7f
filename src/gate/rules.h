/* rules.h - the rules between a plan and its permit: private to the files gate*.c.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_GATERULES_H
#define EB_GATERULES_H

#include "gate/seen.h"

enum action {
	CLAIM = 1 << 0,
	NEW = 1 << 1,
	ADD = 1 << 2,
	REMOVE = 1 << 3,
	PROMOTE = 1 << 4,
	UPDATE = 1 << 5,
	ASIDE = 1 << 6,
	START = 1 << 7,
	STANDBY = 1 << 8,
	WAIT = 1 << 9,
	FAIL = 1 << 10,
	LEAVE = 1 << 11, /* this machine's own member is removed: leave and retire */
	RECOVER = 1 << 12,
	REJOIN = 1 << 13,
	REPAIR = 1 << 14,
	CHANGES = ADD | REMOVE | PROMOTE | UPDATE | LEAVE,
};

struct plan {
	enum action action; /* one of them */
	uint64_t member;    /* whom it is done to, 0 where that is nobody in particular */
	bool learner;       /* of ADD: the newcomer has no vote yet */
	bool reserve;       /* of NEW: its marker alone, before all else */
	bool retire;        /* of LEAVE: proposed by a policy, so the rule resize applies */
	bool restore;       /* of NEW: install the claimed backup instead of starting empty */
	bool ordered;       /* REJOIN follows an order; RECOVER issues one */
};

struct why {
	char text[4096]; /* a sentence: what was seen, and what to do next */
	bool standalone; /* it also says what cannot be done */
	size_t steps[4]; /* where each step of the advice begins in the text */
	size_t nsteps;
};

/* The rules.  Each is a pure function of view
 * and plan: true, or false and why, a sentence that says what was seen and what to do next. */
bool rule_paused(const struct view *v, const struct plan *p, struct why *why);
bool rule_version(const struct view *v, const struct plan *p, struct why *why);
bool rule_one_at_a_time(const struct view *v, const struct plan *p, struct why *why);
bool rule_rivals(const struct view *v, const struct plan *p, struct why *why);
bool rule_incomplete_list(const struct view *v, const struct plan *p, struct why *why);
bool rule_desired_size(const struct view *v, const struct plan *p, struct why *why);
bool rule_leaving(const struct view *v, const struct plan *p, struct why *why);
bool rule_previous_cluster(const struct view *v, const struct plan *p, struct why *why);
bool rule_restore(const struct view *v, const struct plan *p, struct why *why);
bool rule_roll_call(const struct view *v, const struct plan *p, struct why *why);
bool rule_claim(const struct view *v, const struct plan *p, struct why *why);
bool rule_marker(const struct view *v, const struct plan *p, struct why *why);
bool rule_amnesia(const struct view *v, const struct plan *p, struct why *why);
bool rule_data_dir(const struct view *v, const struct plan *p, struct why *why);
bool rule_not_proven_dead(const struct view *v, const struct plan *p, struct why *why);
bool rule_quorum_after(const struct view *v, const struct plan *p, struct why *why);
bool rule_foreign_cluster(const struct view *v, const struct plan *p, struct why *why);
bool rule_pending(const struct view *v, const struct plan *p, struct why *why);
bool rule_resize(const struct view *v, const struct plan *p, struct why *why);
bool rule_recovery(const struct view *v, const struct plan *p, struct why *why);
bool rule_survivors(const struct view *v, const struct plan *p, struct why *why);
bool rule_repair(const struct view *v, const struct plan *p, struct why *why);
bool rule_repair_needed(const struct view *v, const struct plan *p, struct why *why);
bool rule_one_repair(const struct view *v, const struct plan *p, struct why *why);
bool rule_agreement(const struct view *v, const struct plan *p, struct why *why);
bool rule_superseded(const struct view *v, const struct plan *p, struct why *why);

/* why.c */
/* A rule's no: keeps the sentence and returns false. */
bool rule_no(struct why *why, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Likewise, for a sentence that says what cannot be done. */
bool rule_cannot(struct why *why, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Begins the next step of the advice as a new sentence.  What precedes the first is the fault. */
void rule_advise(struct why *why, const char *advice);
void rule_append(struct why *why, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* data_dir.c: the slot that an etcd without data, or with data that cannot be seen, would take. */
const struct member *rule_slot(const struct view *v, uint64_t *cluster);
/* data_dir.c: whether hidden data may be a successor's empty disk instead of this member's.  etcd
 * must then get no peers, so that it starts only on a WAL. */
bool rule_withholds_peers(const struct view *v, const struct member *m);

/* recovery.c */
/* The rule marker, for a recovery. */
bool rule_recovery_marker(const struct view *v, struct why *why);

/* repair.c: the rule survivors, for a repair. */
bool rule_repair_survivors(const struct view *v, struct why *why);

/* previous_cluster.c: returns whether a cluster may have existed, and describes the evidence. */
bool rule_evidence(const struct view *v, struct why *why);
/* Appends the two ways past previous-cluster: the restore command and the override. */
void rule_remedy(const struct view *v, struct why *why);

/* restore.c: returns whether the selected backup may be restored once the roll call is complete. */
bool rule_restorable(const struct view *v, struct why *why);
/* Returns the "NAME-SHA256" that ends the token of a restore, or NULL for any other token. */
const char *rule_token_backup(const char *token);

/* Refuses unless the provider's list is complete, settled and fresh. */
bool rule_current_list(const struct view *v, struct why *why);

#endif
