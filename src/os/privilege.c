/* privilege.c - core.privilege: what root needs to work among another user's files.  See path.c.
 * SPDX-License-Identifier: MIT
 */
#include "os/disk.h"
#include "os/fs.h"
#include "os/path.h"
#include "runtime/core.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define PIN "core.privilege.pin"

static const char *const modes[] = { "r", "r+", "w+x", "a", NULL };
static const int mode_flags[] = { O_RDONLY, O_RDWR, O_RDWR | O_CREAT | O_EXCL,
	O_WRONLY | O_CREAT | O_APPEND };

static int stream_close(lua_State *L)
{
	const luaL_Stream *stream = luaL_checkudata(L, 1, LUA_FILEHANDLE);

	return luaL_fileresult(L, fclose(stream->f) == 0, NULL);
}

static int pin_gc(lua_State *L)
{
	close_fd(luaL_checkudata(L, 1, PIN));
	return 0;
}

/* privilege.open(path, mode = "r") -> file | nil, message, code */
static int privilege_open(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	int mode = luaL_checkoption(L, 2, "r", modes);
	luaL_Stream *stream = new_object(L, LUA_FILEHANDLE, sizeof *stream);
	int fd = path_open(path, mode_flags[mode], NULL);

	stream->f = fd < 0 ? NULL : fdopen(fd, modes[mode]);
	if (!stream->f) {
		close_fd(&fd);
		int error = errno;
		return fail(
		    L, fs_code(error), "%s: %s%s", path, strerror(error), path_explain(error));
	}
	stream->closef = stream_close;
	return 1;
}

/* privilege.pin(path, mode = "r") -> pin, path | nil, message, code */
static int privilege_pin(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	int flags = mode_flags[luaL_checkoption(L, 2, "r", modes)];
	int *fd = new_object(L, PIN, sizeof *fd);
	struct path p;
	struct stat st;
	char pid[16] = "";

	*fd = path_open(path, flags | O_NONBLOCK, &p);
	if (!p.writer.uid) {
		lua_pushvalue(L, 1);
		return 2;
	}
	/* getpid would be wrong if /proc belongs to another PID namespace. */
	if (*fd < 0 || fstat(*fd, &st) != 0 || readlink("/proc/self", pid, sizeof pid - 1) < 0)
		return fs_finish(L, "open", path, &(struct trouble){ "", errno, false });
	/* The program will have root's rights, of which the actor has only shown that to read. */
	if (p.actor.uid && (S_ISDIR(st.st_mode) || flags != O_RDONLY))
		return fs_finish(L, "open", path, &(struct trouble){ "", EACCES, false });
	lua_pushfstring(L, "/proc/%s/fd/%d", pid, *fd);
	return 2;
}

/* privilege.writer(path) -> user | nil */
static int privilege_writer(lua_State *L)
{
	fs_push_user(L, path_writer(fs_check_path(L, 1)));
	return 1;
}

/* privilege.symlink(target, path) -> true | nil, message, code */
static int privilege_symlink(lua_State *L)
{
	const char *target = fs_check_path(L, 1), *path = fs_check_path(L, 2);
	struct path p;

	no_effect(L, "privilege.symlink");
	bool ok = path_resolve(path, PATH_ENTRY, &p) && path_enter(&p) &&
		  symlinkat(target, p.dir, p.name) == 0;
	path_close(&p);
	return fs_finish(L, "create", path, &(struct trouble){ ok ? NULL : "", errno, false });
}

/* privilege.readlink(path) -> target | nil */
static int privilege_readlink(lua_State *L)
{
	int fd = path_open(fs_check_path(L, 1), O_PATH | O_NOFOLLOW, NULL);
	char target[PATH_MAX] = "";
	struct stat st;
	bool ok = fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == 0 &&
		  readlinkat(fd, "", target, sizeof target - 1) > 0;

	close_fd(&fd);
	lua_pushstring(L, ok ? target : NULL);
	return 1;
}

/* privilege.drop(user) -> true | nil, message, code */
static int privilege_drop(lua_State *L)
{
	struct user user = fs_check_user(L, 1);
	struct credentials credentials;

	no_effect(L, "privilege.drop");
	luaL_argcheck(L, user.uid != 0, 1, "expected another user than root");
	user_credentials(user, &credentials);
	if (!user_become(&credentials))
		return fail(L, "denied", "cannot change its user: %s", strerror(errno));
	lua_pushboolean(L, true);
	return 1;
}

int luaopen_core_privilege(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "drop", privilege_drop },
		{ "open", privilege_open },
		{ "pin", privilege_pin },
		{ "readlink", privilege_readlink },
		{ "symlink", privilege_symlink },
		{ "writer", privilege_writer },
		{ NULL, NULL },
	};

	new_type(L, PIN, pin_gc, NULL);
	luaL_newlib(L, functions);
	return 1;
}
