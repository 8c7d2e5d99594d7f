/* log.c - core.log: lines on stderr, and the one place where secrets are taken out of text.
 *
 * What is logged often comes from outside: a server's answer, a tag of a cloud.  It may hold a
 * secret, a line of its own or an escape sequence.  So every byte that could do something to a
 * terminal or to a reader is written as \xNN, and the second and later lines of a text are
 * indented: no text from outside can look like a line of ours.
 *
 * Secrets are kept as keys of a table in the registry, which the end of the Lua state frees.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/log.h"
#include "codec/utf8.h"
#include "runtime/core.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define MOMENT 2000    /* milliseconds */
#define SECRET_LEAST 4 /* shorter ones would blot out half of all text */
#define RECENT_MAX 512 /* recent secrets in each of two generations */
#define BLANK " \t\r\n\v\f"

/* Registry keys: the table of secrets, and the two generations of log_recent_secret. */
#define SECRETS "log.secrets"
#define RECENT "log.recent"
#define OLDER "log.older"

enum level { DEBUG, INFO, WARN, ERROR };
enum format { TEXT, JSON, JOURNALD };

static const char *const levels[] = { "debug", "info", "warn", "error", NULL };
static const char *const formats[] = { "text", "json", "journald", NULL };
static const char *const priorities[] = { "<7>", "<6>", "<4>", "<3>" };

/* Names in front of a secret: of a header, and of keys in the shared files of the AWS tools. */
static const char *const secret_names[] = { "authorization", "aws_secret_access_key",
	"aws_session_token", "aws_security_token", NULL };

static struct log {
	enum level level;
	enum format format;
	int recent_count;
	lua_Integer warnings;
} log_state = { .level = INFO };

static void mark(char *hidden, const char *text, const char *from, const char *to)
{
	if (to > from)
		memset(hidden + (from - text), 1, (size_t)(to - from));
}

static void mark_secrets(
    lua_State *L, char *hidden, const char *text, const char *end, const char *key)
{
	luaL_getsubtable(L, LUA_REGISTRYINDEX, key);
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		size_t n;
		const char *secret = lua_tolstring(L, -2, &n), *p = text;

		for (; (p = memmem(p, (size_t)(end - p), secret, n)); p++)
			mark(hidden, text, p, p + n);
	}
	lua_pop(L, 1);
}

/* The first byte from p on that is one of stops, or end. */
static const char *until(const char *p, const char *end, const char *stops)
{
	while (p < end && (*p == '\0' || !strchr(stops, *p)))
		p++;
	return p;
}

/* user:password@ after //.  A slash or a blank ends it, unless what stands before it cannot be a
 * host and a port: then it is one in a password that nobody encoded. */
static void mark_userinfo(char *hidden, const char *text, const char *end)
{
	const char *word = text; /* its end; a list of URLs is one word, and is scanned once */

	for (const char *p = text; (p = memmem(p, (size_t)(end - p), "//", 2));) {
		p += 2;
		if (word < p)
			word = until(p, end, BLANK "\"'<>");
		const char *host = until(p, word, "/?#");
		const char *colon = memrchr(p, ':', (size_t)(host - p));
		const char *at = memrchr(p, '@', (size_t)(host - p));

		if (!at && colon && *p != '[' && colon + 1 + strspn(colon + 1, "0123456789") < host)
			at = memrchr(p, '@', (size_t)(until(word, end, "\"'<>\r\n") - p));
		if (at)
			mark(hidden, text, p, at);
	}
}

/* user:password@ without //, as a URL has it whose scheme was left out or mistyped. */
static void mark_login(char *hidden, const char *text, const char *end)
{
	for (const char *p = text, *word; p < end; p = word + 1) {
		word = until(p, end, BLANK "\"'<>");
		const char *at = memrchr(p, '@', (size_t)(word - p));

		if (!at || memmem(p, (size_t)(at - p), "//", 2))
			continue;
		const char *slash = memmem(p, (size_t)(at - p), ":/", 2);
		const char *user = slash ? slash + 2 : p;
		if (memchr(user, ':', (size_t)(at - user)))
			mark(hidden, text, user, at);
	}
}

/* What stands behind a name that is followed by : or =, to the closing quote, else to the end of
 * the line. */
static void mark_value(char *hidden, const char *text, const char *end, const char *name)
{
	const size_t n = strlen(name);

	for (const char *p = text; (size_t)(end - p) > n; p++) {
		if (strncasecmp(p, name, n) != 0)
			continue;
		const char *q = p + n;
		while (q < end && strchr("\"' \t", *q))
			q++;
		if (q == end || (*q != ':' && *q != '='))
			continue;
		q++;
		while (q < end && (*q == ' ' || *q == '\t'))
			q++;
		char stops[] = { '\n', '\0', '\0' };
		if (q < end && (*q == '"' || *q == '\''))
			stops[0] = *q++;
		const char *last = q;
		while (last < end && *last != stops[0])
			last += *last == '\\' && end - last > 1 ? 2 : 1;
		mark(hidden, text, q, last);
	}
}

/* Push text with each hidden stretch as [secret]. */
static void push_redacted(lua_State *L, const char *text, size_t n)
{
	char *hidden = lua_newuserdatauv(L, n + 1, 0);
	const char *end = text + n;
	luaL_Buffer b;

	memset(hidden, 0, n + 1);
	mark_secrets(L, hidden, text, end, SECRETS);
	mark_secrets(L, hidden, text, end, RECENT);
	mark_secrets(L, hidden, text, end, OLDER);
	mark_userinfo(hidden, text, end);
	mark_login(hidden, text, end);
	for (const char *const *name = secret_names; *name; name++)
		mark_value(hidden, text, end, *name);
	luaL_buffinit(L, &b);
	for (size_t i = 0; i < n; i++) {
		if (!hidden[i])
			luaL_addchar(&b, text[i]);
		else if (!hidden[i + 1])
			luaL_addstring(&b, "[secret]");
	}
	luaL_pushresult(&b);
	lua_remove(L, -2);
}

/* Controls, line separators, and what turns the direction of writing round. */
static bool harmful(uint32_t point)
{
	return point < 0x20 || (point >= 0x7f && point < 0xa0) || point == 0x61c ||
	       (point >= 0x200e && point <= 0x200f) || (point >= 0x2028 && point <= 0x202e) ||
	       (point >= 0x2066 && point <= 0x2069) || point == 0xfeff;
}

/* Add text, harmless; in JSON the escaped text is escaped once more by the rules of JSON. */
static void add_harmless(luaL_Buffer *b, const char *s, size_t n, bool json)
{
	char escape[8];
	uint32_t point = 0;

	for (size_t step; n > 0; s += step, n -= step) {
		step = utf8_decode(s, n, &point);
		if (json && *s == '\n') {
			luaL_addstring(b, "\\n");
		} else if (step == 0 || harmful(point)) {
			step = step ? step : 1;
			for (size_t i = 0; i < step; i++) {
				sprintf(escape, "\\\\x%02x", (unsigned char)s[i]);
				luaL_addstring(b, escape + !json);
			}
		} else {
			if (json && (*s == '"' || *s == '\\'))
				luaL_addchar(b, '\\');
			luaL_addlstring(b, s, step);
		}
	}
}

/* One line, one write, as far as a pipe takes it whole: what others write to the same stderr does
 * not get in between.  Whoever has stopped reading gets a moment; then lines are dropped until it
 * reads again, since a supervisor must not wait for a reader of its log. */
static void write_line(const char *s, size_t n)
{
	static bool stuck;
	struct pollfd to = { .fd = STDERR_FILENO, .events = POLLOUT };

	while (n > 0) {
		int ready = poll(&to, 1, stuck ? 0 : MOMENT);
		if (ready < 0 && errno == EINTR)
			continue;
		stuck = ready == 0;
		if (stuck)
			return;
		ssize_t put = write(STDERR_FILENO, s, n < PIPE_BUF ? n : PIPE_BUF);
		if (put < 0 && errno != EINTR && errno != EAGAIN)
			return;
		s += put > 0 ? put : 0;
		n -= put > 0 ? (size_t)put : 0;
	}
}

/* Whether stderr is the journal. JOURNAL_STREAM is inherited even if stderr is redirected. */
static bool writes_to_journal(void)
{
	const char *stream = getenv("JOURNAL_STREAM");
	char identity[48];
	struct stat stat;

	if (!stream || fstat(STDERR_FILENO, &stat) != 0)
		return false;
	snprintf(identity, sizeof identity, "%llu:%llu", (unsigned long long)stat.st_dev,
	    (unsigned long long)stat.st_ino);
	return strcmp(stream, identity) == 0;
}

/* The journal strips the priority, so it stores the message that a file would get. */
static void log_line(
    lua_State *L, enum level level, const char *head, const char *text, size_t n, const char *tail)
{
	luaL_Buffer b;

	luaL_buffinit(L, &b);
	if (log_state.format == JOURNALD || writes_to_journal())
		luaL_addstring(&b, priorities[level]);
	luaL_addstring(&b, head);
	add_harmless(&b, text, n, log_state.format == JSON);
	luaL_addstring(&b, tail);
	luaL_pushresult(&b);
	write_line(lua_tostring(L, -1), lua_rawlen(L, -1));
	lua_pop(L, 1);
}

static void log_json(lua_State *L, enum level level, const char *text, size_t n)
{
	struct timespec now;
	char head[64], stamp[64];

	clock_gettime(CLOCK_REALTIME, &now);
	snprintf(head, sizeof head, "{\"level\":\"%s\",\"text\":\"", levels[level]);
	snprintf(stamp, sizeof stamp, "\",\"time\":%lld.%03ld}\n", (long long)now.tv_sec,
	    now.tv_nsec / 1000000);
	log_line(L, level, head, text, n, stamp);
}

static void log_text(lua_State *L, enum level level, const char *s, size_t n, bool first)
{
	const char *indent = first ? "" : "  ";
	char head[64];

	snprintf(head, sizeof head, "etcd-bootstrap: %s: %s", levels[level], indent);
	log_line(L, level, log_state.format == TEXT ? head : indent, s, n, "\n");
}

/* log.debug(message), log.info, log.warn and log.error; the upvalue is the level. */
static int log_message(lua_State *L)
{
	const enum level level = (enum level)lua_tointeger(L, lua_upvalueindex(1));

	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);

	log_state.warnings += level == WARN;
	if (level < log_state.level)
		return 0;
	push_redacted(L, text, n);
	text = lua_tolstring(L, -1, &n);
	while (n > 0 && text[n - 1] == '\n')
		n--;
	if (log_state.format == JSON) {
		log_json(L, level, text, n);
		return 0;
	}
	for (const char *s = text, *end = text + n, *line; s <= end; s = line + 1) {
		line = memchr(s, '\n', (size_t)(end - s));
		line = line ? line : end;
		log_text(L, level, s, (size_t)(line - s), s == text);
	}
	return 0;
}

static int check_name(lua_State *L, const char *field, const char *const names[], int now)
{
	if (lua_getfield(L, 1, field) != LUA_TNIL) {
		const char *name = luaL_tolstring(L, -1, NULL);

		for (now = 0; names[now] && strcmp(names[now], name) != 0; now++)
			;
		if (!names[now])
			luaL_error(L, "log.setup: unknown %s \"%s\"; expected %s", field, name,
			    names == levels ? "debug, info, warn or error"
					    : "text, json or journald");
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
	return now;
}

/* log.setup{level=, format=} */
static int log_setup(lua_State *L)
{
	static const char *const names[] = { "level", "format", NULL };

	luaL_checktype(L, 1, LUA_TTABLE);
	option_names(L, 1, "log.setup", names);
	int level = check_name(L, "level", levels, (int)log_state.level);
	int format = check_name(L, "format", formats, (int)log_state.format);
	log_state.level = (enum level)level;
	log_state.format = (enum format)format;
	return 0;
}

/* Add a secret to the table under key. Return whether it is new there. */
static bool add_secret(lua_State *L, const char *key, const char *s, size_t n)
{
	/* Read from a file it ends in a newline, which is not there where it is used. */
	while (n > 0 && s[n - 1] && strchr(BLANK, s[n - 1]))
		n--;
	while (n > 0 && *s && strchr(BLANK, *s)) {
		s++;
		n--;
	}
	if (n < SECRET_LEAST)
		return false;
	luaL_checkstack(L, 4, NULL);
	luaL_getsubtable(L, LUA_REGISTRYINDEX, key);
	lua_pushlstring(L, s, n);
	lua_pushvalue(L, -1);
	bool added = lua_rawget(L, -3) == LUA_TNIL;
	lua_pop(L, 1);
	lua_pushboolean(L, true);
	lua_rawset(L, -3);
	lua_pop(L, 1);
	return added;
}

void log_recent_secret(lua_State *L, const char *secret, size_t n)
{
	if (!add_secret(L, RECENT, secret, n) || ++log_state.recent_count < RECENT_MAX)
		return;
	luaL_getsubtable(L, LUA_REGISTRYINDEX, RECENT);
	lua_setfield(L, LUA_REGISTRYINDEX, OLDER);
	lua_pushnil(L);
	lua_setfield(L, LUA_REGISTRYINDEX, RECENT);
	log_state.recent_count = 0;
}

/* log.secret(value) */
static int log_secret(lua_State *L)
{
	size_t n;
	const char *secret = luaL_checklstring(L, 1, &n);

	add_secret(L, SECRETS, secret, n);
	return 0;
}

/* log.redact(text) -> string */
static int log_redact(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);

	push_redacted(L, text, n);
	return 1;
}

/* log.escape(text) -> string */
static int log_escape(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);
	luaL_Buffer b;

	luaL_buffinit(L, &b);
	add_harmless(&b, text, n, false);
	luaL_pushresult(&b);
	return 1;
}

/* log.warnings() -> how many there have been, including those that the level hides */
static int log_warnings(lua_State *L)
{
	lua_pushinteger(L, log_state.warnings);
	return 1;
}

int luaopen_core_log(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "escape", log_escape },
		{ "redact", log_redact },
		{ "secret", log_secret },
		{ "setup", log_setup },
		{ "warnings", log_warnings },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	for (int level = DEBUG; level <= ERROR; level++) {
		lua_pushinteger(L, level);
		lua_pushcclosure(L, log_message, 1);
		lua_setfield(L, -2, levels[level]);
	}

	return 1;
}
