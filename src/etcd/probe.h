/* probe.h - one probing of many addresses: etcd.c runs it, targets.c keeps the addresses,
 * requests.c talks and verdict.c judges.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_ETCDPROBE_H
#define EB_ETCDPROBE_H

#include "etcd/etcd.h"
#include "http/http.h"
#include "runtime/loop.h"

#define ETCD_URL 512 /* room of a canonical one */

/* Where things stand on the stack of the waiting coroutine. */
enum { OPTIONS = 1, RESULTS, PEER_LISTS, CLIENT_LISTS, ASKED, OPERATION };

enum kind { PROBE, LISTS, ASK };

enum question {
	MEMBERS,
	VERSIONS,
	BOOTSTRAP,
	DOWNGRADE,
	HEALTH,
	LIST_V3,
	LIST_V3BETA,
	LIST_V3ALPHA,
	LIST_V2,
	STATUS,
	SELF,
	CONDITION,
	READ
};

enum outcome { ASKING, FINE, REFUSED, SILENT, UNHEALTHY, FAILED };

struct line {
	struct transfer transfer;
	struct target *target;
	struct line *next; /* in the queue of the answered */
	const char *base;  /* of the port */
	enum question question;
	enum outcome outcome;
	bool queued;
	const char *code, *connect_error; /* the second only if no connection was made */
	const char *tls_failure;
	char why[600];
};

struct target {
	struct target *next;
	struct probing *op;
	lua_Integer index;                             /* in RESULTS and the lists */
	char peer_url[ETCD_URL], client_url[ETCD_URL]; /* canonical; the second may be empty */
	struct line peer, client;
	double sent, at;
	double share; /* of the operation's times that it gets */
	bool begun, settled;
	bool brief; /* only its health and its list are asked for, at the client port */
	/* what was seen */
	bool peer_listed, listed, healthy, learner, decided, undecided, waiting, downgrading, login;
	bool misnamed;   /* the roll call responded with another name */
	bool incomplete; /* a supervisor responded that its data cannot start */
	bool leaderless; /* with peer_optional: health was false, and the list was requested */
	bool excusable;  /* health false gave no reason, or an alarm */
	char peer_cluster[ETCD_ID], peer_member[ETCD_ID];
	struct etcd_status status;             /* of the client port */
	char version[32], cluster_version[32]; /* of the peer port */
	const char *api;
};

struct probing {
	struct op op;
	enum kind kind;
	struct tls tls, peer_tls;
	const char *authorization; /* the header line for client ports, or NULL */
	double connect_timeout, timeout;
	unsigned http_port; /* of every client URL; 0: as it is given */
	bool learn;
	bool peer_optional; /* the peer port may be closed to this host */
	int learnt;
	size_t open, flying;                      /* targets not settled; of these begun */
	struct target *targets, **tail, *waiting; /* all; the end; the first not begun */
	struct line *answered, **last;
};

/* targets.c: calls none of the others */
/* Note the target on top of the stack, {key=, name=, peer_url=, client_url=}; pops it. */
void etcd_add(lua_State *L, struct probing *p, bool learnt);
/* Add every member of the list on top at a peer URL that nobody has asked yet. */
void etcd_learn(lua_State *L, struct probing *p);
/* Where the client URL, which is canonical, speaks HTTP. */
void etcd_http_url(const struct probing *p, char url[ETCD_URL]);
/* Push the member of lists[t] with that id, or, without an id, at the target's peer URL. */
bool etcd_push_member(lua_State *L, const struct target *t, int lists, const char *id);

/* requests.c: calls targets.c */
/* Ask the next question on a line; the first one begins its transfer. */
void etcd_send(struct line *l, enum question question);
/* Read the answer to the question, or why there is none, and ask on where there is more to ask. */
void etcd_answered(lua_State *L, struct line *l);
void etcd_hang_up(struct line *l, enum outcome outcome);
/* Hang up for a reason. */
void etcd_give_up(struct line *l, const char *code, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* verdict.c: calls both */
/* Fill in the result on top of the stack. */
void etcd_report(lua_State *L, struct target *t);

#endif
