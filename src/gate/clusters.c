/* clusters.c - what follows from a view, computed again from the raw answers: the one cluster
 * with quorum, which member each machine answers as, and who may vote.
 *
 * Every function here, in hosts.c and in liveness.c prefers "not proven": what is missing is
 * unknown, and what is unknown neither founds a cluster nor removes a member.
 * SPDX-License-Identifier: MIT
 */
#include "gate/field.h"
#include "gate/seen.h"

#include <string.h>

bool seen_holds(const struct texts *t, const char *s)
{
	for (size_t i = 0; i < t->n; i++)
		if (!strcmp(t->at[i], s))
			return true;
	return false;
}

bool seen_among(const uint64_t *ids, size_t n, uint64_t id)
{
	for (size_t i = 0; i < n; i++)
		if (ids[i] == id)
			return true;
	return false;
}

bool seen_has_id(const struct texts *ids, uint64_t id)
{
	uint64_t listed;

	for (size_t i = 0; i < ids->n; i++)
		if (field_parse_id(ids->at[i], &listed) && listed == id)
			return true;
	return false;
}

const struct member *seen_member(const struct members *list, uint64_t id)
{
	for (size_t i = 0; i < list->n; i++)
		if (list->at[i].id == id)
			return &list->at[i];
	return NULL;
}

const struct instance *seen_named(const struct view *v, const char *name)
{
	for (size_t i = 0; i < v->inventory.n; i++)
		if (v->inventory.at[i].name && !strcmp(v->inventory.at[i].name, name))
			return &v->inventory.at[i];
	return NULL;
}

size_t seen_majority(size_t n)
{
	return n / 2 + 1;
}

/* The clusters ---------------------------------------------------------------------------------*/

/* Which of two members has applied more entries; the key decides a tie, so that the same facts
 * always give the same answer. */
static bool knows_more(const struct probe *p, const struct probe *than)
{
	return p->applied != than->applied ? p->applied > than->applied
					   : strcmp(p->key, than->key) < 0;
}

void seen_clusters(struct view *v)
{
	static const struct members nobody;
	const struct probe *best = NULL, **last = &v->witnesses;
	bool separate = false;

	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		separate = separate || p->separate;
		if (p->verdict != QUORUM || (v->nquorum && p->cluster == v->ids[0]) ||
		    v->nquorum == 2)
			continue;
		v->ids[v->nquorum++] = p->cluster;
	}
	if (separate && v->nquorum == 1)
		v->ids[v->nquorum++] = v->ids[0];
	v->u = v->nquorum == 1 ? v->ids[0] : 0;
	for (size_t i = 0; i < v->nprobes; i++) {
		struct probe *p = &v->probes[i];
		if (p->verdict != QUORUM || p->cluster != v->u || !p->list.n)
			continue;
		*last = p;
		last = &p->next;
		v->nwitnesses++;
		if (v->u && (!best || knows_more(p, best)))
			best = p;
	}
	v->roster = best ? &best->list : &nobody;
}

size_t seen_listings(const struct view *v, uint64_t id)
{
	size_t n = 0;

	for (const struct probe *q = v->witnesses; q; q = q->next)
		n += seen_member(&q->list, id) != NULL;
	return n;
}

/* Returns the member as a founding or quorumless etcd of this cluster lists it, or NULL. */
static const struct member *without_quorum(const struct view *v, uint64_t cluster, uint64_t id)
{
	for (size_t i = 0; cluster && i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->cluster != cluster || (p->verdict != NO_QUORUM && p->verdict != FOUNDING))
			continue;
		const struct member *m = seen_member(&p->list, id);
		if (m)
			return m;
	}
	return NULL;
}

/* An etcd of that founding which was killed right after it made its log: it lists nobody yet.  It
 * holds no entry, and neither does this disk, so the two cannot outvote a majority that does. */
static bool founding_blank(const struct view *v, uint64_t cluster)
{
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->verdict == FOUNDING && p->cluster == cluster && !p->list.n)
			return true;
	}
	return false;
}

/* An empty disk that was promised to a founding which has begun elsewhere.  A slot that has started
 * is no such promise: its disk was emptied by hand. */
bool seen_resumes(const struct view *v)
{
	const struct claim *c = &v->data.claim;

	if (v->data.state != DATA_EMPTY || !c->given || !c->founding)
		return false;
	if (v->nquorum) { /* an empty member would join, but a restored one brings its own data */
		const struct member *own = seen_member(v->roster, c->member);
		return c->backup.name && v->u == c->cluster && own && !own->started;
	}
	const struct member *m = without_quorum(v, c->cluster, c->member);
	return m ? !m->started : founding_blank(v, c->cluster);
}

bool seen_begun(const struct view *v, const struct probe *p)
{
	const struct member *mine = seen_member(&p->list, v->founding.member);

	return p->verdict == FOUNDING && v->founding.given && p->cluster == v->founding.cluster &&
	       (mine ? !mine->started : !p->list.n);
}

/* The members ----------------------------------------------------------------------------------*/

const struct probe *seen_probe(const struct view *v, const struct member *m, enum verdict verdict)
{
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->verdict == verdict && p->cluster == v->u && p->member == m->id)
			return p;
	}
	return NULL;
}

bool seen_as(const struct view *v, const struct member *m, enum verdict verdict)
{
	return m->id && seen_probe(v, m, verdict);
}

/* An etcd of the cluster at the member's address that does not say who it is may be the member. */
bool seen_answers(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (p->verdict < FOUNDING || (p->cluster && p->cluster != v->u))
			continue;
		if (p->member ? p->member == m->id : seen_any_place(v, &m->urls, p->url))
			return true;
	}
	return false;
}

bool seen_silent(const struct view *v, const struct member *m)
{
	bool asked = false;

	for (size_t i = 0; i < v->nprobes; i++)
		asked = asked || seen_any_place(v, &m->urls, v->probes[i].url);
	return asked && !seen_answers(v, m);
}

size_t seen_known_voters(const struct view *v)
{
	size_t n = 0;

	for (size_t i = 0; i < v->roster->n; i++)
		n += !v->roster->at[i].learner && seen_known(v, &v->roster->at[i]);
	return n;
}

const char *seen_name(const struct member *m)
{
	return *m->name ? m->name : m->urls.n ? m->urls.at[0] : "unnamed";
}

bool seen_mine(const struct view *v, const struct member *m)
{
	const struct claim *c = &v->data.claim;

	return seen_at_mine(v, m) || (*m->name && v->me.name && !strcmp(m->name, v->me.name)) ||
	       (c->given && c->cluster == v->u && c->member == m->id);
}

bool seen_myself(const struct view *v, const struct founder *f)
{
	return v->me.name && !strcmp(f->name, v->me.name);
}

size_t seen_voters(const struct members *list)
{
	size_t n = 0;

	for (size_t i = 0; i < list->n; i++)
		n += !list->at[i].learner;
	return n;
}

size_t seen_votes(const struct view *v, const struct members *list, uint64_t except)
{
	size_t n = 0;

	for (size_t i = 0; i < list->n; i++) {
		const struct member *m = &list->at[i];
		n += !m->learner && m->id != except && seen_as(v, m, QUORUM);
	}
	return n;
}

/* Must hold for the list of every member that has quorum: a list that is out of date could have a
 * smaller majority. */
bool seen_strong(const struct view *v)
{
	for (const struct probe *q = v->witnesses; q; q = q->next) {
		const struct members *list = &q->list;
		size_t votes = 0;
		for (size_t j = 0; j < list->n; j++) {
			const struct member *m = &list->at[j];
			votes += !m->learner && !seen_mine(v, m) && m->id != v->data.member &&
				 seen_as(v, m, QUORUM);
		}
		if (votes < seen_majority(seen_voters(list)))
			return false;
	}
	return v->roster->n;
}

/* The machines ---------------------------------------------------------------------------------*/

bool seen_settled(const struct view *v)
{
	const struct inventory *in = &v->inventory;

	return in->given && in->read - in->same_since >= in->lag;
}

bool seen_fresh(const struct view *v)
{
	return v->inventory.given && v->clock - v->inventory.read <= FRESH;
}

const struct heard *seen_heard(const struct view *v, const char *name)
{
	for (size_t i = 0; i < v->roll_call.n; i++)
		if (!strcmp(v->roll_call.at[i].name, name))
			return &v->roll_call.at[i];
	return NULL;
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

uint64_t seen_former_cluster(const struct view *v)
{
	for (size_t i = v->nown; i > 0; i--)
		if (!never_started(v, i - 1))
			return v->own_clusters[i - 1];
	return 0;
}
