/* path.c - resolves paths for every file operation.
 *
 * Invariant: a link that another user can change gives root no access that this user lacks.
 *
 * Root takes that user's rights at such a link.  It gets its own back only in a directory that the
 * user controls, or at a file beside the link that the user can rename, because the link could as
 * well have been that directory or file.  Each directory that another user can replace is held
 * open, so the result cannot be redirected afterwards.
 * SPDX-License-Identifier: MIT
 */
#include "os/path.h"
#include "runtime/core.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#define LINKS_MAX 40
#define PROC_MAGIC 0x9fa0
#define PROC_TOP_INODE 1

struct walk {
	struct path *path;
	enum path_end end;
	char rest[PATH_MAX]; /* what is left to resolve */
	size_t own;          /* how many bytes at its end the actor has not written */
	size_t entry;        /* where the current component begins in path->name */
	struct stat parent;  /* the directory that holds this component */
	struct stat origin;  /* the directory of the actor's link, if that was the last component */
	long origin_mount;
	struct credentials actor;
	int links;
	bool root, done;
};

/* Linux's struct statx, which not every libc has. */
struct extended_stat {
	uint32_t mask, block_size;
	uint64_t attributes, before[8], btime[2], ctime[2], between[4], mount_id, after[13];
};

/* Why the last path had less than root's rights. */
static struct {
	enum { UNLIMITED, USERS_LINK, USERS_PROCESS, HARD_LINK } kind;
	char link[2 * PATH_MAX];
	uid_t uid;
	bool assumed; /* root could take on that user's rights */
} limit;

static bool stop(int error)
{
	errno = error;
	return false;
}

static void rebase(struct path *p, int dir, const char *name)
{
	size_t n = strlen(p->base);

	if (dir == AT_FDCWD || snprintf(p->base + n, sizeof p->base - n, "%s/", p->name) < 0)
		*p->base = '\0';
	close_fd(&p->dir);
	p->dir = dir;
	memcpy(p->name, name, strlen(name) + 1);
}

static bool begin(struct walk *w)
{
	bool absolute = *w->rest == '/';

	rebase(w->path, AT_FDCWD, absolute ? "/" : "");
	return stat(absolute ? "/" : ".", &w->parent) == 0;
}

/* Move the next component from w->rest to the name.  After a final slash, that is ".". */
static bool shift(struct walk *w)
{
	const char *start = w->rest + strspn(w->rest, "/"), *end = start + strcspn(start, "/");
	size_t n = (size_t)(end - start);
	char *name = w->path->name;

	w->entry = strlen(name);
	if (w->entry + n + sizeof "./" > PATH_MAX)
		return stop(ENAMETOOLONG);
	*(char *)mempcpy(name + w->entry, n ? start : ".", n ? n : 1) = '\0';
	if (w->end == PATH_ENTRY && !end[strspn(end, "/")])
		end = "";
	memmove(w->rest, end, strlen(end) + 1);
	return true;
}

static int open_current(const struct walk *w)
{
	char name[PATH_MAX];

	snprintf(name, sizeof name, "%.*s.", (int)w->entry, w->path->name);
	return openat(w->path->dir, name, O_PATH | O_CLOEXEC);
}

/* Return whether the current directory is in a proc file system, wherever that is mounted. */
static bool in_proc(const struct walk *w)
{
	const struct path *p = w->path;
	struct statfs fs;

	if (major(w->parent.st_dev) != 0)
		return false;
	if (p->dir >= 0 && w->entry == 0)
		return fstatfs(p->dir, &fs) == 0 && fs.f_type == PROC_MAGIC;
	int fd = open_current(w);
	bool found = fd >= 0 && fstatfs(fd, &fs) == 0 && fs.f_type == PROC_MAGIC;
	close_fd(&fd);
	return found;
}

/* Return who can replace an entry of the current directory; entry is NULL if it is missing. */
static struct user holder_of(const struct walk *w, const struct stat *entry)
{
	const struct stat *dir = &w->parent;

	/* The top of /proc is the kernel's, although a user namespace shows nobody as its owner. */
	if (!w->root || (dir->st_uid != 0 && dir->st_ino == PROC_TOP_INODE && in_proc(w)))
		return (struct user){ 0, 0 };
	/* Of several who can write to a directory of root's, the entry's owner has made it. */
	bool shared = dir->st_uid == 0 && (dir->st_mode & (S_IWGRP | S_IWOTH));
	if (shared && entry && (entry->st_uid != 0 || (dir->st_mode & S_ISVTX)))
		return user_owner(entry);
	return user_writer(dir);
}

static bool stat_extended(int fd, unsigned wanted, struct extended_stat *st)
{
	return syscall(SYS_statx, fd, "", AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW, wanted, st) == 0 &&
	       (st->mask & wanted) == wanted;
}

/* Return whether a file was never renamed, linked or otherwise changed.  Its mtime would not show
 * that, since anyone can touch a link. */
static bool is_untouched(int fd)
{
	const unsigned wanted = 0x880; /* STATX_CTIME | STATX_BTIME */
	struct extended_stat st = { 0 };

	return stat_extended(fd, wanted, &st) && memcmp(st.btime, st.ctime, sizeof st.ctime) == 0;
}

/* Return whether chattr forbids renaming a file, or the entries of a directory. */
static bool is_frozen(int fd)
{
	const unsigned frozen = 0x30; /* STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND */
	struct extended_stat st = { 0 };

	return stat_extended(fd, 0, &st) && (st.attributes & frozen);
}

/* Return the ID of a file's mount, or -1.  A bind mount need not have another device.  Before
 * Linux 5.8, this needs /proc. */
static long mount_of(int fd)
{
	const unsigned wanted = 0x1000; /* STATX_MNT_ID */
	struct extended_stat st = { 0 };
	char name[40], text[256] = "";

	if (stat_extended(fd, wanted, &st))
		return (long)st.mount_id;
	snprintf(name, sizeof name, "/proc/self/fdinfo/%d", fd);
	int info = open(name, O_RDONLY | O_CLOEXEC);
	bool ok = info >= 0 && read(info, text, sizeof text - 1) > 0;
	const char *line = ok ? strstr(text, "mnt_id:") : NULL;

	close_fd(&info);
	return line ? strtol(line + strlen("mnt_id:"), NULL, 10) : -1;
}

/* Return whether the actor could rename the current entry to the name of the link. */
static bool could_replace_link(const struct walk *w)
{
	const struct path *p = w->path;

	if (w->origin.st_uid != p->actor.uid || w->origin.st_dev != w->parent.st_dev ||
	    w->origin.st_ino != w->parent.st_ino)
		return false;
	user_restore(); /* fdinfo is root's */
	int dir = open_current(w), file = openat(p->dir, p->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	bool could = w->origin_mount >= 0 && w->origin_mount == mount_of(file) && !is_frozen(dir) &&
		     !is_frozen(file);

	close_fd(&dir);
	close_fd(&file);
	return could;
}

/* Return on whose word a link stands.  Nobody can forge a link of root's, but the owner of its
 * directory can give it another name. */
static struct user author_of(const struct walk *w, const struct stat *link, int fd)
{
	if (!w->path->holder.uid)
		return w->path->holder;
	return user_owner(link->st_uid != 0 || is_untouched(fd) ? link : &w->parent);
}

static void note_link(const struct path *p, uid_t uid)
{
	snprintf(limit.link, sizeof limit.link, "%s%s", p->base, p->name);
	limit.uid = uid;
}

static bool act_as(struct walk *w, struct user user)
{
	struct path *p = w->path;

	if (!p->actor.uid || strlen(w->rest) < w->own)
		w->own = strlen(w->rest);
	if (p->actor.uid)
		return p->actor.uid == user.uid || stop(EACCES);
	p->actor = user;
	w->origin = (struct stat){ 0 };
	if (!*w->rest) {
		int dir = open_current(w);

		w->origin = w->parent;
		w->origin_mount = mount_of(dir);
		close_fd(&dir);
	}
	limit.kind = USERS_LINK;
	note_link(p, user.uid);
	user_credentials(user, &w->actor);
	/* Without CAP_SETUID, path_enter fails unless the link ends in a directory of the user. */
	limit.assumed = user_assume(&w->actor);
	return true;
}

static void act_as_root(struct walk *w)
{
	user_restore();
	w->path->actor.uid = 0;
	limit.kind = UNLIMITED;
}

/* fd is the link if another user can replace it, and otherwise -1. */
static bool follow(struct walk *w, const struct stat *link, int fd)
{
	struct path *p = w->path;
	struct user author = author_of(w, link, fd);
	char target[PATH_MAX];

	p->squatted = w->end == PATH_REPLACE && !*w->rest && (w->parent.st_mode & S_IWOTH) &&
		      link->st_uid != geteuid() && link->st_uid != w->parent.st_uid;
	if (p->squatted)
		return stop(EACCES);
	if (++w->links > LINKS_MAX)
		return stop(ELOOP);
	ssize_t n = readlinkat(fd < 0 ? p->dir : fd, fd < 0 ? p->name : "", target, sizeof target);
	if (n < 0 || (author.uid && !act_as(w, author)))
		return false;
	if ((size_t)n + strlen(w->rest) >= sizeof w->rest)
		return stop(ENAMETOOLONG);
	memmove(w->rest + n, w->rest, strlen(w->rest) + 1);
	memcpy(w->rest, target, (size_t)n);
	p->name[w->entry] = '\0';
	return *w->rest != '/' || begin(w);
}

static bool actor_controls(const struct walk *w)
{
	char directory[PATH_MAX];

	return path_spell(w->path, directory) && user_controls(&w->actor, directory, &w->parent) &&
	       !in_proc(w);
}

/* Enter the directory that the name ends in.  Takes over *fd, which is that directory or -1. */
static bool descend(struct walk *w, const struct stat *st, int *fd)
{
	struct path *p = w->path;

	if (!S_ISDIR(st->st_mode))
		return stop(ENOTDIR);
	/* The owner of a directory can use its links without access to its parents. */
	if (*fd < 0 && w->root && st->st_uid != 0 &&
	    (*fd = openat(p->dir, p->name, O_PATH | O_DIRECTORY | O_CLOEXEC)) < 0)
		return false;
	if (*fd >= 0)
		rebase(p, *fd, "");
	else
		memcpy(p->name + strlen(p->name), "/", sizeof "/");
	*fd = -1;
	w->parent = *st;
	w->entry = strlen(p->name);
	if (p->actor.uid && strlen(w->rest) <= w->own && !strstr(w->rest, "/../") &&
	    actor_controls(w))
		act_as_root(w);
	return true;
}

/* Go on from an entry that exists. */
static bool pass(struct walk *w, struct stat *st, int *fd)
{
	struct path *p = w->path;
	bool last = !*w->rest;

	if (S_ISLNK(st->st_mode)) {
		if (!in_proc(w) || (last && w->end == PATH_REPLACE))
			return follow(w, st, *fd);
		if (!p->actor.uid && p->holder.uid) {
			limit.kind = USERS_PROCESS;
			note_link(p, p->holder.uid);
		}
		if (p->actor.uid || p->holder.uid) /* it leads to whatever some process has open */
			return stop(EACCES);
		close_fd(fd);
		p->magic = last;
		if (fstatat(p->dir, p->name, st, 0) != 0)
			return false;
	}
	w->done =
	    last && !(p->actor.uid && S_ISDIR(st->st_mode) && strcmp(p->name + w->entry, ".") != 0);
	return w->done || descend(w, st, fd);
}

static bool step(struct walk *w)
{
	struct path *p = w->path;
	struct stat st;
	int fd = -1;

	if (!shift(w))
		return false;
	bool found = fstatat(p->dir, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	p->holder = holder_of(w, found ? &st : NULL);
	if (!p->writer.uid)
		p->writer = p->holder;
	w->done = !*w->rest && (!found || w->end == PATH_ENTRY || S_ISREG(st.st_mode));
	if (w->done && found && p->actor.uid && S_ISREG(st.st_mode) && could_replace_link(w))
		act_as_root(w);
	if (w->done || !found)
		return w->done;
	if (p->holder.uid) /* O_DIRECTORY triggers an automount */
		fd = openat(p->dir, p->name,
		    O_PATH | O_NOFOLLOW | O_CLOEXEC | (S_ISDIR(st.st_mode) ? O_DIRECTORY : 0));
	bool ok = (!p->holder.uid || (fd >= 0 && fstat(fd, &st) == 0)) && pass(w, &st, &fd);
	close_fd(&fd);
	return ok;
}

bool path_resolve(const char *text, enum path_end end, struct path *p)
{
	struct walk w = { .path = p, .end = end, .root = geteuid() == 0 };
	size_t n = strlen(text);

	*p = (struct path){ .dir = AT_FDCWD };
	limit.kind = UNLIMITED;
	if (n == 0 || n >= PATH_MAX)
		return stop(n ? ENAMETOOLONG : ENOENT);
	if (!w.root && end != PATH_REPLACE) {
		memcpy(p->name, text, n + 1);
		return true;
	}
	memcpy(w.rest, text, n + 1);
	bool ok = begin(&w);
	while (ok && !w.done)
		ok = step(&w);
	user_restore();
	return ok;
}

bool path_enter(const struct path *p)
{
	struct credentials actor;

	if (!p->actor.uid)
		return true;
	user_credentials(p->actor, &actor);
	return user_assume(&actor);
}

bool path_spell(const struct path *p, char text[PATH_MAX])
{
	/* Without /proc, as in a bare chroot, only links that are already there are noticed. */
	int n = p->dir >= 0 && access("/proc/self/fd", F_OK) == 0
		    ? snprintf(text, PATH_MAX, "/proc/self/fd/%d/%s", p->dir, p->name)
		    : snprintf(text, PATH_MAX, "%s%s", p->base, p->name);

	return n < PATH_MAX || stop(ENAMETOOLONG);
}

void path_close(struct path *p)
{
	user_restore();
	close_fd(&p->dir);
}

static bool kernel_protects_hard_links(void)
{
	int fd = open("/proc/sys/fs/protected_hardlinks", O_RDONLY | O_CLOEXEC);
	char setting;
	bool off = fd >= 0 && read(fd, &setting, 1) == 1 && setting == '0';

	close_fd(&fd);
	return !off;
}

/* Return whether the holder of a name may have made it as a hard link to another's file.  Backups
 * often have such links, so reads rely on the kernel's protection if that is enabled. */
static bool may_be_planted(const struct path *p, int fd, int flags)
{
	struct stat file, entry;

	if (fstat(fd, &file) != 0 || S_ISDIR(file.st_mode) || file.st_uid == p->holder.uid)
		return false;
	/* The holder could remove the name again, so the count comes from a second lookup. */
	if (fstatat(p->dir, p->name, &entry, AT_SYMLINK_NOFOLLOW) == 0 &&
	    entry.st_ino == file.st_ino && entry.st_nlink == 1)
		return false;
	return (flags & O_ACCMODE) != O_RDONLY ||
	       (!(file.st_mode & S_IROTH) && !kernel_protects_hard_links());
}

static int open_entered(const struct path *p, int flags, mode_t mode)
{
	bool exposed = (p->holder.uid || p->actor.uid) && !p->magic;
	int fd;

	flags |= O_CLOEXEC | O_NOCTTY | (exposed ? O_NOFOLLOW : 0);
	do
		fd = openat(p->dir, p->name, flags, mode);
	while (fd < 0 && errno == EINTR);
	if (fd < 0 || !exposed || p->actor.uid || (flags & O_EXCL) || !may_be_planted(p, fd, flags))
		return fd;
	close(fd);
	limit.kind = HARD_LINK;
	errno = EACCES;
	return -1;
}

int path_open_mode(const char *text, int flags, mode_t mode, struct path *p)
{
	enum path_end end = flags & (O_NOFOLLOW | O_EXCL) ? PATH_ENTRY : PATH_FOLLOW;
	struct path unused;

	if (!p)
		p = &unused;
	int fd = path_resolve(text, end, p) && path_enter(p) ? open_entered(p, flags, mode) : -1;
	path_close(p);
	return fd;
}

struct user path_writer(const char *text)
{
	struct path p;
	struct stat st;

	if (path_resolve(text, PATH_FOLLOW, &p) && geteuid() == 0 && !p.writer.uid &&
	    fstatat(p.dir, p.name, &st, 0) == 0)
		p.writer = user_writer(&st);
	path_close(&p);
	return p.writer;
}

/* The link may have been planted, so the advice leaves the decision to the operator. */
static void explain_link(char *text, size_t size)
{
	const char *slash = strrchr(limit.link, '/');
	char real[PATH_MAX], target[PATH_MAX] = "";
	bool resolved = realpath(limit.link, real) != NULL;

	if (!resolved && readlink(limit.link, target, sizeof target - 1) < 0)
		*target = '\0';
	fit(text, size,
	    " (the link \"%s\" can be changed by uid %u, so root follows it only with that user's "
	    "rights%s. %s leads to %s%s. If you know that to be the intended place, put its real "
	    "path in the policy; otherwise remove the link)",
	    slash ? slash + 1 : limit.link, (unsigned)limit.uid,
	    limit.assumed ? "" : user_explain(), limit.link, resolved ? real : "the missing file ",
	    target);
}

const char *path_explain(int error)
{
	static char text[1024];

	if ((error != EACCES && error != EPERM) || limit.kind == UNLIMITED)
		return "";
	if (limit.kind == HARD_LINK)
		return " (it is a hard link in a directory that another user can change; replace "
		       "it with a copy)";
	if (limit.kind == USERS_LINK)
		explain_link(text, sizeof text);
	else
		fit(text, sizeof text,
		    " (%s belongs to a process of uid %u, which decides where it leads; put the "
		    "path that the file has outside that process in the policy)",
		    limit.link, (unsigned)limit.uid);
	for (char *c = text; *c; c++) /* another user chose these names */
		if ((unsigned char)*c < ' ' || *c == '\x7f')
			*c = '?';
	return text;
}
