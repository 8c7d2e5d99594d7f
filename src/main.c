/* main.c - starts the interpreter and hands over to lua/cli/main.lua; the only file that prints a
 * final error or exits.
 *
 * `etcd-bootstrap lua FILE ARGS` runs a file as the stock interpreter would, with the primitives
 * preloaded: it waits outside of tasks and keeps package.path, so that specs see the working copy.
 * So does `etcd-bootstrap test`, which runs busted.
 * Every other verb finds modules in the binary alone; policy.lua adds the user's own.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/core.h"
#include "runtime/embed.h"
#include "runtime/init.h"
#include "runtime/loop.h"

#include <fcntl.h>
#include <lualib.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#ifdef MIMALLOC
#include <mimalloc.h>
#endif

#define FAILED 1
#define REFUSED 111 /* the system refused something basic */
#define PAUSE 1000  /* percent to which memory grows before garbage is looked for */

/* Read where the library has it: a copy in here would have the length of another release's. */
#pragma weak lua_ident

struct call {
	int argc;
	char **argv;
	int script; /* what is run by itself: FILE of `lua FILE ARGS`, or `test`; else 0 */
	int exit;
};

static const luaL_Reg modules[] = {
	{ "cjson", luaopen_cjson },
	{ "cjson.safe", luaopen_cjson_safe },
	{ "core.crypto", luaopen_core_crypto },
	{ "core.dns", luaopen_core_dns },
	{ "core.etcd", luaopen_core_etcd },
	{ "core.fs", luaopen_core_fs },
	{ "core.gate", luaopen_core_gate },
	{ "core.http", luaopen_core_http },
	{ "core.json", luaopen_core_json },
	{ "core.libraries", luaopen_core_libraries },
	{ "core.log", luaopen_core_log },
	{ "core.net", luaopen_core_net },
	{ "core.option", luaopen_core_option },
	{ "core.pipe", luaopen_core_pipe },
	{ "core.privilege", luaopen_core_privilege },
	{ "core.proc", luaopen_core_proc },
	{ "core.seam", luaopen_core_seam },
	{ "core.serve", luaopen_core_serve },
	{ "core.sigv4", luaopen_core_sigv4 },
	{ "core.stream", luaopen_core_stream },
	{ "core.task", luaopen_core_task },
	{ "core.wal", luaopen_core_wal },
	{ "core.x509", luaopen_core_x509 },
	{ "core.xml", luaopen_core_xml },
	{ "core.yaml", luaopen_core_yaml },
	{ NULL, NULL },
};

/* Push the function of an embedded file.  Patch releases of Lua 5.4 may differ in their bytecode,
 * and its header tells only 5.4: so it is loaded by the very release that made it, and the source
 * by any other.  The header does tell another kind of machine, for which the source is loaded as
 * well. */
static int load_embedded(lua_State *L, const struct embedded *e)
{
	static bool same_release;

	same_release = same_release || strstr(lua_ident, embedded_by);
	if (same_release) {
		if (luaL_loadbufferx(L, e->code, e->code_size, e->chunk, "b") == LUA_OK)
			return LUA_OK;
		lua_pop(L, 1);
	}
	return luaL_loadbufferx(L, e->source, e->source_size, e->chunk, "t");
}

/* The file of the module that the first argument names, or NULL. */
static const struct embedded *lookup(lua_State *L)
{
	size_t length;
	const char *name = luaL_checklstring(L, 1, &length);

	for (const struct embedded *e = embedded; e->module; e++) {
		if (e->length == length && strcmp(e->module, name) == 0)
			return e;
	}
	return NULL;
}

/* embed.load(name) -> chunk, path | message   (also an entry of package.searchers) */
static int embed_load(lua_State *L)
{
	const struct embedded *e = lookup(L);

	if (!e) {
		lua_pushfstring(L, "no embedded module '%s'", lua_tostring(L, 1));
		return 1;
	}
	if (load_embedded(L, e) != LUA_OK)
		return lua_error(L);
	lua_pushstring(L, e->chunk + 1);
	return 2;
}

/* embed.source(name) -> text | nil */
static int embed_source(lua_State *L)
{
	const struct embedded *e = lookup(L);

	if (e)
		lua_pushlstring(L, e->source, e->source_size);
	else
		lua_pushnil(L);
	return 1;
}

/* embed.names(prefix) -> names */
static int embed_names(lua_State *L)
{
	size_t length;
	const char *prefix = luaL_checklstring(L, 1, &length);

	lua_newtable(L);
	for (const struct embedded *e = embedded; e->module; e++) {
		if (strncmp(e->module, prefix, length) == 0) {
			lua_pushstring(L, e->module);
			list_append(L, -2);
		}
	}
	return 1;
}

static int luaopen_core_embed(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "load", embed_load },
		{ "names", embed_names },
		{ "source", embed_source },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	return 1;
}

/* Stock searchers are 1 preload, 2 Lua, 3 C, 4 C all in one. */
static void set_searchers(lua_State *L, bool stock)
{
	lua_getglobal(L, "package");
	if (!stock) {
		put_string(L, "path", "");
		put_string(L, "cpath", "");
	}
	lua_getfield(L, -1, "searchers");
	for (lua_Integer i = 4; i > 1 && !stock; i--) {
		lua_pushnil(L);
		lua_rawseti(L, -2, i);
	}
	lua_pushcfunction(L, embed_load);
	lua_rawseti(L, -2, stock ? 5 : 2);
	lua_pop(L, 2);
}

static int set_up(lua_State *L)
{
	struct call *c = lua_touserdata(L, 1);

	luaL_openlibs(L);
	lua_getglobal(L, "os");
	seam_route(L, "os", "date");
	seam_route(L, "os", "getenv");
	seam_route(L, "os", "time");
	lua_gc(L, LUA_GCINC, PAUSE, 0, 0); /* most runs end before: what they load is none */
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_PRELOAD_TABLE);
	luaL_setfuncs(L, modules, 0);
	if (c->script)
		luaL_setfuncs(L, busted_modules, 0);
	lua_pushcfunction(L, luaopen_core_embed);
	lua_setfield(L, -2, "core.embed");
	set_searchers(L, c->script > 0);
	luaL_requiref(L, "core.task", luaopen_core_task, 0); /* the loop: made first, freed last */
	return 0;
}

/* Push argv as a table whose [0] is argv[first]. */
static void push_args(lua_State *L, const struct call *c, int first)
{
	lua_createtable(L, c->argc, first + 1);
	for (int i = 0; i < c->argc; i++) {
		lua_pushstring(L, c->argv[i]);
		lua_rawseti(L, -2, i - first);
	}
}

static int trace(lua_State *L)
{
	luaL_traceback(L, L, raised_text(L), 1);
	return 1;
}

static int load_script(lua_State *L, const struct call *c)
{
	if (c->script == 1) /* with our own modules before those of the same name that lie there */
		return luaL_loadstring(L,
		    "table.insert(package.searchers, 2, table.remove(package.searchers)) "
		    "require 'config.searcher' require 'cli.commands.test' (...)");
	return luaL_dostring(L, "local path = package.path package.path = '' "
				"local file = require 'cli.lua_file' package.path = path "
				"return file.load(arg[0])");
}

static int run_script(lua_State *L, const struct call *c)
{
	lua_settop(L, 0);
	push_args(L, c, c->script);
	lua_setglobal(L, "arg");
	lua_pushcfunction(L, trace);
	if (load_script(L, c) != LUA_OK)
		return LUA_ERRSYNTAX;
	require_that(L, lua_checkstack(L, c->argc),
	    "cannot run the Lua script: too many command-line arguments");
	for (int i = c->script + 1; i < c->argc; i++)
		lua_pushstring(L, c->argv[i]);
	return lua_pcall(L, c->argc - c->script - 1, 0, 1);
}

static int give_top(lua_State *L, int status, lua_KContext ctx)
{
	(void)L, (void)status, (void)ctx;
	return 1;
}

/* require("cli.main").main(argv) -> exit status */
static int call_cli(lua_State *L)
{
	lua_getglobal(L, "require");
	lua_pushliteral(L, "cli.main");
	lua_call(L, 1, 1);
	lua_getfield(L, -1, "main");
	lua_pushvalue(L, 1);
	lua_callk(L, 1, 1, 0, give_top);
	return give_top(L, LUA_OK, 0);
}

/* Under lua_pcall as a whole: want of memory in the loop itself is an error then, not an abort. */
static int run(lua_State *L)
{
	struct call *c = lua_touserdata(L, 1);
	int status;

	if (c->script) {
		status = run_script(L, c);
	} else {
		lua_pushcfunction(L, call_cli);
		push_args(L, c, 0);
		status = loop_run(L, 1);
		c->exit = (int)lua_tointeger(L, -1);
	}
	return status == LUA_OK ? 0 : lua_error(L);
}

/* Descriptors 0 to 2 are open from here on: no file of ours is taken for one of them. */
static bool open_standard(void)
{
	for (int fd = 0; fd <= STDERR_FILENO; fd++)
		if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR | O_CLOEXEC) != fd)
			return false;
	return true;
}

static int complain(const char *message, int status)
{
	fprintf(stderr, "etcd-bootstrap: error: %s\n",
	    message ? message
		    : "a Lua script failed with an error value that is not a string; pass a string "
		      "to error()");
	return status;
}

static int call(lua_State *L, lua_CFunction f, struct call *c)
{
	lua_pushcfunction(L, f);
	lua_pushlightuserdata(L, c);
	return lua_pcall(L, 1, 0, 0);
}

int main(int argc, char **argv)
{
	struct call c = { .argc = argc, .argv = argv };
	const char *command = argc > 1 ? argv[1] : "";

	if (!init_obey_signals(strcmp(command, "supervise") == 0, strcmp(command, "run") == 0))
		return complain("cannot start: fork failed; check the container's limits on "
				"processes and memory",
		    REFUSED);
	if (argc == 2 && (strcmp(command, "version") == 0 || strcmp(command, "--version") == 0))
		return puts("etcd-bootstrap " VERSION) < 0 || fflush(stdout) != 0;
	if (strcmp(command, "test") == 0)
		c.script = 1;
	else if (argc > 2 && strcmp(command, "lua") == 0 && argv[2][0] != '-')
		c.script = 2;
#ifdef __GLIBC__
	/* With its adaptive threshold, glibc never releases the buffers of a backup. */
	mallopt(M_MMAP_THRESHOLD, 1 << 18);
#elif defined(MIMALLOC)
	/* A delayed release waits for allocator activity, which an idle supervisor may not have. */
	mi_option_set(mi_option_decommit_delay, 0);
#endif
	lua_State *L = open_standard() ? luaL_newstate() : NULL;
	if (!L)
		return complain("cannot start: out of memory or file descriptors; check this "
				"process's memory limit and ulimit -n",
		    REFUSED);
	int code = REFUSED;
	int status = call(L, set_up, &c);
	if (status == LUA_OK) {
		status = call(L, run, &c);
		code = status == LUA_ERRMEM ? REFUSED : FAILED;
	}
	if (status != LUA_OK)
		c.exit = complain(lua_tostring(L, -1), code);
	if (!c.script) { /* what a verb held goes with the process */
		fflush(NULL);
		_exit(c.exit);
	}
	lua_close(L);
	return c.exit;
}
