/* disk.c - changes of the disk that survive a crash; nothing here touches Lua, so that no Lua error
 * can leave a descriptor or a temporary file behind.
 *
 * A write makes a new file beside the old one, flushes it, renames it over the old one and
 * flushes the directory: whoever looks, at whatever moment the power goes, finds the old file or
 * the new one.
 *
 * Each entry point resolves its paths through path.c.  The static functions take resolved paths.
 * SPDX-License-Identifier: MIT
 */
#include "os/disk.h"
#include "os/path.h"
#include "runtime/core.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define TEMPORARY "/.etcd-bootstrap.XXXXXX"
#define TRIES_MAX 10

static bool refuse(struct trouble *t, const char *reason, int error)
{
	*t = (struct trouble){ reason, error, true };
	return false;
}

static int open_resolved(const char *path, int flags)
{
	int fd;

	do
		fd = open(path, flags | O_CLOEXEC | O_NOCTTY, 0600);
	while (fd < 0 && errno == EINTR);
	return fd;
}

/* Some file systems cannot flush a directory and say EINVAL; there is nothing more to do. */
static bool flush(int fd, bool directory)
{
	int result;

	do
		result = fsync(fd);
	while (result != 0 && errno == EINTR);
	return result == 0 || (directory && errno == EINVAL);
}

/* The directory that holds path; slashes at the end do not count. */
static bool parent_of(const char *path, char parent[PATH_MAX])
{
	size_t n = strlen(path);

	if (n >= PATH_MAX)
		return false;
	while (n > 1 && path[n - 1] == '/')
		n--;
	while (n > 0 && path[n - 1] != '/')
		n--;
	while (n > 1 && path[n - 1] == '/')
		n--;
	snprintf(parent, PATH_MAX, "%.*s", n > 0 ? (int)n : 1, n > 0 ? path : ".");
	return true;
}

static int open_parent(const char *path, struct trouble *t)
{
	char parent[PATH_MAX];
	int fd = -1;

	errno = ENAMETOOLONG;
	if (parent_of(path, parent))
		fd = open_resolved(parent, O_RDONLY | O_DIRECTORY);
	if (fd < 0)
		stuck(t, "cannot open the parent directory", errno);
	return fd;
}

static bool flush_parent(const char *path, struct trouble *t)
{
	int fd = open_parent(path, t);

	if (fd < 0)
		return false;
	bool ok = flush(fd, true) || stuck(t, "fsync of the parent directory failed", errno);
	close(fd);
	return ok;
}

/* Resolve a path to `target`, and take on the rights that apply to it, until path_close. */
static bool enter(
    const char *path, enum path_end end, struct path *p, char target[PATH_MAX], struct trouble *t)
{
	if (path_resolve(path, end, p) && path_spell(p, target) && path_enter(p))
		return true;
	if (p->squatted)
		return refuse(t,
		    "the path is another user's symlink in a world-writable directory; use a "
		    "different path",
		    EACCES);
	if (errno == ELOOP)
		return stuck(t, "resolving the symlink failed", errno);
	return stuck(t, errno == ENOENT ? "cannot open the parent directory" : "", errno);
}

static bool replaceable(const char *path, struct trouble *t)
{
	struct stat st;

	if (lstat(path, &st) != 0)
		return errno == ENOENT || stuck(t, "", errno);
	if (S_ISDIR(st.st_mode))
		return stuck(t, "the path is a directory, not a file", 0);
	return S_ISREG(st.st_mode) ||
	       stuck(t, "it is a device, FIFO or socket, not a regular file", 0);
}

void disk_inherit(int fd, const char *path)
{
	const char *slash = strrchr(path, '/');
	struct stat file, dir, entry;
	struct trouble ignored;

	if (geteuid() != 0 || fstat(fd, &file) != 0)
		return;
	/* The directory's owner must not gain a file of root's by linking or moving it here. */
	if (!S_ISDIR(file.st_mode) && (file.st_size != 0 || file.st_nlink != 1))
		return;
	/* Nor by changing a link in path after fd was opened: the file must be in this directory.
	 */
	int parent = open_parent(path, &ignored);
	if (parent >= 0 && fstat(parent, &dir) == 0 && dir.st_uid != 0 &&
	    fstatat(parent, slash ? slash + 1 : path, &entry, AT_SYMLINK_NOFOLLOW) == 0 &&
	    entry.st_dev == file.st_dev && entry.st_ino == file.st_ino)
		(void)!fchown(fd, dir.st_uid, dir.st_gid);
	close_fd(&parent);
}

/* chown first: it takes set-id bits away. */
static bool give(int fd, const char *path, const struct access *a, struct trouble *t)
{
	if (a->inherit)
		disk_inherit(fd, path);
	if ((a->uid != (uid_t)-1 || a->gid != (gid_t)-1) && fchown(fd, a->uid, a->gid) != 0)
		return stuck(t, "setting the owner failed", errno);
	return fchmod(fd, a->mode) == 0 || stuck(t, "setting the permissions failed", errno);
}

bool disk_write_all(int fd, const char *data, size_t n, struct trouble *t)
{
	while (n > 0) {
		ssize_t put = write(fd, data, n);

		if (put < 0 && errno != EINTR)
			return stuck(t, "", errno);
		data += put > 0 ? put : 0;
		n -= put > 0 ? (size_t)put : 0;
	}
	return true;
}

bool disk_flush(int fd, struct trouble *t)
{
	return flush(fd, false) || stuck(t, "fsync failed", errno);
}

static bool fill(int fd, const char *data, size_t n, struct trouble *t)
{
	return disk_write_all(fd, data, n, t) && disk_flush(fd, t);
}

/* NFS asks again when an answer was lost, and its second try finds the name taken by the first;
 * that the file has two names now tells whose it is. */
static bool link_new(const char *from, const char *to, struct trouble *t)
{
	struct stat st;

	if (link(from, to) == 0)
		return true;
	int error = errno;
	return (error == EEXIST && stat(from, &st) == 0 && st.st_nlink == 2) || stuck(t, "", error);
}

/* Some file systems cannot set room aside, and nothing is known there. */
static bool has_room(int fd, off_t room, struct trouble *t)
{
	return room == 0 || fallocate(fd, 0, 0, room) == 0 || errno == EOPNOTSUPP ||
	       stuck(t, "reserving disk space for the file failed", errno);
}

/* A new file of a free name in this directory, whose path is completed; -1 and errno.  It is locked
 * while somebody is at work on it, which disk_sweep heeds; one that was swept before it was locked
 * is made again. */
static int make_temporary(char directory[PATH_MAX + sizeof TEMPORARY])
{
	size_t n = strlen(directory);

	for (int tries = 0; tries < TRIES_MAX; tries++) {
		memcpy(directory + n, TEMPORARY, sizeof TEMPORARY);
		int fd = mkostemp(directory, O_CLOEXEC); /* O_EXCL, mode 0600 */
		if (fd < 0)
			return -1;
		bool swept = flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
		if (!swept && (access(directory, F_OK) == 0 || errno != ENOENT))
			return fd;
		close(fd);
	}
	errno = EAGAIN;
	return -1;
}

static bool place(const char *target, const char *data, size_t n, const struct access *a,
    enum way way, struct trouble *t)
{
	char temporary[PATH_MAX + sizeof TEMPORARY];

	errno = ENAMETOOLONG;
	int fd = parent_of(target, temporary) ? make_temporary(temporary) : -1;
	if (fd < 0)
		return stuck(t, "creating a temporary file in the same directory failed", errno);
	int lock = fcntl(fd, F_DUPFD_CLOEXEC, 0); /* holds the lock until the file has its name */
	bool ok = give(fd, temporary, a, t) && fill(fd, data, n, t) && has_room(fd, a->room, t);
	if (close(fd) != 0 && ok && errno != EINTR)
		ok = stuck(t, "", errno);
	if (ok && way == FRESH)
		ok = link_new(temporary, target, t);
	else if (ok && way == REPLACE && rename(temporary, target) != 0)
		ok = stuck(t, "", errno);
	if (!ok || way != REPLACE)
		unlink(temporary);
	close_fd(&lock);
	return ok;
}

/* The directory is opened first, so that what cannot be flushed is not begun. */
static bool place_durably(const char *target, const char *data, size_t n, const struct access *a,
    enum way way, struct trouble *t)
{
	int dir = open_parent(target, t);

	if (dir < 0)
		return false;
	bool ok = place(target, data, n, a, way, t);
	if (ok && way != REHEARSE && !flush(dir, true))
		ok = stuck(t, "fsync of the parent directory failed", errno);
	close(dir);
	return ok;
}

bool disk_put(const char *path, const char *data, size_t n, const struct access *a, enum way way,
    struct trouble *t)
{
	char target[PATH_MAX];
	struct path p;
	bool ok = enter(path, way == FRESH ? PATH_ENTRY : PATH_REPLACE, &p, target, t) &&
		  (way == FRESH || replaceable(target, t)) &&
		  place_durably(target, data, n, a, way, t);

	path_close(&p);
	return ok;
}

static void remove_abandoned(int dir, const char *name)
{
	int fd = openat(dir, name, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
		return;
	if (flock(fd, LOCK_EX | LOCK_NB) == 0)
		unlinkat(dir, name, 0);
	close(fd);
}

static bool sweep(const char *target, struct trouble *t)
{
	static const size_t known = sizeof TEMPORARY - sizeof "/XXXXXX";
	const struct dirent *entry;
	int fd = open_parent(target, t);
	DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
	if (!dir) {
		close_fd(&fd);
		return t->step ? false : stuck(t, "cannot open the parent directory", errno);
	}
	while ((entry = readdir(dir)))
		if (strncmp(entry->d_name, &TEMPORARY[1], known) == 0 &&
		    strlen(entry->d_name) == sizeof TEMPORARY - 2)
			remove_abandoned(fd, entry->d_name);
	closedir(dir);
	return true;
}

bool disk_sweep(const char *path, struct trouble *t)
{
	char target[PATH_MAX];
	struct path p;
	bool ok =
	    enter(path, PATH_REPLACE, &p, target, t) && replaceable(target, t) && sweep(target, t);

	path_close(&p);
	return ok;
}

static bool make_directory(const char *path, const struct access *a, struct trouble *t)
{
	if (mkdir(path, 0700) != 0)
		return stuck(t, "", errno);
	int fd = open_resolved(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
	bool ok = fd >= 0 ? give(fd, path, a, t) : stuck(t, "", errno);
	close_fd(&fd);
	if (!ok)
		rmdir(path);
	return ok && flush_parent(path, t);
}

/* Somebody else may make the same directory meanwhile; then it is there, as asked. */
static bool ensure_directory(const char *path, const struct access *a, struct trouble *t)
{
	char target[PATH_MAX];
	struct path p;
	struct stat st;

	if (stat(path, &st) == 0)
		return S_ISDIR(st.st_mode) ||
		       refuse(t, "the path or one of its parents is not a directory", EEXIST);
	if (errno != ENOENT)
		return stuck(t, "", errno);
	bool made = enter(path, PATH_ENTRY, &p, target, t) && make_directory(target, a, t);
	path_close(&p);
	if (made)
		return true;
	if (t->error != EEXIST || stat(path, &st) != 0 || !S_ISDIR(st.st_mode))
		return false;
	t->step = NULL;
	return true;
}

bool disk_mkdir(const char *path, const struct access *a, struct trouble *t)
{
	const struct access parent = { 0755, (uid_t)-1, (gid_t)-1, 0, a->inherit };
	char part[PATH_MAX];
	size_t n = strlen(path);

	if (n >= sizeof part)
		return stuck(t, "", ENAMETOOLONG);
	memcpy(part, path, n + 1);
	while (n > 1 && part[n - 1] == '/')
		part[--n] = '\0';
	for (char *slash = part + 1; (slash = strchr(slash, '/')); slash++) {
		*slash = '\0';
		if (!ensure_directory(part, &parent, t))
			return false;
		*slash = '/';
	}
	return ensure_directory(part, a, t);
}

static bool rename_new(const char *from, const char *to, struct trouble *t)
{
	struct stat st;

	if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0)
		return true;
	if (errno != EINVAL && errno != ENOSYS)
		return stuck(t, "", errno);
	/* A file system without it: look first, the best that is left. */
	if (lstat(to, &st) == 0)
		return stuck(t, "", EEXIST);
	if (errno != ENOENT || rename(from, to) != 0)
		return stuck(t, "", errno);
	return true;
}

bool disk_append(const char *path, const char *data, size_t n, struct trouble *t)
{
	int fd = path_open(path, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW, NULL);

	if (fd < 0)
		return stuck(t, "", errno);
	disk_inherit(fd, path);
	bool ok = fill(fd, data, n, t);
	close(fd);
	return ok;
}

/* Both directories are opened first, so that what cannot be flushed is not begun. */
static bool rename_durably(const char *from, const char *to, struct trouble *t)
{
	int source = open_parent(from, t);
	int target = source < 0 ? -1 : open_parent(to, t);
	bool ok = target >= 0 && rename_new(from, to, t);

	if (ok && (!flush(target, true) || !flush(source, true)))
		ok = stuck(t, "fsync of the parent directory failed", errno);
	close_fd(&source);
	close_fd(&target);
	return ok;
}

bool disk_rename(const char *from, const char *to, struct trouble *t)
{
	char source[PATH_MAX], target[PATH_MAX];
	struct path a, b = { .dir = -1 };
	bool ok = enter(from, PATH_ENTRY, &a, source, t);

	user_restore();
	ok = ok && enter(to, PATH_ENTRY, &b, target, t);
	if (ok && a.actor.uid && a.actor.uid != b.actor.uid && (b.actor.uid || !path_enter(&a)))
		ok = stuck(t, "", EACCES);
	ok = ok && rename_durably(source, target, t);
	path_close(&a);
	path_close(&b);
	return ok;
}

bool disk_sync(const char *path, struct trouble *t)
{
	int fd = path_open(path, O_RDONLY | O_NONBLOCK, NULL);
	struct stat st;

	if (fd < 0)
		return stuck(t, "", errno);
	bool ok = (fstat(fd, &st) == 0 && flush(fd, S_ISDIR(st.st_mode))) || stuck(t, "", errno);
	close(fd);
	return ok;
}

bool disk_test_write(const char *path, struct trouble *t)
{
	char inside[PATH_MAX], target[PATH_MAX], block[4096];
	struct path p;
	int fd = -1;

	if ((size_t)snprintf(inside, sizeof inside, "%s/", path) >= sizeof inside)
		return stuck(t, "", ENAMETOOLONG);
	memset(block, 'x', sizeof block); /* a file system may not store zeros */
	if (path_resolve(inside, PATH_FOLLOW, &p) && path_spell(&p, target) && path_enter(&p))
		fd = open_resolved(target, O_TMPFILE | O_WRONLY | O_EXCL);
	path_close(&p);
	bool ok = fd >= 0 ? fill(fd, block, sizeof block, t) : stuck(t, "", errno);
	close_fd(&fd);
	return ok;
}

static bool remove_with(int (*call)(const char *), const char *path, struct trouble *t)
{
	char target[PATH_MAX];
	struct path p;
	bool removed =
	    enter(path, PATH_ENTRY, &p, target, t) && (call(target) == 0 || stuck(t, "", errno));

	if (removed)
		flush_parent(target, t);
	else if (t->error == ENOENT)
		t->step = NULL;
	path_close(&p);
	return !t->step;
}

bool disk_rmdir(const char *path, struct trouble *t)
{
	return remove_with(rmdir, path, t);
}

bool disk_remove(const char *path, struct trouble *t)
{
	return remove_with(unlink, path, t);
}
