/* yaml.c - core.yaml: builds Lua values from the events of libyaml's parser.
 *
 * It reads one YAML 1.1 document as PyYAML's safe_load does, including aliases and merge keys; of
 * two equal keys the last wins.  Keys, booleans and dates stay strings.  null is json.null, and a
 * sequence is a json.list.  An alias shares its anchor's table but counts with all of its nodes,
 * so that callers can walk the result in bounded time.
 * SPDX-License-Identifier: MIT
 */
#include "codec/json.h"
#include "codec/utf8.h"
#include "runtime/core.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#define DIGITS "0123456789"
#define MAX_BYTES (16 << 20)
#define MAX_DEPTH 64
#define MAX_NODES 1000000

/* Stack slots of yaml_decode: the value and the node count of each anchor. */
enum { ANCHORS = 3, ANCHOR_NODES };

struct reader {
	lua_State *L;
	yaml_parser_t parser;
	yaml_event_t event;
	lua_Integer nodes;
	const char *problem;
	yaml_mark_t mark;
};

static bool push_node(struct reader *r, int depth, bool is_key);

static bool refuse(struct reader *r, const char *problem)
{
	r->problem = problem;
	r->mark = r->event.start_mark;
	return false;
}

static bool advance(struct reader *r)
{
	yaml_event_delete(&r->event);
	if (yaml_parser_parse(&r->parser, &r->event))
		return true;
	r->problem = r->parser.problem ? r->parser.problem : "the YAML parser ran out of memory";
	r->mark = r->parser.problem_mark;
	return false;
}

static bool count_nodes(struct reader *r, lua_Integer n)
{
	r->nodes += n;
	return r->nodes <= MAX_NODES ||
	       refuse(r, "the expanded document exceeds the limit of 1000000 values");
}

static bool is_sequence(lua_State *L)
{
	if (!lua_istable(L, -1) || !lua_getmetatable(L, -1))
		return false;
	lua_pop(L, 1);
	return true;
}

/* YAML 1.1 requires the point, and the sign of an exponent. */
static bool is_float(const char *p)
{
	p += strspn(p, DIGITS);
	if (*p++ != '.')
		return false;
	p += strspn(p, DIGITS);
	return !*p || (strchr("eE", *p) && (p[1] == '+' || p[1] == '-'));
}

/* Pushes nothing and returns false unless the text is a number that Lua can hold. */
static bool push_number(lua_State *L, const char *text)
{
	int sign = *text == '-' ? -1 : 1;
	char digits[72] = "", *end;
	size_t n = 0;

	text += *text == '-' || *text == '+';
	if (!strspn(text, DIGITS) || strlen(text) >= sizeof digits || strpbrk(text, " \t\nX"))
		return false;
	for (; *text; text++)
		if (*text != '_')
			digits[n++] = *text;
	bool binary = strncmp(digits, "0b", 2) == 0 && strspn(digits + 2, "01");
	errno = 0;
	if (is_float(digits))
		lua_pushnumber(L, sign * strtod(digits, &end));
	else if (binary)
		lua_pushinteger(L, sign * strtoll(digits + 2, &end, 2));
	else
		lua_pushinteger(L, sign * strtoll(digits, &end, 0));
	if (!errno && !*end)
		return true;
	lua_pop(L, 1);
	return false;
}

static void push_scalar(const struct reader *r, bool is_key)
{
	static const char *const nulls[] = { "", "~", "null", "Null", "NULL", NULL };
	const char *text = (const char *)r->event.data.scalar.value;
	const char *tag = (const char *)r->event.data.scalar.tag;
	bool typed = tag ? strcmp(tag, YAML_STR_TAG) != 0 : r->event.data.scalar.plain_implicit;

	if (typed && !is_key && is_one_of(text, nulls))
		lua_pushlightuserdata(r->L, NULL);
	else if (!typed || is_key || !push_number(r->L, text))
		lua_pushlstring(r->L, text, r->event.data.scalar.length);
}

static bool push_alias(struct reader *r)
{
	const char *anchor = (const char *)r->event.data.alias.anchor;

	if (lua_getfield(r->L, ANCHORS, anchor) == LUA_TNIL)
		return refuse(r, "undefined or recursive alias; define the anchor (&name) before "
				 "the alias (*name) that uses it");
	lua_getfield(r->L, ANCHOR_NODES, anchor);
	lua_Integer nodes = lua_tointeger(r->L, -1);
	lua_pop(r->L, 1);
	return count_nodes(r, nodes);
}

static bool push_sequence(struct reader *r, int depth)
{
	lua_newtable(r->L);
	luaL_setmetatable(r->L, JSON_LIST);
	for (lua_Integer i = 1; advance(r); i++) {
		if (r->event.type == YAML_SEQUENCE_END_EVENT)
			return true;
		if (!push_node(r, depth, false))
			return false;
		lua_rawseti(r->L, -2, i);
	}
	return false;
}

/* Pops a mapping and copies the keys that the table at `target` lacks. */
static bool merge_mapping(struct reader *r, int target)
{
	lua_State *L = r->L;
	int source = lua_gettop(L);

	if (!lua_istable(L, source) || is_sequence(L))
		return refuse(r, "the merge key << requires a mapping or a list of mappings");
	for (lua_pushnil(L); lua_next(L, source); lua_settop(L, source + 1)) {
		lua_pushvalue(L, source + 1);
		if (lua_rawget(L, target) != LUA_TNIL)
			continue;
		lua_pushvalue(L, source + 1);
		lua_pushvalue(L, source + 2);
		lua_rawset(L, target);
	}
	lua_pop(L, 1);
	return true;
}

static bool merge(struct reader *r, int target)
{
	if (!is_sequence(r->L))
		return merge_mapping(r, target);
	for (lua_Integer i = 1; lua_rawgeti(r->L, -1, i) != LUA_TNIL; i++)
		if (!merge_mapping(r, target))
			return false;
	return true;
}

static bool push_mapping(struct reader *r, int depth)
{
	lua_newtable(r->L);
	for (int table = lua_gettop(r->L); advance(r); lua_settop(r->L, table)) {
		const yaml_event_t *key = &r->event;

		if (key->type == YAML_MAPPING_END_EVENT)
			return true;
		bool merges = key->type == YAML_SCALAR_EVENT && key->data.scalar.plain_implicit &&
			      strcmp((const char *)key->data.scalar.value, "<<") == 0;
		if (!push_node(r, depth, true))
			return false;
		if (!lua_tostring(r->L, -1))
			return refuse(
			    r, "a mapping key must be a string, not a list, a mapping or null");
		if (!advance(r) || !push_node(r, depth, false))
			return false;
		if (!merges)
			lua_rawset(r->L, table);
		else if (!merge(r, table))
			return false;
	}
	return false;
}

/* Pushes the anchor of the node that starts at the current event, or nil. */
static bool push_anchor(struct reader *r)
{
	static const char *const tags[] = { "!", YAML_NULL_TAG, YAML_BOOL_TAG, YAML_STR_TAG,
		YAML_INT_TAG, YAML_FLOAT_TAG, YAML_TIMESTAMP_TAG, YAML_SEQ_TAG, YAML_MAP_TAG,
		NULL };
	/* The events of scalars, sequences and mappings all start with these two fields. */
	const char *anchor = (const char *)r->event.data.scalar.anchor;
	const char *tag = (const char *)r->event.data.scalar.tag;

	lua_pushstring(r->L, anchor);
	return !tag || is_one_of(tag, tags) ||
	       refuse(r, "unsupported tag; quote a value that starts with !");
}

/* Pushes the node that starts at the current event, and stops at its last event. */
static bool push_node(struct reader *r, int depth, bool is_key)
{
	yaml_event_type_t type = r->event.type;
	lua_Integer before = r->nodes;

	luaL_checkstack(r->L, 12, NULL);
	if (type == YAML_ALIAS_EVENT)
		return push_alias(r);
	if (!count_nodes(r, 1) || !push_anchor(r))
		return false;
	if (type == YAML_SCALAR_EVENT)
		push_scalar(r, is_key);
	else if (depth == MAX_DEPTH)
		return refuse(r, "nesting exceeds the limit of 64 levels");
	else if (!(type == YAML_MAPPING_START_EVENT ? push_mapping : push_sequence)(r, depth + 1))
		return false;
	const char *anchor = lua_tostring(r->L, -2);
	if (anchor) {
		lua_pushvalue(r->L, -1);
		lua_setfield(r->L, ANCHORS, anchor);
		lua_pushinteger(r->L, r->nodes - before);
		lua_setfield(r->L, ANCHOR_NODES, anchor);
	}
	lua_remove(r->L, -2);
	return true;
}

static bool push_document(struct reader *r)
{
	bool seen = false;

	lua_pushlightuserdata(r->L, NULL); /* the value of an empty stream */
	while (advance(r)) {
		if (r->event.type == YAML_STREAM_END_EVENT)
			return true;
		if (r->event.type != YAML_DOCUMENT_START_EVENT)
			continue;
		if (seen)
			return refuse(
			    r, "expected a single document, but a second one starts here");
		seen = true;
		if (!advance(r) || !push_node(r, 0, false))
			return false;
	}
	return false;
}

static void release_reader(void *object)
{
	struct reader *r = object;

	yaml_event_delete(&r->event);
	yaml_parser_delete(&r->parser);
}

/* yaml.decode(text) -> value | nil, message, code */
static int yaml_decode(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);

	if (n > MAX_BYTES)
		return fail(L, "parse",
		    "cannot parse YAML: the document has %zu bytes, which exceeds the limit of %d "
		    "bytes",
		    n, MAX_BYTES);
	lua_settop(L, 1);
	struct reader *r = new_scoped(L, release_reader, sizeof *r);
	*r = (struct reader){ .L = L };
	lua_newtable(L);
	lua_newtable(L);
	if (!yaml_parser_initialize(&r->parser))
		return fail(L, "io", "cannot parse YAML: out of memory");
	yaml_parser_set_input_string(&r->parser, (const unsigned char *)text, n);
	if (push_document(r))
		return 1;
	struct position at = { r->mark.line + 1, r->mark.column + 1 };
	if (r->parser.error == YAML_READER_ERROR) /* an encoding error has only an offset */
		at = utf8_position(
		    text, r->parser.problem_offset < n ? r->parser.problem_offset : n);
	return fail(
	    L, "parse", "invalid YAML at line %zu, column %zu: %s", at.line, at.column, r->problem);
}

int luaopen_core_yaml(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "decode", yaml_decode },
		{ NULL, NULL },
	};

	luaL_newmetatable(L, JSON_LIST);
	luaL_newlib(L, functions);
	return 1;
}
