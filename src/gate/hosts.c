/* hosts.c - whether two URLs are of one host, and which is this machine's: names are compared
 * with the addresses that they stand for.
 * SPDX-License-Identifier: MIT
 */
#include "gate/seen.h"

#include <string.h>

/* The host of a canonical URL, which always has its port written; brackets are left out, as in a
 * bare address. */
static size_t host_of(const char *url, const char **host)
{
	const char *start = strstr(url, "://");
	const char *colon = strrchr(url, ':');

	*host = start ? start + 3 : url;
	size_t n = start && colon > *host ? (size_t)(colon - *host) : strlen(*host);
	if (n > 2 && **host == '[' && (*host)[n - 1] == ']') {
		++*host;
		n -= 2;
	}
	return n;
}

static bool same_host(const char *url, const char *other)
{
	const char *a, *b;
	size_t n = host_of(url, &a);

	return n == host_of(other, &b) && n && !memcmp(a, b, n);
}

/* The addresses that the host of a URL stands for, when it is a name; else NULL. */
static const struct texts *addresses_of(const struct view *v, const char *url)
{
	const struct inventory *in = &v->inventory;

	for (size_t i = 0; i < in->nplaces; i++)
		if (same_host(in->places[i].host, url))
			return &in->places[i].addresses;
	return NULL;
}

static bool one_of(const struct texts *hosts, const char *url)
{
	for (size_t i = 0; hosts && i < hosts->n; i++)
		if (same_host(hosts->at[i], url))
			return true;
	return false;
}

static bool overlap(const struct texts *hosts, const struct texts *urls)
{
	for (size_t i = 0; urls && i < urls->n; i++)
		if (one_of(hosts, urls->at[i]))
			return true;
	return false;
}

bool seen_same_place(const struct view *v, const char *url, const char *other)
{
	const struct texts *here = addresses_of(v, url), *there = addresses_of(v, other);

	return same_host(url, other) || one_of(here, other) || one_of(there, url) ||
	       overlap(there, here);
}

bool seen_any_place(const struct view *v, const struct texts *urls, const char *url)
{
	for (size_t i = 0; i < urls->n; i++)
		if (seen_same_place(v, urls->at[i], url))
			return true;
	return false;
}

bool seen_lives_at(const struct view *v, const struct instance *in, const struct texts *urls)
{
	if (in->url && seen_any_place(v, urls, in->url))
		return true;
	for (size_t i = 0; i < in->addresses.n; i++)
		if (seen_any_place(v, urls, in->addresses.at[i]))
			return true;
	return false;
}

bool seen_at_mine(const struct view *v, const struct member *m)
{
	return overlap(&m->urls, &v->me.urls);
}

bool seen_named_here(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < m->urls.n; i++)
		if (overlap(&v->me.addresses, addresses_of(v, m->urls.at[i])))
			return true;
	return false;
}

/* Whether two canonical URLs differ in nothing but the host. */
static bool same_port(const char *url, const char *other)
{
	const char *colon = strrchr(url, ':'), *of = strrchr(other, ':');
	size_t scheme = strcspn(url, ":");

	return colon && of && !strcmp(colon, of) && !strncmp(url, other, scheme + 1);
}

bool seen_is_name(const char *url)
{
	const char *host;
	size_t n = host_of(url, &host);

	return n && !memchr(host, ':', n) && strspn(host, "0123456789.") < n;
}

static bool here(const struct view *v, const char *url)
{
	const struct texts *there = addresses_of(v, url);

	if (one_of(&v->me.addresses, url))
		return true;
	return there ? overlap(&v->me.addresses, there) : seen_is_name(url);
}

bool seen_here(const struct view *v, const struct member *m)
{
	for (size_t i = 0; i < m->urls.n; i++)
		for (size_t j = 0; j < v->me.urls.n; j++)
			if (same_port(m->urls.at[i], v->me.urls.at[j]) && here(v, m->urls.at[i]))
				return true;
	return false;
}
