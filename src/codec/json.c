/* json.c - core.json: RFC 8259 and nothing more, straight into Lua values; json_encode.c writes
 * them back.
 *
 * Every id must be exact, so an integer that fits 64 bits is a Lua integer and a larger one is
 * its decimal string; what has a fraction or an exponent is a float.  Doubtful text is refused
 * with the line and column where it goes wrong, a repeated key too: readers that each pick
 * a different one of the two are how checks get bypassed.  null is a light userdata, since a nil
 * would vanish from its table.  Decoded arrays carry the metatable of json.list, so that an
 * empty one is written as [] again.
 * SPDX-License-Identifier: MIT
 */
#include "codec/json.h"

#include "codec/utf8.h"
#include "runtime/core.h"

#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#define DEPTH_MAX 1000 /* C recurses once for each level */

struct reader {
	lua_State *L;
	const char *wrong; /* what is wrong at `at` */
	const char *at, *end;
	int depth; /* levels that may still be opened */
};

static const char too_deep[] = "nesting exceeds the limit";

static bool read_value(struct reader *r);

static bool refuse(struct reader *r, const char *at, const char *wrong)
{
	r->at = at;
	r->wrong = wrong;
	return false;
}

static int peek(const struct reader *r)
{
	return r->at < r->end ? (unsigned char)*r->at : -1;
}

static int skip_space(struct reader *r)
{
	static const char spaces[] = { ' ', '\t', '\n', '\r' };

	while (r->at < r->end && memchr(spaces, *r->at, sizeof spaces))
		r->at++;
	return peek(r);
}

static bool hex4(const char *p, const char *end, uint32_t *value)
{
	char digits[5] = "";

	memcpy(digits, p, end - p < 4 ? 0 : 4);
	*value = (uint32_t)strtoul(digits, NULL, 16);
	return strspn(digits, "0123456789abcdefABCDEF") == 4;
}

/* The bytes of the escape at p, whose character goes to *point; 0 when it is bad. */
static size_t read_escape(const char *p, const char *end, uint32_t *point)
{
	static const char letters[] = "\"\\/bfnrt", values[] = "\"\\/\b\f\n\r\t";
	uint32_t low;

	if (end - p < 2)
		return 0;
	if (p[1] != 'u') {
		const char *found = memchr(letters, p[1], sizeof letters - 1);

		if (found)
			*point = (uint32_t)values[found - letters];
		return found ? 2 : 0;
	}
	if (!hex4(p + 2, end, point))
		return 0;
	if (*point < 0xd800 || *point > 0xdfff)
		return 6;
	if (*point > 0xdbff || end - p < 12 || p[6] != '\\' || p[7] != 'u' ||
	    !hex4(p + 8, end, &low) || low < 0xdc00 || low > 0xdfff)
		return 0;
	*point = 0x10000 + ((*point - 0xd800) << 10) + (low - 0xdc00);
	return 12;
}

/* Find the closing quote; all before it is checked, so that the copy cannot fail. */
static const char *check_string(struct reader *r, bool *escaped)
{
	const char *p = r->at + 1;
	uint32_t point;

	*escaped = false;
	while (p < r->end && *p != '"') {
		bool escape = *p == '\\';
		size_t left = (size_t)(r->end - p);
		size_t n = escape ? read_escape(p, r->end, &point) : utf8_decode(p, left, &point);

		if ((unsigned char)*p < 0x20)
			return refuse(r, p, "unescaped control character in a string"), NULL;
		if (n == 0)
			return refuse(r, p,
				   escape ? "invalid escape sequence in a string"
					  : "invalid UTF-8"),
			       NULL;
		*escaped = *escaped || escape;
		p += n;
	}
	if (p == r->end)
		return refuse(r, p, "unterminated string"), NULL;
	return p;
}

static void push_unescaped(lua_State *L, const char *p, const char *end)
{
	luaL_Buffer b;
	uint32_t point = 0;

	luaL_buffinit(L, &b);
	while (p < end) {
		if (*p != '\\') {
			luaL_addchar(&b, *p++);
			continue;
		}
		p += read_escape(p, end, &point);
		lua_pushfstring(L, "%U", (long)point);
		luaL_addvalue(&b);
	}
	luaL_pushresult(&b);
}

static bool read_string(struct reader *r)
{
	bool escaped;
	const char *first = r->at + 1, *quote = check_string(r, &escaped);

	if (!quote)
		return false;
	if (escaped)
		push_unescaped(r->L, first, quote);
	else
		lua_pushlstring(r->L, first, (size_t)(quote - first));
	r->at = quote + 1;
	return true;
}

/* Skip digits; false when there is none. */
static bool skip_digits(const char **p, const char *end)
{
	const char *first = *p;

	while (*p < end && **p >= '0' && **p <= '9')
		(*p)++;
	return *p > first;
}

static bool read_number(struct reader *r)
{
	const char *p = r->at, *whole = p + (*p == '-');
	bool integer = true;

	p = whole;
	bool valid = skip_digits(&p, r->end) && (*whole != '0' || p - whole == 1);
	if (valid && p < r->end && *p == '.') {
		integer = false;
		p++;
		valid = skip_digits(&p, r->end);
	}
	if (valid && p < r->end && (*p == 'e' || *p == 'E')) {
		integer = false;
		p++;
		if (p < r->end && (*p == '+' || *p == '-'))
			p++;
		valid = skip_digits(&p, r->end);
	}
	if (!valid)
		return refuse(r, r->at, "malformed number");
	lua_stringtonumber(r->L, lua_pushlstring(r->L, r->at, (size_t)(p - r->at)));
	if (!integer && isinf(lua_tonumber(r->L, -1)))
		return refuse(r, r->at, "number out of range for a 64-bit float");
	/* Lua makes a float of an integer beyond 64 bits: that one stays a string. */
	lua_remove(r->L, integer && !lua_isinteger(r->L, -1) ? -1 : -2);
	r->at = p;
	return true;
}

static bool read_word(struct reader *r, const char *word)
{
	size_t n = strlen(word);

	if ((size_t)(r->end - r->at) < n || memcmp(r->at, word, n) != 0)
		return refuse(r, r->at, "expected a value");
	if (*word == 'n')
		lua_pushlightuserdata(r->L, NULL);
	else
		lua_pushboolean(r->L, *word == 't');
	r->at += n;
	return true;
}

static bool read_item(struct reader *r)
{
	if (!read_value(r))
		return false;
	list_append(r->L, -2);
	return true;
}

static bool read_pair(struct reader *r)
{
	if (skip_space(r) != '"')
		return refuse(r, r->at, "expected a key in double quotes");
	const char *key = r->at;
	if (!read_string(r))
		return false;
	lua_pushvalue(r->L, -1);
	if (lua_rawget(r->L, -3) != LUA_TNIL)
		return refuse(r, key, "duplicate key");
	lua_pop(r->L, 1);
	if (skip_space(r) != ':')
		return refuse(r, r->at, "expected a colon after the key");
	r->at++;
	if (!read_value(r))
		return false;
	lua_rawset(r->L, -3);
	return true;
}

static bool read_table(struct reader *r, bool list)
{
	const int last = list ? ']' : '}';

	lua_newtable(r->L);
	if (list)
		luaL_setmetatable(r->L, JSON_LIST);
	r->at++;
	if (skip_space(r) == last) {
		r->at++;
		return true;
	}
	while (list ? read_item(r) : read_pair(r)) {
		int c = skip_space(r);
		if (c != ',' && c != last)
			return refuse(
			    r, r->at, list ? "expected a comma or ]" : "expected a comma or }");
		r->at++;
		if (c == last)
			return true;
	}
	return false;
}

static bool read_value(struct reader *r)
{
	int c = skip_space(r);
	bool ok;

	switch (c) {
	case -1:
		return refuse(r, r->at, "unexpected end of input (the JSON is empty or truncated)");
	case '"':
		return read_string(r);
	case 't':
		return read_word(r, "true");
	case 'f':
		return read_word(r, "false");
	case 'n':
		return read_word(r, "null");
	case '[':
	case '{':
		if (r->depth == 0 || !lua_checkstack(r->L, 8))
			return refuse(r, r->at, too_deep);
		r->depth--;
		ok = read_table(r, c == '[');
		r->depth++;
		return ok;
	default:
		if (c == '-' || (c >= '0' && c <= '9'))
			return read_number(r);
		return refuse(r, r->at, "expected a value");
	}
}

static bool decode(lua_State *L, const char *text, size_t n, int depth)
{
	struct reader r = { .L = L, .at = text, .end = text + n, .depth = depth };
	int top = lua_gettop(L);

	luaL_checkstack(L, 8, NULL);
	luaL_newmetatable(L, JSON_LIST);
	lua_pop(L, 1);
	if (read_value(&r) &&
	    (skip_space(&r) == -1 || refuse(&r, r.at, "trailing characters after the JSON value")))
		return true;
	lua_settop(L, top);
	struct position at = utf8_position(text, (size_t)(r.at - text));
	lua_pushfstring(L, "invalid JSON at line %I, column %I: %s", (lua_Integer)at.line,
	    (lua_Integer)at.column, r.wrong);
	if (r.wrong == too_deep) {
		lua_pushfstring(L, " of %d levels", depth);
		lua_concat(L, 2);
	}
	return false;
}

bool json_decode(lua_State *L, const char *text, size_t n)
{
	return decode(L, text, n, JSON_DEPTH);
}

/* json.decode(text, depth = 64) -> value | nil, message, code */
static int json_decode_lua(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);
	lua_Integer depth = luaL_optinteger(L, 2, JSON_DEPTH);

	require_that(L, depth >= 0 && depth <= DEPTH_MAX,
	    "json.decode: the depth (argument 2) is out of range; expected 0 to 1000");
	if (decode(L, text, n, (int)depth))
		return 1;
	return fail(L, "parse", "%s", lua_tostring(L, -1));
}

/* json.list(table) -> table */
static int json_list(lua_State *L)
{
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	luaL_newmetatable(L, JSON_LIST);
	lua_setmetatable(L, 1);
	return 1;
}

int luaopen_core_json(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "decode", json_decode_lua },
		{ "encode", json_encode },
		{ "list", json_list },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	lua_pushlightuserdata(L, NULL);
	lua_setfield(L, -2, "null");
	return 1;
}
