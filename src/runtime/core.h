/* core.h - what every module of ours is built on: how the world's failures are returned, how a
 * userdata type is made, how options are read from a table, and the list of modules.  It knows
 * nothing of the loop: a module that never waits includes this and not loop.h.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_CORE_H
#define EB_CORE_H

#include <lauxlib.h>
#include <lua.h>
#include <stdarg.h>
#include <stdbool.h>
#include <time.h>

/* The world failed: return nil, message, code, as in `return fail(L, "io", "...")`. */
int fail(lua_State *L, const char *code, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* Like luaL_argcheck, without its "bad argument #2 to 'f'": the user may never have called f. */
#define require_that(L, condition, ...) ((void)((condition) || luaL_error(L, __VA_ARGS__)))

/* Print a message into n bytes, 8 or more.  One that is too long ends after a whole word, with
 * dots. */
void fit(char *out, size_t n, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
void vfit(char *out, size_t n, const char *fmt, va_list ap) __attribute__((format(printf, 3, 0)));

/* What was raised, on top of the stack, as a text, which may be left there.  A __tostring that
 * raises in its turn is caught. */
const char *raised_text(lua_State *L);

/* The time on a clock of the system. */
double clock_seconds(clockid_t clock);

/* Close *fd unless it is negative, and set it to -1.  Preserves errno. */
void close_fd(int *fd);

/* Whether text is in a list that ends in NULL. */
bool is_one_of(const char *text, const char *const *list);

/* For qsort on an array of strings. */
int compare_strings(const void *a, const void *b);

/* Register a userdata type: `release` is its __close and __gc.  Both arguments may be NULL. */
void new_type(lua_State *L, const char *name, lua_CFunction release, const luaL_Reg *methods);

/* Push a zeroed userdata of a registered type, with one user value.  The caller sets any other
 * initial value before anything can raise. */
void *new_object(lua_State *L, const char *type, size_t size);

/* Likewise for an object that Lua code never sees, and that needs no type.  `release` is called
 * exactly once, when the entry point ends, however it ends. */
void *new_scoped(lua_State *L, void (*release)(void *object), size_t size);

/* Set a field of the table on top of the stack.  A NULL string is nil. */
#define put_string(L, key, value) (lua_pushstring(L, value), lua_setfield(L, -2, key))
#define put_bytes(L, key, s, n) (lua_pushlstring(L, s, n), lua_setfield(L, -2, key))
#define put_integer(L, key, value) (lua_pushinteger(L, value), lua_setfield(L, -2, key))
#define put_number(L, key, value) (lua_pushnumber(L, value), lua_setfield(L, -2, key))
#define put_boolean(L, key, value) (lua_pushboolean(L, value), lua_setfield(L, -2, key))

/* Pop a value and append it to the list at this index. */
void list_append(lua_State *L, int list);

/* The number of keys of the table at this index. */
size_t count_keys(lua_State *L, int table);

/* What only computes while it runs ("decide (policy.lua:3)"), NULL for nothing: sets it, and
 * returns what it was. */
const char *computing(const char *what);

/* Raise while something runs that only computes; `function` is what it called: "fs.write". */
void no_effect(lua_State *L, const char *function);

/* Returns how often no_effect has raised. */
lua_Integer refused_effects(void);

/* Route a function of the module on top of the stack through the seam; see seam.c. */
void seam_route(lua_State *L, const char *module, const char *function);

/* Raise if the table at index o has a key that is none of names, which end in NULL; with the name
 * that was most likely meant.  `what` takes the options: "http.request". */
void option_names(lua_State *L, int o, const char *what, const char *const *names);

/* The options in the table at index o.  A wrong type is the caller's bug and raises; nil is the
 * default.  option_text leaves the text on the stack, which keeps what it returns alive. */
const char *option_text(lua_State *L, int o, const char *key);
bool option_flag(lua_State *L, int o, const char *key, bool otherwise);
double option_number(lua_State *L, int o, const char *key, double otherwise);

int luaopen_core_crypto(lua_State *L);
int luaopen_core_dns(lua_State *L);
int luaopen_core_etcd(lua_State *L);
int luaopen_core_fs(lua_State *L);
int luaopen_core_gate(lua_State *L);
int luaopen_core_http(lua_State *L);
int luaopen_core_json(lua_State *L);
int luaopen_core_libraries(lua_State *L);
int luaopen_core_log(lua_State *L);
int luaopen_core_net(lua_State *L);
int luaopen_core_option(lua_State *L);
int luaopen_core_pipe(lua_State *L);
int luaopen_core_privilege(lua_State *L);
int luaopen_core_proc(lua_State *L);
int luaopen_core_seam(lua_State *L);
int luaopen_core_serve(lua_State *L);
int luaopen_core_sigv4(lua_State *L);
int luaopen_core_stream(lua_State *L);
int luaopen_core_task(lua_State *L);
int luaopen_core_wal(lua_State *L);
int luaopen_core_x509(lua_State *L);
int luaopen_core_xml(lua_State *L);
int luaopen_core_yaml(lua_State *L);

/* lua-cjson has no header upstream. */
int luaopen_cjson(lua_State *L);
int luaopen_cjson_safe(lua_State *L);

/* Preloaded modules for busted; empty unless the binary is static. */
extern const luaL_Reg busted_modules[];

#endif
