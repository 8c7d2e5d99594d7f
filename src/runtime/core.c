/* core.c - failures, types, and what only computes, as core.h describes them.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/core.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define SCOPED "core.scoped"

struct scoped {
	void (*release)(void *object); /* NULL once it has been called */
	lua_Integer object[];
};

void vfit(char *out, size_t n, const char *fmt, va_list ap)
{
	int length = vsnprintf(out, n, fmt, ap);
	size_t end = n - 4;

	if (length < 0 || (size_t)length < n)
		return;
	while (end && out[end] != ' ')
		end--;
	if (!end) /* one long word: after a whole character of it */
		for (end = n - 4; end && ((unsigned char)out[end] & 0xc0) == 0x80; end--)
			;
	memcpy(out + end, "...", 4);
}

void fit(char *out, size_t n, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vfit(out, n, fmt, ap);
	va_end(ap);
}

int fail(lua_State *L, const char *code, const char *fmt, ...)
{
	char message[1024];
	va_list ap;

	va_start(ap, fmt);
	vfit(message, sizeof message, fmt, ap);
	va_end(ap);
	luaL_pushfail(L);
	lua_pushstring(L, message);
	lua_pushstring(L, code);
	return 3;
}

static int text_of(lua_State *L)
{
	luaL_tolstring(L, 1, NULL);
	return 1;
}

const char *raised_text(lua_State *L)
{
	int type = lua_type(L, -1);

	if (type == LUA_TSTRING || type == LUA_TNUMBER)
		return lua_tostring(L, -1);
	if (!lua_checkstack(L, 4))
		return "a non-string value was raised as an error in a Lua script; pass a string "
		       "to error()";
	lua_pushcfunction(L, text_of);
	lua_pushvalue(L, -2);
	if (lua_pcall(L, 1, 1, 0) == LUA_OK)
		return lua_tostring(L, -1);
	lua_pop(L, 1);
	return type == LUA_TTABLE
		   ? "a table was raised as an error in a Lua script; pass a string to error()"
		   : "a non-string value was raised as an error in a Lua script; pass a string to "
		     "error()";
}

double clock_seconds(clockid_t clock)
{
	struct timespec ts;

	clock_gettime(clock, &ts);
	return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

void close_fd(int *fd)
{
	int error = errno;

	if (*fd >= 0)
		close(*fd);
	*fd = -1;
	errno = error;
}

bool is_one_of(const char *text, const char *const *list)
{
	while (*list && strcmp(text, *list) != 0)
		list++;
	return *list != NULL;
}

int compare_strings(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

void new_type(lua_State *L, const char *name, lua_CFunction release, const luaL_Reg *methods)
{
	const luaL_Reg meta[] = { { "__close", release }, { "__gc", release }, { NULL, NULL } };

	luaL_newmetatable(L, name);
	if (release)
		luaL_setfuncs(L, meta, 0);
	if (methods) {
		lua_newtable(L);
		luaL_setfuncs(L, methods, 0);
		lua_setfield(L, -2, "__index");
	}
	lua_pop(L, 1);
}

void *new_object(lua_State *L, const char *type, size_t size)
{
	void *object = memset(lua_newuserdatauv(L, size, 1), 0, size);

	luaL_setmetatable(L, type);
	return object;
}

static int scoped_gc(lua_State *L)
{
	struct scoped *s = luaL_checkudata(L, 1, SCOPED);

	if (s->release)
		s->release(s->object);
	s->release = NULL;
	return 0;
}

void *new_scoped(lua_State *L, void (*release)(void *object), size_t size)
{
	new_type(L, SCOPED, scoped_gc, NULL);
	struct scoped *s = new_object(L, SCOPED, sizeof *s + size);

	s->release = release;
	lua_toclose(L, -1);
	return s->object;
}

void list_append(lua_State *L, int list)
{
	lua_rawseti(L, list, (lua_Integer)lua_rawlen(L, list) + 1);
}

size_t count_keys(lua_State *L, int table)
{
	size_t n = 0;

	table = lua_absindex(L, table);
	for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1))
		n++;
	return n;
}

static const char *computes;
static lua_Integer refusals;

const char *computing(const char *what)
{
	const char *before = computes;

	computes = what;
	return before;
}

lua_Integer refused_effects(void)
{
	return refusals;
}

void no_effect(lua_State *L, const char *function)
{
	if (!computes)
		return;
	refusals++;
	luaL_error(L,
	    "%s is not allowed in %s. That code may only read local files, so move the "
	    "call to the policy's `discover`, `approve`, `register` or `on` function",
	    function, computes);
}
