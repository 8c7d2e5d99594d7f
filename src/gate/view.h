/* view.h - what the gate sees: the facts as C reads them, without opinions.
 *
 * Texts are borrowed from the Lua tables, or from copies in the view's anchor.  An id that was not
 * given is 0, and what is missing is unknown.  Times are seconds on the monotonic clock, except
 * where the wall clock is named.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_GATEVIEW_H
#define EB_GATEVIEW_H

#include <inttypes.h>
#include <lua.h>
#include <stdbool.h>
#include <stddef.h>

struct texts {
	const char **at;
	size_t n;
};

struct member {            /* of a cluster, as one of its lists has it */
	uint64_t id;       /* as etcd computed it */
	const char *name;  /* "" before its first start */
	struct texts urls; /* its peer URLs, canonical */
	bool learner;      /* it has no vote */
	bool started;      /* it has published client URLs, so it has run */
};

struct members {
	struct member *at;
	size_t n;
};

struct founder {           /* of a founding list: a member before there is a cluster */
	const char *name;  /* of the member that it becomes */
	struct texts urls; /* its peer URLs, canonical */
};

struct founders {
	struct founder *at;
	size_t n;
};

struct answer {              /* of a machine that waits, to the roll call */
	const char *name;    /* of the member that it would be */
	bool empty;          /* its data directory is */
	bool ready;          /* it has claimed the founding and is not withdrawing */
	uint64_t cluster;    /* that its list of machines would found */
	uint64_t claim;      /* the cluster that its disk is promised to */
	struct texts counts; /* names of those whom it counts on */
};

enum verdict { UNKNOWN, REFUSED, WAITING, FOUNDING, NO_QUORUM, LEARNER, QUORUM };

struct progress { /* see RaftProgress in lua/restore/recovery/ranking.lua; -1 is unknown */
	double committed, revision, term, last, applied_term;
	bool blank; /* a joiner that has received nothing */
};

struct probe {                       /* what answered at one address */
	const char *key;             /* id of the listed machine there, else the peer URL */
	const char *url;             /* the peer URL that was asked */
	const char *version;         /* of the etcd there, NULL when not said */
	const char *cluster_version; /* of its cluster, NULL when not said */
	enum verdict verdict;        /* what it is */
	bool downgrading;            /* its cluster is on its way to an older version */
	bool tls_error;              /* something listens, but the TLS handshake failed */
	uint64_t cluster, member;    /* ids that it says of itself */
	double sent;                 /* when it was asked */
	double applied;              /* index of the last entry that it has applied, -1: not said */
	bool healthy;             /* it passed its health check, although the verdict is unknown */
	struct progress progress; /* only during recover */
	struct members list;      /* of members, as it gave it */
	struct answer *answer;    /* to the roll call, NULL without one */

	uint64_t holds;     /* the cluster of its data, even if that is too incomplete to start */
	uint64_t leader;    /* as it knows it, or 0 */
	bool separate;      /* another etcd has its cluster ID, but separate data */
	bool outvoted;      /* a majority that agrees holds other data */
	bool disputed;      /* its data differs from another member's, and no majority decides */
	const char *digest; /* HashKV with the revisions that it covers, or NULL */
	bool alarmed;       /* the cluster has an alarm of any kind */
	uint64_t *corrupt;  /* the members that CORRUPT alarms name */
	size_t ncorrupt;    /* how many */

	const struct probe *next; /* in view.witnesses */
};

enum state { ODD, BOOTING, LIVE, LEAVING, DEAD };

struct instance {               /* a machine of the provider's list */
	const char *id;         /* the provider's */
	const char *name;       /* of the member that it would be, or NULL */
	const char *url;        /* the peer URL that it would have, or NULL */
	const char *title;      /* what the provider calls it, or NULL */
	struct texts addresses; /* all of them, host names too */
	const char *hostname;   /* the one that is its host name, or NULL */
	enum state state;       /* ODD: a word that is not known */
};

struct place {                  /* what a host name stands for; one without an entry is not known */
	const char *host;       /* as it stands in a URL */
	struct texts addresses; /* that it was resolved to */
};

struct inventory {              /* the provider's list */
	bool given;             /* it was read */
	bool complete;          /* the provider says that nothing is missing */
	bool exhaustive;        /* who is not in it is gone */
	struct place *places;   /* host names, resolved */
	size_t nplaces;         /* how many */
	struct texts forgotten; /* names asked for by id that the provider does not know any more */
	struct texts dropped;   /* scaled_away: decimal IDs of members beyond the desired size */
	const char *self;       /* id of this machine, or NULL */
	const char *why;        /* it was not read */
	double lag;             /* seconds by which the provider may trail the truth */
	double read;            /* when it was read */
	double same_since;      /* when it was first read as it is now */
	struct instance *at;    /* the machines */
	size_t n;               /* how many */
};

struct heard {            /* of one machine, in this run's roll call */
	const char *name; /* of the machine's member */
	struct answer
	    *empty;          /* the first for the present list that did not count on this machine */
	struct answer *last; /* the last */
	struct answer *
	    proof; /* one that was asked for after this machine withdrew, and did not count on it */
	double proof_sent; /* when it was asked for */
};

struct backup {
	const char *name;   /* NULL if there is none */
	const char *sha256; /* of the stored file */
	uint64_t cluster;   /* that it was taken of */
	double revision;    /* that it has at least */
	double taken;       /* on the wall clock */
};

struct claim {                /* what an empty disk is promised to become */
	bool given;           /* there is one */
	bool founding;        /* of a cluster that is being founded; else of one that was joined */
	uint64_t cluster;     /* id of that cluster */
	uint64_t member;      /* id of the member */
	struct founders list; /* of a founding: all of them */
	struct backup backup; /* the initial contents, if the bootstrap is a restore */
};

enum data { DATA_UNKNOWN, DATA_EMPTY, DATA_MEMBER, DATA_DAMAGED, DATA_HIDDEN };

struct removal { /* that this machine has asked for, whatever came of it */
	uint64_t cluster, member;
};

struct since {           /* a member that has not started, or whose machine is not listed */
	uint64_t member; /* its id */
	double at;       /* when it was first seen so, on the wall clock */
};

struct ancestry {
	uint64_t cluster;
	struct texts replaced; /* IDs of the clusters that it replaced */
};

struct position { /* the end of a Raft log */
	bool given;
	double term, index;
};

struct view {
	double now;                       /* on the wall clock */
	double clock;                     /* on the monotonic clock */
	struct {                          /* this machine */
		const char *id;           /* the provider's, or NULL */
		const char *name;         /* of the member that it is or would be, or NULL */
		const char *version;      /* of the etcd that would be started, or NULL */
		struct texts urls;        /* its peer URLs, canonical */
		struct texts addresses;   /* all of this machine's */
		const char *uncovered;    /* why its certificate would not do at these URLs */
		bool running;             /* an etcd answers on its own ports */
		uint64_t cluster, member; /* of that etcd */
	} me;
	struct inventory inventory;       /* who the machines are */
	struct probe *probes;             /* one for each address that was asked */
	size_t nprobes;                   /* how many */
	struct {                          /* this machine's disk */
		enum data state;          /* what the data directory holds */
		const char *path;         /* for messages; the policy key if there is no path */
		const char *why;          /* more about it, for messages */
		uint64_t cluster, member; /* that the data is of */
		bool unused;              /* the log holds its founding and nothing else */
		bool blank;               /* the member joined, and has received nothing */
		const char *standalone;   /* its peer URL if it lists no other member, or NULL */
		const char *incomplete;   /* why a member's data must not start, or NULL */
		bool interrupted;         /* etcd created its database and stopped before its WAL */
		bool locked;              /* some process has the database open */
		bool misconfigured;       /* damaged, but a wrong path or mount would explain it */
		double applied;           /* index of the database's last entry, 0 if unknown */
		struct founders founders; /* of the founding in the log */
		struct claim claim;       /* what a disk is promised to that has saved nothing */
		double claimed;           /* when that was written, on the wall clock */
		const char *unready;      /* why a newer etcd must not start on it yet, or NULL */
		struct {                  /* the member of a start without peers */
			uint64_t member;  /* or 0 */
			const char *name; /* that it had then */
		} trial;
	} data;
	struct {                          /* what the machines would found now */
		bool given;               /* the list allows one */
		uint64_t cluster, member; /* ids that etcd would compute from it */
		struct founders list;     /* who would found */
		const char *token;        /* the cluster token */
	} founding;
	struct {                      /* what is remembered outside of the machines */
		bool configured;      /* the policy names one */
		bool given;           /* it exists */
		bool confirmed;       /* its cluster has had quorum */
		const char *unknown;  /* why it could not be read, or NULL */
		uint64_t cluster;     /* that it remembers */
		struct founders list; /* who founded it */
		const char *token;    /* its cluster token */
	} marker;
	struct {                     /* what this run has heard */
		uint64_t cluster;    /* that its answers are for */
		bool withdrawn;      /* this machine takes its claim back */
		double withdrawn_at; /* since when */
		struct heard *at;    /* the other machines */
		size_t n;            /* how many */
	} roll_call;
	struct {                     /* the policy's backup store */
		const char *store;   /* its location, or NULL if there is none */
		const char *newest;  /* name of its newest complete backup, or NULL */
		const char *unknown; /* why it could not be listed, or NULL */
	} backups;
	struct {                        /* the automatic restore that replaces an empty bootstrap */
		struct backup backup;   /* the selected one */
		bool claim_listed;      /* the store still has the backup of this node's claim */
		const char *problem;    /* why none is usable, or NULL */
		struct texts ancestors; /* IDs of the related clusters that have no newer data */
		struct texts peer_urls; /* of its members */
		struct probe *probes;   /* of those URLs */
		size_t nprobes;         /* how many */
		const char *alive;      /* why the old cluster counts as alive, or NULL */
		bool asking;            /* it may still answer through the store */
	} restore;
	struct {                      /* digests of etcd.token; each field may be NULL */
		const char *own;      /* this node's */
		const char *recorded; /* by the coordinator of the cluster with quorum */
		const char *unknown;  /* why that could not be read */
		const char *present;  /* like `own`, but also if it is the default */
		const char *former;   /* under which this node was a member */
		bool successor;       /* it has moved its data aside to join that cluster */
	} token;
	struct {                  /* a cluster to which nothing but an address leads */
		uint64_t cluster; /* or 0 */
		const char *url;
		bool remembered; /* otherwise it is an instance's secondary address */
	} unproven;
	const char *state_dir;        /* for messages, or NULL */
	const char *restore_command;  /* for messages, or NULL */
	bool rebootstrap;             /* an empty cluster may replace a previous one */
	uint64_t configured;          /* the member for which hidden data was last started */
	uint64_t seen_cluster;        /* the last cluster known to have had quorum */
	size_t ndead;                 /* members that the journal records as dead */
	struct removal *asked_remove; /* removals that this machine has asked for */
	size_t nasked;                /* how many */
	uint64_t *own_clusters;       /* that this machine has been started for */
	size_t nown;                  /* how many */
	struct since *pending;        /* members that have not started */
	size_t npending;              /* how many */
	struct since *absent;         /* members whose machines the list lacks */
	size_t nabsent;               /* how many */
	uint64_t *added;              /* members that this run has added */
	size_t nadded;                /* how many */
	bool found_refused;    /* the policy founds by refused connections, not by roll call */
	bool refused;          /* all other machines refuse connections */
	double refused_since;  /* since when */
	bool has_desired;      /* the provider or the policy says how many machines are wanted */
	double desired;        /* how many */
	bool resize;           /* keep.resize is set */
	bool paused;           /* the file `pause` exists */
	bool proposing;        /* the view of a policy, which permits nothing; see liveness.c */
	bool roll_call_waived; /* the rule roll-call is overridden */
	double changed_at;     /* when the last permit for a change was taken, -1e9: never */

	struct {
		struct progress own;
		const char *competitor; /* another node that is running recover, or NULL */
		bool preliminary;       /* the WAL has not been replayed yet */
		bool electing;          /* a leader election may still succeed */
		bool corrupt;           /* a CORRUPT alarm names this member */
		double ceiling;         /* the highest revision that this node's data can have */
		const char *backup;     /* the store's best one, or NULL */
		double needed;          /* the revision that is as good as that */
		const char *restore_command; /* for messages */
		const char *newer_original;  /* a node ahead of the backup restored here, or NULL */
		const char *forked;          /* the backup of the other side of a fork, or NULL */
		bool alive;                  /* the cluster has answered through the store */
		struct texts taken;          /* cluster IDs that the store or the marker knows */
	} recovery;
	struct {
		uint64_t cluster;  /* that damaged data belongs to, or 0 */
		const char *cause; /* why the caller holds the data to be wrong, or NULL */
		bool stopped;      /* etcd was running, and is stopped for this repair */
		bool irreversible; /* etcd is running, but could not start again */
		bool unanimous;    /* the data is only known to differ from some member's */
		bool preliminary;  /* etcd may still be running */
		bool unlisted;     /* nothing would lead the emptied node back to its cluster */
		double spare;      /* bytes that stay free after the copy */
	} repair;
	struct {
		uint64_t successor;    /* that an order names for this node's cluster, or 0 */
		struct position limit; /* the longest log that may be moved aside */
		struct position log;   /* this node's */
	} order;
	struct ancestry *ancestry; /* of the clusters that were seen, from timeline records */
	size_t nancestry;          /* how many */
	uint64_t superseded_by;    /* the successor that the state directory records, or 0 */
	uint64_t damaged_cluster;  /* the cluster that damaged data is from, or 0 */
	struct texts forks;        /* the successors that are recorded as forks */
	struct since *began;       /* when each successor began; `member` is its cluster ID */
	size_t nbegan;             /* how many */
	double quorum_at;          /* when this node's cluster last had quorum, on the wall clock */
	double quorum_lost;        /* seconds since the local etcd lost it, or -1 */

	/* what follows from the above, see clusters.c */
	uint64_t u;                    /* the one cluster id with quorum, 0 where none or two */
	size_t nquorum;                /* clusters with quorum; two can have one id */
	uint64_t ids[2];               /* the first two of them */
	const struct probe *witnesses; /* the probes of u that have quorum and a member list */
	size_t nwitnesses;             /* how many */
	const struct members *roster;  /* of the witness of u that has applied most */
};

/* Seconds that the rules and the decision table share; Lua reads them by gate.seconds(). */
#define FRESH 10      /* that a list of machines may be old when a cluster is founded on it */
#define REFUSING 30   /* that all others refuse connections, for found = "refused" */
#define UNSTARTED 900 /* that a learner may take until its first start; then anybody removes it */
#define PROMISED 450  /* after which it is not started any more, since a removal may come late */
#define ELECTION_GRACE 30 /* that an etcd without quorum runs on beside a successor */

/* view.c: read the facts at index 1 of an otherwise disposable stack; raises on a caller's
 * bug.  What the view borrows is kept by the facts and by a table that this pushes. */
struct view view_read(lua_State *L);

/* Likewise reads what a policy's question needs, and returns the member at index 2.  It is lenient,
 * because a user's spec may leave out fields and invent IDs.  The view borrows `roster`. */
struct member view_read_query(lua_State *L, struct view *v, struct members *roster);

#endif
