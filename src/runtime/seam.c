/* seam.c - core.seam: the one point at which calls that leave the process, or read its clock or
 * environment, can be observed (--record, --trace) or answered (--replay).
 *
 * A module routes such a primitive through the seam when it is opened.  The process has at most
 * one handler; without it, the primitive is called directly.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/core.h"

#define HANDLER "seam.handler" /* registry key */

static int return_all(lua_State *L, int status, lua_KContext ctx)
{
	(void)status, (void)ctx;
	return lua_gettop(L);
}

/* seam.call(name, f, ...) -> the results of handler(name, f, ...), or of f(...) */
static int seam_call(lua_State *L)
{
	luaL_checktype(L, 2, LUA_TFUNCTION);
	if (lua_getfield(L, LUA_REGISTRYINDEX, HANDLER) == LUA_TNIL) {
		lua_pop(L, 1);
		lua_remove(L, 1);
	} else {
		lua_insert(L, 1);
	}
	lua_callk(L, lua_gettop(L) - 1, LUA_MULTRET, 0, return_all);
	return lua_gettop(L);
}

/* Upvalues: the name and the primitive.  The direct call adds no stack frame, so that an argument
 * error still names the caller's line. */
static int dispatch(lua_State *L)
{
	bool handled = lua_getfield(L, LUA_REGISTRYINDEX, HANDLER) != LUA_TNIL;

	lua_pop(L, 1);
	if (!handled)
		return lua_tocfunction(L, lua_upvalueindex(2))(L);
	lua_pushvalue(L, lua_upvalueindex(1));
	lua_pushvalue(L, lua_upvalueindex(2));
	lua_rotate(L, 1, 2);
	return seam_call(L);
}

void seam_route(lua_State *L, const char *module, const char *function)
{
	lua_pushfstring(L, "%s.%s", module, function);
	lua_getfield(L, -2, function);
	lua_pushcclosure(L, dispatch, 2);
	lua_setfield(L, -2, function);
}

/* seam.handle(handler | nil) */
static int seam_handle(lua_State *L)
{
	lua_settop(L, 1);
	lua_setfield(L, LUA_REGISTRYINDEX, HANDLER);
	return 0;
}

/* seam.pure() -> whether the caller runs under task.pure */
static int seam_pure(lua_State *L)
{
	const char *what = computing(NULL);

	computing(what);
	lua_pushboolean(L, what != NULL);
	return 1;
}

/* seam.refusals() -> how many calls task.pure has refused so far */
static int seam_refusals(lua_State *L)
{
	lua_pushinteger(L, refused_effects());
	return 1;
}

int luaopen_core_seam(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "call", seam_call },
		{ "handle", seam_handle },
		{ "pure", seam_pure },
		{ "refusals", seam_refusals },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	return 1;
}
