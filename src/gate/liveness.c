/* liveness.c - whether the machine of a member, or of a founder, is proven to be gone, by the
 * provider's list: a machine that is merely not listed may be there under another name.
 *
 * Policies get their answers here too (`proposing`).  Those are part of sdk.facts and must not
 * change, so the few conditions that only the gate applies are marked where they occur.
 * SPDX-License-Identifier: MIT
 */
#include "gate/seen.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

const char *seen_incomplete(const struct view *v)
{
	const struct inventory *in = &v->inventory;
	bool me = false;

	if (!in->given)
		return in->why;
	if (!in->complete)
		return "the provider could not confirm that it found every instance; "
		       "`etcd-bootstrap status` shows why";
	for (size_t i = 0; i < in->n; i++) {
		const struct instance *a = &in->at[i];
		me = me || (v->me.id && in->self && !strcmp(in->self, v->me.id) &&
			       !strcmp(a->id, v->me.id));
		if ((a->state == BOOTING || a->state == LIVE) && (!a->url || !a->name))
			return "a running or booting instance has no address yet; if this "
			       "persists, run `etcd-bootstrap status` to see which one";
	}
	return me ? NULL
		  : "this node is not listed by the provider; check the filter in the policy key "
		    "`discover`, and the provider option `self` if it is set";
}

/* A provider that was asked for a machine by id and does not know it may be the wrong one to ask
 * (another region, another account), unless it knows a majority of the others. */
static bool forgotten(const struct view *v, const char *name)
{
	return *name && seen_holds(&v->inventory.forgotten, name) &&
	       seen_known_voters(v) >= seen_majority(seen_voters(v->roster));
}

static bool complete_and_settled(const struct view *v)
{
	return (v->proposing ? v->inventory.complete : !seen_incomplete(v)) && seen_settled(v);
}

bool seen_exhaustive(const struct view *v, const char *name)
{
	return (v->inventory.exhaustive || forgotten(v, name)) && complete_and_settled(v);
}

/* Whether a machine of this name or, for "", at this address is listed, in any state. */
static bool is_listed(const struct view *v, const char *name, const struct texts *urls)
{
	for (size_t i = 0; !*name && i < v->inventory.n; i++)
		if (seen_lives_at(v, &v->inventory.at[i], urls))
			return true;
	return *name && seen_named(v, name);
}

bool seen_scaled_away(const struct view *v, const struct member *m)
{
	char id[sizeof "18446744073709551615"];

	snprintf(id, sizeof id, "%" PRIu64, m->id);
	return seen_holds(&v->inventory.dropped, id);
}

bool seen_known(const struct view *v, const struct member *m)
{
	if (is_listed(v, m->name, &m->urls) || seen_scaled_away(v, m))
		return true;
	return !v->proposing && seen_answers(v, m) && is_listed(v, "", &m->urls);
}

static const char *alive(
    const struct view *v, const char *name, const struct texts *urls, bool absence_counts)
{
	const struct inventory *in = &v->inventory;

	if (!in->given)
		return in->why;
	for (size_t i = 0; i < in->n; i++) {
		const struct instance *a = &in->at[i];
		bool named = *name && a->name && !strcmp(a->name, name);
		if (named && a->state != DEAD)
			return "the provider does not report its instance as terminated";
	}
	if (*name && seen_named(v, name))
		return NULL;
	for (size_t i = 0; i < in->n; i++)
		if (in->at[i].state != DEAD && seen_lives_at(v, &in->at[i], urls))
			return "the provider still lists an instance at its address";
	if (!*name && is_listed(v, name, urls))
		return seen_settled(v) ? NULL
				       : "the instance at its address is terminated, but the "
					 "provider may not list a new one there yet";
	if (!absence_counts)
		return "its instance is not listed, but the provider's list may be stale or "
		       "partial";
	return NULL;
}

const char *seen_alive(const struct view *v, const char *name, const struct texts *urls)
{
	return alive(v, name, urls, seen_exhaustive(v, name));
}

/* A member that was added has no name until it starts, so no provider can be asked for its
 * instance.  An initial member has its name from the beginning, however slow it is. */
const char *seen_member_alive(const struct view *v, const struct member *m)
{
	if (*m->name || m->started)
		return seen_alive(v, m->name, &m->urls);
	return alive(v, m->name, &m->urls, complete_and_settled(v));
}

/* Whether an address of the machine is this name, or a host name that begins with it. */
static bool abbreviates(
    const struct view *v, const struct instance *in, const char *address, const char *name)
{
	size_t n = strlen(name);

	if (strncasecmp(address, name, n) != 0 || (address[n] && address[n] != '.'))
		return false;
	if (!v->proposing)
		return !address[n] || seen_is_name(address);
	bool first_label = in->hostname && !strcmp(address, in->hostname) && !strchr(name, '.');
	return (!address[n] || first_label) && strcspn(address, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") >= n;
}

/* Whether a member of that name is called as the machine is, by anything that the provider says of
 * it; of its host name the first part is enough. */
static bool called(const struct view *v, const struct instance *in, const char *name)
{
	if (!*name)
		return false;
	if (!strcmp(in->id, name) || (in->name && !strcmp(in->name, name)) ||
	    (in->title && !strcmp(in->title, name)))
		return true;
	for (size_t i = 0; i < in->addresses.n; i++)
		if (abbreviates(v, in, in->addresses.at[i], name))
			return true;
	return false;
}

/* Whether the machine is called as a member is, is at its address, or answers as it. */
static bool fits(const struct view *v, const struct instance *in, const struct who *who)
{
	if (called(v, in, who->name) || seen_lives_at(v, in, who->urls))
		return true;
	for (size_t i = 0; who->id && i < v->nprobes; i++)
		if (v->probes[i].member == who->id && !strcmp(v->probes[i].key, in->id))
			return true;
	return false;
}

/* A member runs on one machine: where several fit it, it accounts for none of them. */
static bool is_of(const struct view *v, const struct instance *in, const struct who *who)
{
	const struct inventory *list = &v->inventory;

	if (!fits(v, in, who))
		return false;
	for (size_t i = 0; i < list->n; i++)
		if (&list->at[i] != in && list->at[i].state != DEAD && fits(v, &list->at[i], who))
			return false;
	return true;
}

static bool of_another(const struct view *v, const struct instance *in, const struct who *who)
{
	for (size_t i = 0; !who->others && i < v->roster->n; i++) {
		const struct member *m = &v->roster->at[i];
		const struct who other = { v->u, m->id, m->name, &m->urls, m->started, NULL };
		if (m->id != who->id && is_of(v, in, &other))
			return true;
	}
	for (size_t i = 0; who->others && i < who->others->n; i++) {
		const struct founder *f = &who->others->at[i];
		const struct who other = { who->cluster, 0, f->name, &f->urls, false, who->others };
		if (strcmp(f->name, who->name) != 0 && is_of(v, in, &other))
			return true;
	}
	return false;
}

/* Whether it says itself that it is another member, or that its disk is empty: one that is promised
 * to this cluster may be a member that has never started. */
static bool says_another(const struct view *v, const struct instance *in, const struct who *who)
{
	for (size_t i = 0; i < v->nprobes; i++) {
		const struct probe *p = &v->probes[i];
		if (strcmp(p->key, in->id) != 0)
			continue;
		if (p->verdict == WAITING)
			return p->answer && p->answer->empty &&
			       (who->started || p->answer->claim != who->cluster);
		return p->verdict >= FOUNDING && !who->others && p->cluster == v->u && v->u &&
		       p->member && p->member != who->id;
	}
	return false;
}

/* Whether this machine is that member, or may be, by what its disk holds. */
static bool may_be_me(const struct view *v, const struct who *who)
{
	if (v->data.state == DATA_MEMBER)
		return v->data.cluster == who->cluster && v->data.member == who->id;
	return v->data.state != DATA_EMPTY && v->data.state != DATA_HIDDEN;
}

const struct instance *seen_unmatched(const struct view *v, const struct who *who, size_t from)
{
	if (forgotten(v, who->name))
		return NULL;
	for (size_t i = from; i < v->inventory.n; i++) {
		const struct instance *in = &v->inventory.at[i];
		bool me = v->me.id && !strcmp(in->id, v->me.id);
		if (in->state == DEAD || (me && !may_be_me(v, who)))
			continue;
		bool other = of_another(v, in, who) && !called(v, in, who->name);
		if (me || (!other && !says_another(v, in, who)))
			return in;
	}
	return NULL;
}

const struct instance *seen_stranger(const struct view *v, const struct who *who)
{
	return is_listed(v, who->name, who->urls) ? NULL : seen_unmatched(v, who, 0);
}

bool seen_younger(const struct view *v, const struct member *m)
{
	const struct inventory *in = &v->inventory;
	double read = v->now - (v->clock - in->read);

	if (is_listed(v, m->name, &m->urls))
		return false;
	for (size_t i = 0; !m->started && i < v->npending; i++)
		if (v->pending[i].member == m->id && v->pending[i].at <= read - in->lag)
			return false;
	for (size_t i = 0; i < v->nabsent; i++)
		if (v->absent[i].member == m->id)
			return v->absent[i].at > read - in->lag;
	return true;
}

const struct instance *seen_stranger_to(const struct view *v, const struct member *m)
{
	return seen_stranger(v, &(struct who){ v->u, m->id, m->name, &m->urls, m->started, NULL });
}

const char *seen_other_owner(const struct view *v, const char *name)
{
	bool own_name = v->me.name && !strcmp(name, v->me.name);

	if (v->data.state != DATA_HIDDEN || v->me.running)
		return NULL;
	for (size_t i = 0; v->me.id && i < v->inventory.n; i++) {
		const struct instance *in = &v->inventory.at[i];
		if (in->name && !strcmp(in->name, name) && strcmp(in->id, v->me.id) != 0)
			return in->id;
	}
	return !own_name && seen_holds(&v->inventory.forgotten, name) ? name : NULL;
}

const char *seen_asked_as(const struct view *v, const struct founder *f)
{
	const struct inventory *in = &v->inventory;
	const char *name = NULL;

	for (size_t i = 0; in->given && i < in->n; i++) {
		const struct instance *a = &in->at[i];
		if (a->name && !strcmp(a->name, f->name))
			return f->name;
		if (a->state == DEAD || !seen_lives_at(v, a, &f->urls))
			continue;
		if (name)
			return f->name;
		name = a->name;
	}
	return name && seen_exhaustive(v, f->name) ? name : f->name;
}
