/* libraries.c - core.libraries: the linked libraries, for `version --json`.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/core.h"

#include <ares.h>
#include <curl/curl.h>
#include <libxml/parser.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <yaml.h>
#include <zstd.h>
#ifdef __GLIBC__
#include <gnu/libc-version.h>
#endif
#ifdef MIMALLOC
#include <mimalloc.h>
#endif

/* Prevents a copy relocation, which would fix the string's length at that of one release. */
#pragma weak lua_ident

static void add_lua(lua_State *L)
{
	char version[16];

	if (sscanf(lua_ident, "$LuaVersion: Lua %15s", version) == 1)
		put_string(L, "lua", version);
	luaL_requiref(L, "cjson", luaopen_cjson, 0);
	lua_getfield(L, -1, "_VERSION");
	lua_setfield(L, -3, "lua-cjson");
	lua_pop(L, 1);
}

static void add_libxml2(lua_State *L)
{
	int number = (int)strtol(xmlParserVersion, NULL, 10);

	lua_pushfstring(L, "%d.%d.%d", number / 10000, number / 100 % 100, number % 100);
	lua_setfield(L, -2, "libxml2");
}

/* libraries.versions() -> {name = version} */
static int libraries_versions(lua_State *L)
{
	const curl_version_info_data *curl = curl_version_info(CURLVERSION_NOW);

	lua_newtable(L);
	put_string(L, "c-ares", ares_version(NULL));
	put_string(L, "libcurl", curl->version);
	put_string(L, "libyaml", yaml_get_version_string());
	put_string(L, "libzstd", ZSTD_versionString());
	put_string(L, "nghttp2", curl->nghttp2_version);
	put_string(L, "openssl", OpenSSL_version(OPENSSL_VERSION_STRING));
	add_libxml2(L);
	add_lua(L);
#if defined(__GLIBC__)
	put_string(L, "glibc", gnu_get_libc_version());
#elif defined(MUSL_VERSION) /* from the static build: musl does not report its version */
	put_string(L, "musl", MUSL_VERSION);
#endif
#ifdef MIMALLOC
	int number = mi_version();
	lua_pushfstring(L, "%d.%d.%d", number / 100, number / 10 % 10, number % 10);
	lua_setfield(L, -2, "mimalloc");
#endif
	return 1;
}

int luaopen_core_libraries(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "versions", libraries_versions },
		{ NULL, NULL },
	};

	luaL_newlib(L, functions);
	return 1;
}
