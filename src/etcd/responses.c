/* responses.c - reads what etcd and the roll call answer, strictly: a body of another shape than
 * theirs is bad, never half believed.  Touches no network.
 * SPDX-License-Identifier: MIT
 */
#include "codec/json.h"
#include "etcd/etcd.h"
#include "net/net.h"
#include "runtime/core.h"

#include <lauxlib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Names of a member's fields in the three forms of a list. */
static const struct form {
	const char *id;
	int base;     /* of ids that are text */
	bool wrapped; /* the list stands in a field of an object */
} forms[] = {
	[ETCD_PEER] = { "id", 10, false },
	[ETCD_GATEWAY] = { "ID", 10, true },
	[ETCD_V2] = { "id", 16, true },
};

/* As fit, and is false. */
#define bad(why, n, ...) (fit(why, n, __VA_ARGS__), false)

/* Copy the words of text that fit into n bytes, on one line and printable. */
static void excerpt(const char *text, size_t length, char *out, size_t n)
{
	size_t at = 0, word = 0; /* the end; that of the last whole word */

	for (size_t i = 0; i < length; i++) {
		char c = text[i];
		if (c == ' ' || c == '\t' || c == '\r' || c == '\n') {
			word = at;
			continue;
		}
		if (at + 6 > n) {
			at = word ? word : at;
			memcpy(out + at, "...", 3);
			at += 3;
			break;
		}
		if (word && word == at)
			out[at++] = ' ';
		out[at++] = (char)(c > ' ' && c < 0x7f ? c : '?');
	}
	out[at] = '\0';
}

/* Push the body's value, which must be a table. */
static bool decode(lua_State *L, const char *body, size_t length, char *why, size_t n)
{
	char words[100];

	excerpt(body ? body : "", length, words, sizeof words);
	if (!*words)
		return bad(why, n, "empty body");
	if (*words == '<')
		return bad(why, n, "HTML instead of JSON: %s", words);
	if (!json_decode(L, body, length)) {
		fit(why, n, "%s: %s", lua_tostring(L, -1), words);
	} else if (!lua_istable(L, -1)) {
		fit(why, n, "expected a JSON object or list, got %s", words);
	} else {
		return true;
	}
	lua_pop(L, 1);
	return false;
}

static bool absent(lua_State *L, int i)
{
	return lua_isnil(L, i) || lua_islightuserdata(L, i);
}

/* The id in field key of the table on top; "" when the field is absent. */
static bool get_id(lua_State *L, const char *key, int base, char id[ETCD_ID])
{
	bool ok = true;
	size_t n;

	*id = '\0';
	lua_getfield(L, -1, key);
	if (lua_isinteger(L, -1) && base == 10) {
		lua_Integer v = lua_tointeger(L, -1);
		ok = v > 0;
		snprintf(id, ETCD_ID, LUA_INTEGER_FMT, v);
	} else if (lua_type(L, -1) == LUA_TSTRING) {
		const char *text = lua_tolstring(L, -1, &n);
		ok = etcd_id(text, n, base, id);
	} else {
		ok = absent(L, -1);
	}
	lua_pop(L, 1);
	return ok;
}

/* The text in field key of the table on top, copied if it fits. */
static bool get_text(lua_State *L, const char *key, char *out, size_t n)
{
	size_t length = 0;

	lua_getfield(L, -1, key);
	bool ok = absent(L, -1) || lua_type(L, -1) == LUA_TSTRING;
	const char *text = ok ? lua_tolstring(L, -1, &length) : NULL;
	excerpt(text ? text : "", length, out, n);
	lua_pop(L, 1);
	return ok;
}

static bool get_flag(lua_State *L, const char *key, bool *value)
{
	lua_getfield(L, -1, key);
	bool ok = absent(L, -1) || lua_isboolean(L, -1);
	*value = lua_toboolean(L, -1) && lua_isboolean(L, -1);
	lua_pop(L, 1);
	return ok;
}

/* Push two lists out of field key of the entry on top: the URLs that can be used, in canonical
 * form, and all of them as they are advertised.  etcd takes some where nobody can be asked, such as
 * port 0 or a socket's path: those are in the second list alone.  *odd: the two are not the same.
 */
static bool push_urls(lua_State *L, const char *key, bool *odd, char *why, size_t n)
{
	char url[512];

	lua_getfield(L, -1, key);
	int from = lua_gettop(L);
	if (!lua_istable(L, from) && !absent(L, from))
		return bad(why, n, "a member's %s is not a list", key);
	lua_Unsigned count = lua_istable(L, from) ? lua_rawlen(L, from) : 0;
	lua_createtable(L, (int)count, 0);
	lua_createtable(L, (int)count, 0);
	*odd = false;
	for (lua_Unsigned i = 1; i <= count; i++) {
		size_t length;
		if (lua_rawgeti(L, from, (lua_Integer)i) != LUA_TSTRING)
			return bad(why, n, "a URL in a member's %s is not a string", key);
		const char *text = lua_tolstring(L, -1, &length);
		bool usable = net_canonical(text, length, url, sizeof url);
		*odd = *odd || !usable || strcmp(text, url) != 0;
		lua_rawseti(L, from + 2, (lua_Integer)i);
		if (!usable)
			continue;
		lua_pushstring(L, url);
		list_append(L, from + 1);
	}
	lua_remove(L, from);
	return true;
}

/* The same for both ports, into the member that stands at index `entry`, below the entry on top. */
static bool set_urls(lua_State *L, int entry, char *why, size_t n)
{
	bool odd = false;

	if (!push_urls(L, "peerURLs", &odd, why, n))
		return false;
	if (!lua_rawlen(L, -1))
		return bad(why, n, "a member has no peerURLs");
	if (!odd)
		lua_pop(L, 1);
	else
		lua_setfield(L, entry, "advertised");
	lua_setfield(L, entry, "peer_urls");
	if (!push_urls(L, "clientURLs", &odd, why, n))
		return false;
	lua_pushboolean(L, lua_rawlen(L, -1) > 0); /* whether or not one of them can be used */
	lua_setfield(L, entry, "started");
	lua_pop(L, 1);
	lua_setfield(L, entry, "client_urls");
	return true;
}

/* Push a Member out of the entry on top. */
static bool push_member(lua_State *L, const struct form *form, int seen, char *why, size_t n)
{
	int entry = lua_gettop(L);
	char id[ETCD_ID], name[512];
	bool learner;

	if (!lua_istable(L, entry) || !get_id(L, form->id, form->base, id) || !*id)
		return bad(why, n, "a member has no valid `%s` field", form->id);
	if (lua_getfield(L, seen, id) != LUA_TNIL)
		return bad(why, n, "duplicate member ID %llx", strtoull(id, NULL, 10));
	lua_pop(L, 1);
	lua_pushboolean(L, true);
	lua_setfield(L, seen, id);
	if (!get_text(L, "name", name, sizeof name) || !get_flag(L, "isLearner", &learner))
		return bad(why, n, "a member's `name` or `isLearner` field has the wrong type");
	lua_createtable(L, 0, 8);
	put_string(L, "id", id);
	if (lua_getfield(L, entry, "name") != LUA_TSTRING)
		lua_pushliteral(L, "");
	lua_setfield(L, entry + 1, "name");
	lua_settop(L, entry + 1);
	put_boolean(L, "learner", learner);
	lua_insert(L, entry); /* the member below its entry */
	if (!set_urls(L, entry, why, n))
		return false;
	lua_settop(L, entry);
	return true;
}

static bool read_header(lua_State *L, struct etcd_status *who)
{
	lua_getfield(L, -1, "header");
	bool ok = lua_istable(L, -1) && get_id(L, "cluster_id", 10, who->cluster_id) &&
		  get_id(L, "member_id", 10, who->member_id);
	lua_pop(L, 1);
	return ok && *who->cluster_id && *who->member_id;
}

/* An etcd that was killed right after it made its log comes back knowing nobody (seen with 3.4). */
static bool says_null(const char *body, size_t length)
{
	while (length && body[length - 1] == '\n')
		length--;
	return length == 4 && memcmp(body, "null", 4) == 0;
}

bool etcd_read_members(lua_State *L, enum etcd_form form, const char *body, size_t length,
    struct etcd_status *who, char *why, size_t n)
{
	int top = lua_gettop(L);

	luaL_checkstack(L, 20, NULL);
	lua_newtable(L); /* the result */
	if (form == ETCD_PEER && says_null(body, length))
		return true;
	lua_newtable(L); /* ids seen */
	bool ok = decode(L, body, length, why, n);
	if (ok && form == ETCD_GATEWAY && !read_header(L, who))
		ok = bad(why, n, "no cluster ID or member ID");
	if (ok && forms[form].wrapped) {
		lua_getfield(L, -1, "members");
		lua_replace(L, top + 3);
	}
	if (ok && !(lua_istable(L, -1) && lua_rawlen(L, -1) > 0))
		ok = bad(why, n, "etcd's member list is missing or empty");
	for (lua_Integer i = 1; ok && i <= (lua_Integer)lua_rawlen(L, top + 3); i++) {
		lua_rawgeti(L, top + 3, i);
		if ((ok = push_member(L, &forms[form], top + 2, why, n)))
			lua_rawseti(L, top + 1, i);
	}
	lua_settop(L, ok ? top + 1 : top);
	return ok;
}

bool etcd_read_health(
    lua_State *L, const char *body, size_t length, bool *healthy, char *why, size_t n)
{
	if (!decode(L, body, length, why, n))
		return false;
	int type = lua_getfield(L, -1, "health");
	const char *text = type == LUA_TSTRING ? lua_tostring(L, -1) : "";
	*healthy = strcmp(text, "true") == 0 || (type == LUA_TBOOLEAN && lua_toboolean(L, -1));
	bool ok = *healthy || strcmp(text, "false") == 0 || type == LUA_TBOOLEAN;
	lua_pop(L, 1);
	get_text(L, "reason", why, n);
	lua_pop(L, 1);
	return ok || bad(why, n, "the `health` field is missing or invalid");
}

/* Append the alarm out of one of the errors of a status, as every version writes it but for the
 * blanks: "memberID:8615421306376992243 alarm:CORRUPT ".  A member that is 0 is left out by etcd,
 * and stands for no member in particular.  Other errors are no alarms. */
static void add_alarm(lua_State *L, int alarms, const char *text)
{
	const char *kind = strstr(text, "alarm:"), *member = strstr(text, "memberID:");
	size_t n = kind ? strspn(kind + 6, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") : 0;
	char id[ETCD_ID] = "";

	if (!n || n > 32 ||
	    (member && !etcd_id(member + 9, strspn(member + 9, "0123456789"), 10, id)))
		return;
	lua_createtable(L, 0, 2);
	put_bytes(L, "alarm", kind + 6, n);
	if (member)
		put_string(L, "member_id", id);
	list_append(L, alarms);
}

/* Push Alarm[] out of the status on top. */
static bool push_alarms(lua_State *L)
{
	lua_getfield(L, -1, "errors");
	int errors = lua_gettop(L);
	bool ok = absent(L, errors) || lua_istable(L, errors);
	lua_Unsigned count = lua_istable(L, errors) ? lua_rawlen(L, errors) : 0;

	lua_newtable(L);
	for (lua_Unsigned i = 1; i <= count; i++) {
		lua_rawgeti(L, errors, (lua_Integer)i);
		if (lua_type(L, -1) == LUA_TSTRING)
			add_alarm(L, errors + 1, lua_tostring(L, -1));
		else
			ok = false;
		lua_settop(L, errors + 1);
	}
	lua_remove(L, errors);
	return ok;
}

/* Read a 64-bit counter, as -1 if it is absent or too large. Return false if it is malformed. */
static bool get_counter(lua_State *L, const char *key, lua_Integer *out)
{
	char digits[ETCD_ID] = "";

	*out = -1;
	if (!get_id(L, key, 10, digits))
		return false;
	if (lua_stringtonumber(L, digits)) {
		*out = lua_isinteger(L, -1) ? lua_tointeger(L, -1) : -1;
		lua_pop(L, 1);
	}
	return true;
}

bool etcd_read_status(
    lua_State *L, const char *body, size_t length, struct etcd_status *status, char *why, size_t n)
{
	int top = lua_gettop(L);
	luaL_checkstack(L, 20, NULL);
	bool ok = decode(L, body, length, why, n);

	status->applied = -1;
	if (ok && !(read_header(L, status) &&
		      get_text(L, "version", status->version, sizeof status->version) &&
		      get_id(L, "leader", 10, status->leader) &&
		      get_flag(L, "isLearner", &status->learner) &&
		      get_counter(L, "raftAppliedIndex", &status->applied)))
		ok = bad(why, n, "a field of etcd's status is missing or invalid");
	if (ok) {
		get_counter(L, "dbSize", &status->usage.db_size);
		get_counter(L, "dbSizeInUse", &status->usage.db_size_in_use);
		get_counter(L, "raftIndex", &status->usage.raft_index);
		lua_getfield(L, -1, "header");
		get_counter(L, "revision", &status->usage.revision);
		lua_pop(L, 1);
	}
	if (ok && !push_alarms(L))
		ok = bad(why, n, "the `errors` field is not a list of strings");
	if (ok)
		lua_replace(L, top + 1);
	lua_settop(L, ok ? top + 1 : top);
	return ok;
}

bool etcd_read_version(lua_State *L, const char *body, size_t length, char server[32],
    char cluster[32], char *why, size_t n)
{
	if (!decode(L, body, length, why, n))
		return false;
	bool ok = get_text(L, "etcdserver", server, 32) &&
		  get_text(L, "etcdcluster", cluster, 32) && *server && *cluster;
	lua_pop(L, 1);
	return ok || bad(why, n, "the etcdserver or etcdcluster version is missing");
}

bool etcd_read_self(
    lua_State *L, const char *body, size_t length, char id[ETCD_ID], char *why, size_t n)
{
	if (!decode(L, body, length, why, n))
		return false;
	bool ok = get_id(L, "id", 16, id) && *id;
	lua_pop(L, 1);
	return ok || bad(why, n, "the member ID is missing from etcd's v2 statistics");
}

/* Move the hex id in field key of `from` to the answer on top; null stays away, absent is bad. */
static bool move_id(lua_State *L, int from, const char *key)
{
	char id[ETCD_ID];
	size_t n;

	int type = lua_getfield(L, from, key);
	const char *text = type == LUA_TSTRING ? lua_tolstring(L, -1, &n) : NULL;
	bool valid = text && n <= 16 && etcd_id(text, n, 16, id);
	lua_pop(L, 1);
	if (valid)
		put_string(L, key, id);
	return valid || type == LUA_TLIGHTUSERDATA;
}

static bool is_list_of_names(lua_State *L, int i)
{
	bool ok = lua_istable(L, i);
	lua_Integer n = 0;

	if (!ok)
		return false;
	for (lua_pushnil(L); lua_next(L, i); lua_pop(L, 1), n++)
		ok = ok && lua_isinteger(L, -2) && lua_type(L, -1) == LUA_TSTRING;
	return ok && n == (lua_Integer)lua_rawlen(L, i);
}

bool etcd_read_answer(lua_State *L, const char *body, size_t length, char *why, size_t n)
{
	int top = lua_gettop(L), from = top + 1, answer = top + 2;

	luaL_checkstack(L, 20, NULL);
	if (!decode(L, body, length, why, n))
		return false;
	lua_createtable(L, 0, 6);
	bool ok = lua_getfield(L, from, "name") == LUA_TSTRING && lua_rawlen(L, -1) > 0;
	lua_setfield(L, answer, "name");
	ok = lua_getfield(L, from, "data") == LUA_TSTRING && ok &&
	     strcmp(lua_tostring(L, -1), "empty") == 0;
	lua_setfield(L, answer, "data");
	ok = lua_getfield(L, from, "ready") == LUA_TBOOLEAN && ok;
	lua_setfield(L, answer, "ready");
	lua_getfield(L, from, "counts");
	ok = is_list_of_names(L, lua_gettop(L)) && ok;
	lua_setfield(L, answer, "counts");
	ok = move_id(L, from, "cluster_id") && move_id(L, from, "claim") && ok;
	if (!ok)
		fit(why, n, "the JSON is not from etcd-bootstrap");
	lua_remove(L, from);
	lua_settop(L, ok ? top + 1 : top);
	return ok;
}

bool etcd_read_incomplete(lua_State *L, const char *body, size_t length)
{
	int top = lua_gettop(L);
	char text[32], id[ETCD_ID];
	lua_Integer revision, committed, term;

	luaL_checkstack(L, 20, NULL);
	bool ok = body && json_decode(L, body, length) && lua_istable(L, -1) &&
		  get_text(L, "data", text, sizeof text) && strcmp(text, "incomplete") == 0 &&
		  get_id(L, "cluster_id", 16, id) && *id && get_counter(L, "revision", &revision) &&
		  revision > 0 && get_counter(L, "committed", &committed) &&
		  get_counter(L, "applied_term", &term);
	lua_settop(L, top);
	if (!ok)
		return false;
	lua_createtable(L, 0, 4);
	put_string(L, "cluster_id", id);
	put_integer(L, "revision", revision);
	if (committed > 0)
		put_integer(L, "committed", committed);
	if (term > 0)
		put_integer(L, "applied_term", term);
	return true;
}

void etcd_read_error(lua_State *L, const char *body, size_t length, char *message, size_t n)
{
	int top = lua_gettop(L);

	*message = '\0';
	if (body && json_decode(L, body, length) && lua_istable(L, -1)) {
		get_text(L, "message", message, n);
		if (!*message)
			get_text(L, "error", message, n);
	}
	if (!*message)
		excerpt(body ? body : "", length, message, n);
	lua_settop(L, top);
}
