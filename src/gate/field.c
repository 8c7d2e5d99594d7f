/* field.c - typed access to the fields of the facts table.
 * SPDX-License-Identifier: MIT
 */
#include "gate/field.h"
#include "runtime/core.h"

#include <stdlib.h>
#include <string.h>

#define INVALID "internal error: core.gate got an invalid facts field `%s`: expected "

static void expect(struct reader *r, int type, const char *what)
{
	if (r->lenient && type == LUA_TSTRING) {
		luaL_tolstring(r->L, -1, NULL);
		lua_copy(r->L, -1, -2);
		list_append(r->L, r->anchor);
	} else if (r->lenient && type == LUA_TTABLE && !lua_istable(r->L, -1)) {
		lua_newtable(r->L);
		lua_replace(r->L, -2);
	} else if (!r->lenient && lua_type(r->L, -1) != type) {
		luaL_error(r->L, INVALID "a %s, got %s", what, lua_typename(r->L, type),
		    luaL_typename(r->L, -1));
	}
}

/* Pushes a field and returns true, or pushes nothing if it is missing. */
static bool push(struct reader *r, const char *key, int type)
{
	if (lua_getfield(r->L, -1, key) == LUA_TNIL && !(r->lenient && type == LUA_TTABLE)) {
		lua_pop(r->L, 1);
		return false;
	}
	expect(r, type, key);
	return true;
}

void *field_allocate(struct reader *r, size_t n, size_t size)
{
	void *p = lua_newuserdatauv(r->L, n ? n * size : 1, 0);

	memset(p, 0, n ? n * size : 1);
	list_append(r->L, r->anchor);
	return p;
}

/* Zero bytes are escaped: C compares up to the first, so the string would equal its own prefix. */
static const char *text_on_top(struct reader *r, const char *what)
{
	luaL_Buffer b;
	size_t n;

	expect(r, LUA_TSTRING, what);
	const char *s = lua_tolstring(r->L, -1, &n);
	if (strlen(s) == n)
		return s;
	luaL_buffinit(r->L, &b);
	for (size_t i = 0; i < n; i++)
		luaL_addstring(&b, s[i] ? (char[]){ s[i], '\0' } : "\\0\x7f");
	luaL_pushresult(&b);
	s = lua_tostring(r->L, -1);
	list_append(r->L, r->anchor);
	return s;
}

const char *field_text(struct reader *r, const char *key)
{
	const char *s = lua_getfield(r->L, -1, key) == LUA_TNIL ? NULL : text_on_top(r, key);

	lua_pop(r->L, 1);
	return s;
}

const char *field_string(struct reader *r, const char *key)
{
	const char *s = field_text(r, key);

	return s ? s : "";
}

bool field_flag(struct reader *r, const char *key)
{
	if (!push(r, key, LUA_TBOOLEAN))
		return false;
	bool flag = lua_toboolean(r->L, -1);
	lua_pop(r->L, 1);
	return flag;
}

bool field_number(struct reader *r, const char *key, double *x)
{
	if (!push(r, key, LUA_TNUMBER))
		return false;
	*x = lua_tonumber(r->L, -1);
	lua_pop(r->L, 1);
	return true;
}

bool field_parse_id(const char *s, uint64_t *id)
{
	char *end;

	if (*s < '0' || *s > '9' || strlen(s) > 20)
		return false;
	*id = strtoull(s, &end, 10);
	return !*end && (strlen(s) < 20 || strcmp(s, "18446744073709551615") <= 0);
}

uint64_t field_as_id(struct reader *r, const char *s, const char *what)
{
	uint64_t id = 0;

	if (s && !field_parse_id(s, &id))
		luaL_error(r->L, INVALID "a decimal id, got '%s'", what, s);
	return id;
}

uint64_t field_id(struct reader *r, const char *key)
{
	if (!r->lenient)
		return field_as_id(r, field_text(r, key), key);
	uint64_t hash = 0xcbf29ce484222325; /* FNV-1a: invented IDs are only ever compared */
	for (const char *s = field_string(r, key); *s; s++)
		hash = (hash ^ (unsigned char)*s) * 0x100000001b3;
	return hash;
}

bool field_enter(struct reader *r, const char *key)
{
	luaL_checkstack(r->L, 21, "facts");
	return push(r, key, LUA_TTABLE);
}

void field_require(struct reader *r, const char *key)
{
	if (!field_enter(r, key))
		luaL_error(r->L, INVALID "a table, got nil", key);
}

void field_check_entry(struct reader *r, const char *what)
{
	if (r->lenient)
		expect(r, LUA_TTABLE, what);
	else if (!lua_istable(r->L, -1))
		luaL_error(
		    r->L, INVALID "tables as entries, got %s", what, luaL_typename(r->L, -1));
}

void field_element(struct reader *r, size_t i, const char *what)
{
	lua_geti(r->L, -1, (lua_Integer)i + 1);
	field_check_entry(r, what);
}

struct texts field_list(struct reader *r, const char *what)
{
	struct texts t = { 0 };

	expect(r, LUA_TTABLE, what);
	t.n = (size_t)luaL_len(r->L, -1);
	t.at = field_allocate(r, t.n, sizeof *t.at);
	for (size_t i = 0; i < t.n; i++) {
		lua_geti(r->L, -1, (lua_Integer)i + 1);
		t.at[i] = text_on_top(r, what);
		lua_pop(r->L, 1);
	}
	return t;
}

struct texts field_texts(struct reader *r, const char *key)
{
	if (!field_enter(r, key))
		return (struct texts){ 0 };
	struct texts t = field_list(r, key);
	lua_pop(r->L, 1);
	return t;
}

const char *field_key(struct reader *r, const char *what)
{
	lua_pushvalue(r->L, -2);
	const char *s = text_on_top(r, what);
	lua_pop(r->L, 1);
	return s;
}

struct texts field_values(struct reader *r, const char *key)
{
	struct texts t = { 0 };

	if (!field_enter(r, key))
		return t;
	t.at = field_allocate(r, count_keys(r->L, -1), sizeof *t.at);
	for (lua_pushnil(r->L); lua_next(r->L, -2); lua_pop(r->L, 1))
		t.at[t.n++] = text_on_top(r, key);
	lua_pop(r->L, 1);
	return t;
}
