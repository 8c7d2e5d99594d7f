/* fs.c - core.fs: files, directories and locks.  What changes the disk is in disk.c; what only
 * reads keeps its descriptor in a userdata, which a Lua error cannot lose.
 * SPDX-License-Identifier: MIT
 */
#include "os/fs.h"
#include "os/disk.h"
#include "os/path.h"
#include "runtime/core.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define FILE_TYPE "core.fs.lock"
#define LIMIT (16 << 20)

struct names {
	struct dirent **list;
	int n;
};

const char *fs_code(int error)
{
	switch (error) {
	case ENOENT:
		return "missing";
	case EACCES:
	case EPERM:
	case EROFS:
		return "denied";
	case EEXIST:
	case ENOTEMPTY:
	case EWOULDBLOCK:
		return "conflict";
	default:
		return "io";
	}
}

static int fail_errno(lua_State *L, const char *verb, const char *path, int error)
{
	return fail(L, fs_code(error), "cannot %s %s: %s%s", verb, path, strerror(error),
	    path_explain(error));
}

int fs_finish(lua_State *L, const char *verb, const char *path, const struct trouble *t)
{
	const char *code = fs_code(t->error);

	if (t->step && !*t->step)
		return fail_errno(L, verb, path, t->error);
	if (t->step && t->error && !t->refused)
		return fail(L, code, "cannot %s %s: %s: %s%s", verb, path, t->step,
		    strerror(t->error), path_explain(t->error));
	if (t->step)
		return fail(L, code, "cannot %s %s: %s", verb, path, t->step);
	lua_pushboolean(L, true);
	return 1;
}

const char *fs_check_path(lua_State *L, int arg)
{
	size_t n;
	const char *path = luaL_checklstring(L, arg, &n);

	require_that(
	    L, n > 0 && strlen(path) == n, "a file path must not be empty or contain a NUL byte");
	return path;
}

static bool lock_file(int fd, int kind)
{
	int result;

	do
		result = flock(fd, kind | LOCK_NB);
	while (result != 0 && errno == EINTR);
	return result == 0;
}

static bool parse_id(const char *s, unsigned *id)
{
	char *end;
	unsigned long value;

	if (*s < '0' || *s > '9')
		return false;
	errno = 0;
	value = strtoul(s, &end, 10);
	*id = (unsigned)value;
	return *end == '\0' && errno == 0 && value < UINT_MAX;
}

/* user, user:group or :group; returns the unknown half or NULL. */
static const char *find_owner(char *owner, struct access *a)
{
	char *group = strchr(owner, ':');

	if (group)
		*group++ = '\0';
	if (*owner && !parse_id(owner, &a->uid)) {
		const struct passwd *user = getpwnam(owner);

		if (!user)
			return owner;
		a->uid = user->pw_uid;
	}
	if (group && !parse_id(group, &a->gid)) {
		const struct group *found = getgrnam(group);

		if (!found)
			return group;
		a->gid = found->gr_gid;
	}
	return NULL;
}

static unsigned check_id(lua_State *L, const char *name)
{
	int type = lua_getfield(L, -1, name);
	lua_Integer id = lua_tointeger(L, -1);
	bool number = lua_isinteger(L, -1) && id >= 0 && id < UINT_MAX;

	require_that(L, type == LUA_TNIL || number,
	    "the file owner's uid and gid must be numbers from 0 to 4294967294");
	lua_pop(L, 1);
	return type == LUA_TNIL ? UINT_MAX : (unsigned)id;
}

struct user fs_check_user(lua_State *L, int index)
{
	struct user user = { 0, 0 };

	if (lua_isnoneornil(L, index))
		return user;
	luaL_checktype(L, index, LUA_TTABLE);
	lua_pushvalue(L, index);
	user.uid = check_id(L, "uid");
	user.gid = check_id(L, "gid");
	require_that(
	    L, user.uid != UINT_MAX && user.gid != UINT_MAX, "a user must be {uid=, gid=}");
	lua_pop(L, 1);
	return user;
}

void fs_push_user(lua_State *L, struct user user)
{
	if (!user.uid) {
		lua_pushnil(L);
		return;
	}
	lua_createtable(L, 0, 2);
	put_integer(L, "uid", (lua_Integer)user.uid);
	put_integer(L, "gid", (lua_Integer)user.gid);
}

static void check_mode(lua_State *L, int arg, struct access *a)
{
	int type = lua_getfield(L, arg, "mode");

	if (type != LUA_TNIL) {
		const char *mode = type == LUA_TSTRING ? lua_tostring(L, -1) : "";
		size_t n = strspn(mode, "01234567");

		a->mode = (mode_t)strtoul(mode, NULL, 8);
		require_that(L, n >= 3 && n <= 5 && !mode[n] && a->mode <= 07777,
		    "the file mode must be octal digits in quotes, like \"0644\"");
	}
	lua_pop(L, 1);
}

/* 0, or the results of fail pushed: an owner that this machine does not know. */
static int check_access(lua_State *L, const char *function, int arg, struct access *a)
{
	static const char *const names[] = { "inherit", "mode", "owner", "room", NULL };
	static const char *const ids[] = { "uid", "gid", NULL };
	char copy[256];
	int results = 0;

	if (lua_isnoneornil(L, arg))
		return 0;
	luaL_checktype(L, arg, LUA_TTABLE);
	option_names(L, arg, function, names);
	check_mode(L, arg, a);
	a->inherit = option_flag(L, arg, "inherit", false);
	a->room = (off_t)option_number(L, arg, "room", 0);
	if (lua_getfield(L, arg, "owner") == LUA_TTABLE) {
		option_names(L, -1, "owner", ids);
		a->uid = check_id(L, "uid");
		a->gid = check_id(L, "gid");
	} else if (!lua_isnil(L, -1)) {
		size_t n;
		const char *owner = lua_tolstring(L, -1, &n);

		require_that(L, owner && n > 0 && n < sizeof copy && strlen(owner) == n,
		    "the file owner must be \"user\", \"user:group\" or {uid=, gid=}");
		memcpy(copy, owner, n + 1);
		const char *unknown = find_owner(copy, a);
		if (unknown)
			results = fail(L, "missing",
			    "cannot set the file owner to \"%s\": no such user or group: \"%s\"; "
			    "create it on this node, or use a numeric ID",
			    owner, unknown);
	}
	return results;
}

/* Pushes a descriptor, -1 so far, that is closed with its userdata. */
static int *new_file(lua_State *L)
{
	int *fd = new_object(L, FILE_TYPE, sizeof *fd);

	*fd = -1;
	return fd;
}

static int file_gc(lua_State *L)
{
	close_fd(luaL_checkudata(L, 1, FILE_TYPE));
	return 0;
}

static void release_names(void *object)
{
	struct names *names = object;

	while (names->n > 0)
		free(names->list[--names->n]);
	free(names->list);
}

/* fs.cwd() -> path | nil, message, code */
static int fs_cwd(lua_State *L)
{
	char path[PATH_MAX];

	if (!getcwd(path, sizeof path))
		return fail(L, fs_code(errno),
		    "cannot resolve the working directory of this process: %s", strerror(errno));
	lua_pushstring(L, path);
	return 1;
}

/* fs.realpath(path) -> path | nil, message, code */
static int fs_realpath(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	char resolved[PATH_MAX];

	if (!realpath(path, resolved))
		return fail_errno(L, "resolve", path, errno);
	lua_pushstring(L, resolved);
	return 1;
}

static int open_as(struct user user, const char *path, int flags)
{
	struct credentials credentials;

	user_credentials(user, &credentials);
	int fd = user_assume(&credentials) ? open(path, flags | O_CLOEXEC | O_NOCTTY) : -1;
	user_restore();
	return fd;
}

/* Return who besides root may have written what a resolved path has led to. */
static struct user author_of(const struct path *p, const struct stat *file)
{
	if (geteuid() != 0 || p->actor.uid)
		return p->actor;
	return p->holder.uid ? p->holder : user_writer(file);
}

/* fs.read(path, limit = 16 MiB, {user=, author=}?) -> string, author? | nil, message, code */
static int fs_read(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	lua_Integer limit = luaL_optinteger(L, 2, LIMIT);
	const int flags = O_RDONLY | O_NONBLOCK; /* a pipe without a writer would block */
	struct path p = { .dir = -1 };
	bool author = lua_istable(L, 3) && option_flag(L, 3, "author", false);

	if (lua_istable(L, 3) && lua_getfield(L, 3, "user") != LUA_TNIL && geteuid() == 0)
		p.actor = fs_check_user(L, -1);
	int *fd = new_file(L);
	lua_Integer n = 0;
	struct stat st;
	luaL_Buffer b;

	require_that(L, limit >= 0, "fs.read: the size limit (argument 2) must not be negative");
	lua_toclose(L, -1);
	*fd = p.actor.uid ? open_as(p.actor, path, flags) : path_open(path, flags, &p);
	if (*fd < 0 || fstat(*fd, &st) != 0)
		return fail_errno(L, "read", path, errno);
	if (S_ISDIR(st.st_mode))
		return fail(L, "io", "cannot read %s: it is a directory", path);
	if (!S_ISREG(st.st_mode))
		return fail(L, "io",
		    "cannot read %s: it is a device, FIFO or socket, not a regular file", path);
	luaL_buffinit(L, &b);
	/* files of /proc have no size */
	const size_t room = st.st_size < 1 << 16 ? (size_t)st.st_size + 4096 : 1 << 16;
	for (;;) {
		ssize_t got = read(*fd, luaL_prepbuffsize(&b, room), room);

		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0)
			return fail_errno(L, "read", path, errno);
		if (got == 0)
			break;
		luaL_addsize(&b, (size_t)got);
		n += got;
		if (n > limit)
			return fail(L, "io",
			    "cannot read %s: it is longer than %lld bytes, the limit for this file",
			    path, (long long)limit);
	}
	luaL_pushresult(&b);
	if (author)
		fs_push_user(L, author_of(&p, &st));
	return author ? 2 : 1;
}

static int put_file(lua_State *L, const char *function, enum way way)
{
	no_effect(L, function);
	size_t n;
	const char *path = fs_check_path(L, 1), *data = luaL_checklstring(L, 2, &n);
	struct access a = { 0644, (uid_t)-1, (gid_t)-1, 0, false };
	struct trouble t = { 0 };
	int failed = check_access(L, function, 3, &a);

	if (failed)
		return failed;
	disk_put(path, data, n, &a, way, &t);
	return fs_finish(L, way == FRESH ? "create" : "write", path, &t);
}

static int change_path(lua_State *L, const char *function, const char *verb,
    bool (*change)(const char *path, struct trouble *t))
{
	const char *path = fs_check_path(L, 1);
	struct trouble t = { 0 };

	no_effect(L, function);
	change(path, &t);
	return fs_finish(L, verb, path, &t);
}

/* fs.write(path, data, o) -> true | nil, message, code */
static int fs_write(lua_State *L)
{
	return put_file(L, "fs.write", REPLACE);
}

/* fs.rehearse(path, data, o) -> true | nil, message, code */
static int fs_rehearse(lua_State *L)
{
	return put_file(L, "fs.rehearse", REHEARSE);
}

/* fs.sweep(path) -> true | nil, message, code */
static int fs_sweep(lua_State *L)
{
	return change_path(L, "fs.sweep", "remove old temporary files next to", disk_sweep);
}

/* fs.create(path, data, o) -> true | nil, message, code */
static int fs_create(lua_State *L)
{
	return put_file(L, "fs.create", FRESH);
}

/* fs.mkdir(path, o) -> true | nil, message, code */
static int fs_mkdir(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct access a = { 0755, (uid_t)-1, (gid_t)-1, 0, false };
	struct trouble t = { 0 };
	int failed = check_access(L, "fs.mkdir", 2, &a);

	no_effect(L, "fs.mkdir");
	if (failed)
		return failed;
	disk_mkdir(path, &a, &t);
	return fs_finish(L, "create directory", path, &t);
}

/* fs.rename(from, to) -> true | nil, message, code */
static int fs_rename(lua_State *L)
{
	const char *from = fs_check_path(L, 1), *to = fs_check_path(L, 2);
	struct trouble t = { 0 };

	no_effect(L, "fs.rename");
	const char *both = lua_pushfstring(L, "%s to %s", from, to);
	disk_rename(from, to, &t);
	return fs_finish(L, "rename", both, &t);
}

/* fs.append(path, data) -> true | nil, message, code */
static int fs_append(lua_State *L)
{
	size_t n;
	const char *path = fs_check_path(L, 1), *data = luaL_checklstring(L, 2, &n);
	struct trouble t = { 0 };

	no_effect(L, "fs.append");
	disk_append(path, data, n, &t);
	return fs_finish(L, "write", path, &t);
}

/* fs.remove(path) -> true | nil, message, code */
static int fs_remove(lua_State *L)
{
	return change_path(L, "fs.remove", "remove", disk_remove);
}

/* fs.rmdir(path) -> true | nil, message, code */
static int fs_rmdir(lua_State *L)
{
	return change_path(L, "fs.rmdir", "remove directory", disk_rmdir);
}

/* fs.sync(path) -> true | nil, message, code */
static int fs_sync(lua_State *L)
{
	return change_path(L, "fs.sync", "fsync", disk_sync);
}

/* fs.test_write(directory) -> boolean | nil, message, code */
static int fs_test_write(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct trouble t = { 0 };

	no_effect(L, "fs.test_write");
	if (disk_test_write(path, &t) || (t.error != EOPNOTSUPP && t.error != EISDIR))
		return fs_finish(L, "write to", path, &t);
	lua_pushboolean(L, false);
	return 1;
}

static int not_dots(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int compare_names(const struct dirent **a, const struct dirent **b)
{
	return strcmp((*a)->d_name, (*b)->d_name);
}

/* fs.available(path) -> bytes | nil, message, code */
static int fs_available(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct statvfs st;

	if (statvfs(path, &st) != 0)
		return fail_errno(L, "check the free space of", path, errno);
	lua_Integer bytes = (lua_Integer)st.f_bavail * (lua_Integer)st.f_frsize;
	lua_pushinteger(L, st.f_blocks ? bytes : LUA_MAXINTEGER); /* ramfs reports no size */
	return 1;
}

/* fs.inodes(path) -> count | nil, message, code */
static int fs_inodes(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct statvfs st;

	if (statvfs(path, &st) != 0)
		return fail_errno(L, "count the free inodes of", path, errno);
	/* A file system without a limit reports a total of 0, or -1 as the free count. */
	bool limited = st.f_files > 0 && st.f_favail <= st.f_files && (lua_Integer)st.f_favail >= 0;
	lua_pushinteger(L, limited ? (lua_Integer)st.f_favail : LUA_MAXINTEGER);
	return 1;
}

/* fs.list(path) -> names | nil, message, code */
static int fs_list(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct names *names = new_scoped(L, release_names, sizeof *names);
	const char *inside = lua_pushfstring(L, geteuid() == 0 ? "%s/" : "%s", path);
	char target[PATH_MAX];
	struct path p;
	int n = -1;

	if (path_resolve(inside, PATH_FOLLOW, &p) && path_spell(&p, target) && path_enter(&p))
		n = scandir(target, &names->list, not_dots, compare_names);
	path_close(&p);
	if (n < 0)
		return fail_errno(L, "list", path, errno);
	names->n = n;
	lua_createtable(L, n, 0);
	for (int i = 0; i < n; i++) {
		lua_pushstring(L, names->list[i]->d_name);
		lua_rawseti(L, -2, i + 1);
	}
	return 1;
}

/* fs.stat(path, {follow = false}?) -> {type, size, mode, uid, gid, inode, device, links, mtime}
 *   | nil, message, code */
static int fs_stat(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct stat st;
	static const char *const names[] = { "follow", NULL };
	bool follow = false;

	if (lua_istable(L, 2)) {
		option_names(L, 2, "fs.stat", names);
		lua_getfield(L, 2, "follow");
		follow = lua_toboolean(L, -1);
	}
	if ((follow ? stat(path, &st) : lstat(path, &st)) != 0)
		return fail_errno(L, "access", path, errno);
	lua_createtable(L, 0, 8);
	put_string(L, "type",
	    S_ISREG(st.st_mode)   ? "file"
	    : S_ISDIR(st.st_mode) ? "directory"
	    : S_ISLNK(st.st_mode) ? "link"
				  : "other");
	put_integer(L, "size", (lua_Integer)st.st_size);
	put_integer(L, "mode", (lua_Integer)(st.st_mode & 07777));
	put_integer(L, "uid", (lua_Integer)st.st_uid);
	put_integer(L, "gid", (lua_Integer)st.st_gid);
	put_integer(L, "inode", (lua_Integer)st.st_ino);
	put_integer(L, "device", (lua_Integer)st.st_dev);
	put_integer(L, "links", (lua_Integer)st.st_nlink);
	put_number(L, "mtime", (double)st.st_mtim.tv_sec + (double)st.st_mtim.tv_nsec / 1e9);
	return 1;
}

/* fs.fits(path, o) -> boolean | nil, message, code */
static int fs_fits(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	struct access a = { 0644, (uid_t)-1, (gid_t)-1, 0, false };
	int failed = check_access(L, "fs.fits", 2, &a);
	struct stat st;

	if (failed)
		return failed;
	if (stat(path, &st) != 0)
		return fail_errno(L, "access", path, errno);
	lua_pushboolean(L, (st.st_mode & 07777) == a.mode &&
			       (a.uid == (uid_t)-1 || a.uid == st.st_uid) &&
			       (a.gid == (gid_t)-1 || a.gid == st.st_gid));
	return 1;
}

/* fs.lock(path) -> lock | nil, message, code */
static int fs_lock(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	int *fd = new_file(L);

	no_effect(L, "fs.lock");
	*fd = path_open(path, O_RDWR | O_CREAT | O_NONBLOCK | O_NOFOLLOW, NULL);
	if (*fd >= 0 && lock_file(*fd, LOCK_EX)) {
		disk_inherit(*fd, path);
		return 1;
	}
	close_fd(fd);
	if (errno == EWOULDBLOCK)
		return fail(L, "conflict", "cannot lock %s: another process holds it", path);
	return fail_errno(L, "lock", path, errno);
}

/* fs.locked(path) -> boolean | nil, message, code
 *
 * The question takes a shared lock for a moment: any number of observers may do so at once and none
 * sees another, while etcd's lock is exclusive.  An etcd that asks for its own in that moment waits
 * 50 ms and asks again.  /proc/locks would disturb nobody, but it hides the processes outside of
 * this container, and shows device numbers that are not those of stat on btrfs and overlayfs. */
static int fs_locked(lua_State *L)
{
	const char *path = fs_check_path(L, 1);
	int fd = path_open(path, O_RDONLY | O_NONBLOCK, NULL);
	struct stat st;

	if (fd < 0)
		return fail_errno(L, "check the lock on", path, errno);
	bool regular = fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
	bool free_now = regular && lock_file(fd, LOCK_SH);
	close_fd(&fd); /* releases it */
	if (!regular)
		return fail(L, "io",
		    "cannot check the lock on %s: it is a directory or special file, not a regular "
		    "file; correct the path",
		    path);
	if (!free_now && errno != EWOULDBLOCK)
		return fail_errno(L, "check the lock on", path, errno);
	lua_pushboolean(L, !free_now);
	return 1;
}

int luaopen_core_fs(lua_State *L)
{
	static const luaL_Reg file_methods[] = {
		{ "close", file_gc },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "append", fs_append },
		{ "available", fs_available },
		{ "create", fs_create },
		{ "cwd", fs_cwd },
		{ "fits", fs_fits },
		{ "inodes", fs_inodes },
		{ "list", fs_list },
		{ "lock", fs_lock },
		{ "locked", fs_locked },
		{ "mkdir", fs_mkdir },
		{ "read", fs_read },
		{ "realpath", fs_realpath },
		{ "rehearse", fs_rehearse },
		{ "remove", fs_remove },
		{ "rename", fs_rename },
		{ "rmdir", fs_rmdir },
		{ "stat", fs_stat },
		{ "sweep", fs_sweep },
		{ "sync", fs_sync },
		{ "test_write", fs_test_write },
		{ "write", fs_write },
		{ NULL, NULL },
	};

	new_type(L, FILE_TYPE, file_gc, file_methods);
	luaL_newlib(L, functions);
	seam_route(L, "fs", "list");
	seam_route(L, "fs", "read");
	seam_route(L, "fs", "stat");
	return 1;
}
