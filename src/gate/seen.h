/* seen.h - pure queries on the view, for the rules.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_GATESEEN_H
#define EB_GATESEEN_H

#include "gate/view.h"

/* clusters.c */
/* Fill in what follows from the facts: u to roster. */
void seen_clusters(struct view *v);
/* The member with this id, or NULL. */
const struct member *seen_member(const struct members *list, uint64_t id);
/* The machine whose member has, or would have, this name, or NULL. */
const struct instance *seen_named(const struct view *v, const char *name);
/* How many of the lists of u's quorum witnesses hold the member. */
size_t seen_listings(const struct view *v, uint64_t id);
/* Whether something of cluster u that may be the member answers. */
bool seen_answers(const struct view *v, const struct member *m);
/* Whether the member was asked and does not answer. */
bool seen_silent(const struct view *v, const struct member *m);
/* Returns the probe in which this member of u has the verdict, or NULL. */
const struct probe *seen_probe(const struct view *v, const struct member *m, enum verdict verdict);
/* Whether the member itself answered so. */
bool seen_as(const struct view *v, const struct member *m, enum verdict verdict);
/* How many of u's voters the provider's list knows, in any state. */
size_t seen_known_voters(const struct view *v);
/* Whether the member is this machine's: by address, name or claim. */
bool seen_mine(const struct view *v, const struct member *m);
/* Whether a majority of u's voters, without this machine, answered for itself. */
bool seen_strong(const struct view *v);
/* Whether the provider's list has been the same for as long as it may trail the truth. */
bool seen_settled(const struct view *v);
/* Whether the list was read in the last FRESH seconds. */
bool seen_fresh(const struct view *v);
/* What the roll call has heard of the machine with this name, or NULL. */
const struct heard *seen_heard(const struct view *v, const char *name);
/* Whether this empty disk is promised to a founding that has begun elsewhere. */
bool seen_resumes(const struct view *v);
/* Whether the probed etcd is bootstrapping the same cluster, and this node never started in it. */
bool seen_begun(const struct view *v, const struct probe *p);
/* Returns the last cluster that this node was a member of, or 0. */
uint64_t seen_former_cluster(const struct view *v);
/* Whether the founder is this machine. */
bool seen_myself(const struct view *v, const struct founder *f);
/* What a person calls it: its name, else its address. */
const char *seen_name(const struct member *m);
/* How many members have a vote. */
size_t seen_voters(const struct members *list);
/* How many voters, but for `except`, answered `quorum` themselves. */
size_t seen_votes(const struct view *v, const struct members *list, uint64_t except);
/* The least majority of n. */
size_t seen_majority(size_t n);
/* Whether the text is one of them. */
bool seen_holds(const struct texts *t, const char *s);
/* Returns whether one of n IDs is this one. */
bool seen_among(const uint64_t *ids, size_t n, uint64_t id);
/* Returns whether a list of decimal IDs has this one. */
bool seen_has_id(const struct texts *ids, uint64_t id);

/* succession.c */
enum { ATTEMPTS = 4 }; /* recoveries of one cluster on one node */
struct recovered {
	uint64_t cluster; /* 0 if this node has used every token */
	char token[40];
};
/* Returns the cluster that a recovery on this node would create. */
struct recovered seen_next_recovery(const struct view *v);
/* Returns whether `cluster` replaced `old`, by restores or recoveries. */
bool seen_replaces(const struct view *v, uint64_t cluster, uint64_t old);
/* Returns whether `cluster` is one that `own` has replaced, or descends from such a one. */
bool seen_shares_origin(const struct view *v, uint64_t cluster, uint64_t own);
/* Returns whether the probe proves quorum: etcd is healthy only after a quorum read, also on a
 * learner or if our login is rejected. */
bool seen_works(const struct probe *p);
/* Returns whether some probe proves that this cluster has quorum. */
bool seen_working(const struct view *v, uint64_t cluster);
/* Returns whether this node's cluster is known to have had quorum since a successor began. */
bool seen_forked(const struct view *v, uint64_t successor);
/* Returns whether the local etcd lost quorum so recently that it may be electing a leader. */
bool seen_electing(const struct view *v);
/* Returns a responding cluster, with or without quorum, that was recovered from the one of this
 * node's data and is no fork; or 0. */
uint64_t seen_recovered(const struct view *v);
/* Returns a successor that has, or was seen to have, quorum, and is no fork; or 0. */
uint64_t seen_superseder(const struct view *v);
/* Returns the successor that probe i shows, or for i = nprobes the recorded one, if it is a fork;
 * or 0. */
uint64_t seen_fork_at(const struct view *v, size_t i);
/* Returns another cluster with the same origin that has quorum, preferably a successor; or 0. */
uint64_t seen_relative(const struct view *v);
/* The cluster of the local data, even if that is damaged; 0 if it is not known. */
uint64_t seen_own_cluster(const struct view *v);

/* hosts.c */
/* Whether two URLs, or bare addresses, are of one host, names resolved. */
bool seen_same_place(const struct view *v, const char *url, const char *other);
/* Whether one of these URLs is of the same host as that URL. */
bool seen_any_place(const struct view *v, const struct texts *urls, const char *url);
/* Whether one of these URLs is of that machine. */
bool seen_lives_at(const struct view *v, const struct instance *in, const struct texts *urls);
/* Whether the host of a URL, or a bare host, is a name and no address. */
bool seen_is_name(const char *url);
/* Whether the member has one of this machine's peer URLs. */
bool seen_at_mine(const struct view *v, const struct member *m);
/* Whether one of the member's URLs, as this machine's own are written, is of this machine: no other
 * is proven of a name that cannot be resolved. */
bool seen_here(const struct view *v, const struct member *m);
/* Whether a name in one of the member's URLs stands for an address of this machine. */
bool seen_named_here(const struct view *v, const struct member *m);

/* liveness.c */
struct who {                           /* a member or a founder, whose machine is looked for */
	uint64_t cluster, id;          /* its own */
	const char *name;              /* "" where it has none */
	const struct texts *urls;      /* its peer URLs */
	bool started;                  /* it has run */
	const struct founders *others; /* of its founding; members: NULL, since all of u count */
};

/* Whether the provider says that a scale-down has removed the member's instance. */
bool seen_scaled_away(const struct view *v, const struct member *m);
/* Whether the provider's list has the member's machine, in any state or as scaled away. */
bool seen_known(const struct view *v, const struct member *m);
/* NULL when complete, else what is missing. */
const char *seen_incomplete(const struct view *v);
/* Returns whether the list would prove a machine of this name gone by not having it. */
bool seen_exhaustive(const struct view *v, const char *name);
/* NULL when the machine of this name and address is dead, or absent from a list that proves it;
 * else why that is not proven.  Absence wants seen_stranger as well. */
const char *seen_alive(const struct view *v, const char *name, const struct texts *urls);
/* Likewise for a member.  If it was added and has never started, the list need not be exhaustive.
 */
const char *seen_member_alive(const struct view *v, const struct member *m);
/* Returns the first listed machine, from that position on, that may be the one that is looked for:
 * it is neither this machine nor another member's, and no empty one.  NULL if there is none. */
const struct instance *seen_unmatched(const struct view *v, const struct who *who, size_t from);
/* Likewise, if the one that is looked for is known to be gone only because the list lacks it. */
const struct instance *seen_stranger(const struct view *v, const struct who *who);
const struct instance *seen_stranger_to(const struct view *v, const struct member *m);
/* Whether the list of machines lacks the member's, and may be older than the member: a provider's
 * list may be true of `lag` seconds before it was read. */
bool seen_younger(const struct view *v, const struct member *m);
/* With hidden data, returns the other instance that the provider knows by this member name, or
 * NULL. */
const char *seen_other_owner(const struct view *v, const char *name);
/* The name of the machine that speaks for a founder: its own, or, when the list proves that no
 * machine has that name any more, of the one at its address. It is the same one, or came after. */
const char *seen_asked_as(const struct view *v, const struct founder *f);

#endif
