/* user.c - lets root act with another user's rights, for a moment or for good.
 * SPDX-License-Identifier: MIT
 */
#include "os/user.h"
#include "runtime/core.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdint.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#ifndef SYS_setgroups32
#define SYS_setgroups32 SYS_setgroups
#endif

#define ACL_ENTRIES_MAX 1024

/* The attribute system.posix_acl_access: little-endian, with users before groups. */
struct acl {
	uint32_t version;
	struct acl_entry {
		uint16_t tag, permissions;
		uint32_t id;
	} entries[ACL_ENTRIES_MAX];
};

enum { TAG_USER = 2, TAG_OWNING_GROUP = 4, TAG_GROUP = 8 };

static struct {
	bool assumed, dropped;
	gid_t groups[USER_GROUPS]; /* root's */
	int count;
	int death_signal, dumpable; /* the kernel clears these when the user changes */
} self;

struct user user_owner(const struct stat *st)
{
	/* `chown USER` leaves root's group on a file. */
	return (struct user){ st->st_uid, st->st_gid ? st->st_gid : USER_NOBODY };
}

struct user user_writer(const struct stat *st)
{
	if (st->st_uid != 0)
		return user_owner(st);
	if (st->st_mode & S_IWOTH)
		return (struct user){ USER_NOBODY, USER_NOBODY };
	if (st->st_mode & S_IWGRP) /* also set by an ACL that lets a user write */
		return (struct user){ USER_NOBODY, st->st_gid };
	return (struct user){ 0, 0 };
}

void user_credentials(struct user user, struct credentials *c)
{
	const struct passwd *account = user.uid == USER_NOBODY ? NULL : getpwuid(user.uid);

	c->uid = user.uid;
	c->gid = account ? account->pw_gid : user.gid;
	c->count = USER_GROUPS;
	if (!account || getgrouplist(account->pw_name, c->gid, c->groups, &c->count) < 0) {
		c->groups[0] = c->gid;
		c->count = 1;
	}
}

static bool is_member(const struct credentials *c, gid_t group)
{
	for (int i = 0; i < c->count; i++)
		if (c->groups[i] == group)
			return true;
	return false;
}

/* Return whether an ACL gives full access to a user who is not the owner.  The group's bits of the
 * mode are its mask. */
static bool acl_permits(
    const struct credentials *c, const struct acl *acl, size_t count, const struct stat *st)
{
	bool in_group = false;

	for (const struct acl_entry *e = acl->entries; e < acl->entries + count; e++) {
		unsigned tag = le16toh(e->tag), id = le32toh(e->id);
		bool full = (le16toh(e->permissions) & (st->st_mode >> 3) & S_IRWXO) == S_IRWXO;

		if (tag == TAG_USER && id == c->uid)
			return full;
		if ((tag == TAG_OWNING_GROUP && is_member(c, st->st_gid)) ||
		    (tag == TAG_GROUP && is_member(c, id))) {
			if (full)
				return true;
			in_group = true;
		}
	}
	return !in_group && (st->st_mode & S_IRWXO) == S_IRWXO;
}

bool user_controls(const struct credentials *c, const char *path, const struct stat *directory)
{
	mode_t needed = is_member(c, directory->st_gid) ? S_IRWXG : S_IRWXO;
	struct acl acl;

	if (directory->st_uid == c->uid || (directory->st_mode & S_ISVTX))
		return directory->st_uid == c->uid;
	/* access(2) could answer for that user only with CAP_SETUID, and since Linux 5.8. */
	ssize_t size = getxattr(path, "system.posix_acl_access", &acl, sizeof acl);
	if (size >= 0)
		return acl_permits(c, &acl, (size_t)size / sizeof *acl.entries, directory);
	return (errno == ENODATA || errno == ENOTSUP) && (directory->st_mode & needed) == needed;
}

/* libc's setgroups would also change the resolver's threads. */
static bool set_groups(int count, const gid_t *groups)
{
	return syscall(SYS_setgroups32, count, groups) == 0;
}

bool user_assume(const struct credentials *c)
{
	prctl(PR_GET_PDEATHSIG, &self.death_signal);
	self.dumpable = prctl(PR_GET_DUMPABLE);
	self.count = getgroups(USER_GROUPS, self.groups);
	self.assumed = self.count >= 0 && set_groups(c->count, c->groups);
	if (self.assumed) {
		setfsgid(c->gid);
		setfsuid(c->uid);
		/* These calls report no errors, only the previous ID. */
		if ((gid_t)setfsgid(c->gid) == c->gid && (uid_t)setfsuid(c->uid) == c->uid)
			return true;
	}
	user_restore();
	errno = EACCES;
	return false;
}

const char *user_explain(void)
{
	/* Linux's structures of capget, version 3, for which libc has no header. */
	uint32_t header[2] = { 0x20080522, 0 }, sets[6] = { 0 };
	const uint32_t set_gid = 1 << 6, set_uid = 1 << 7;
	uint32_t missing = syscall(SYS_capget, header, sets) == 0 ? ~sets[0] : 0;

	if ((missing & set_uid) && (missing & set_gid))
		return ", which it cannot take on without CAP_SETUID and CAP_SETGID";
	if (missing & set_uid)
		return ", which it cannot take on without CAP_SETUID";
	if (missing & set_gid)
		return ", which it cannot take on without CAP_SETGID";
	return ", which it cannot take on here, as in a user namespace that lacks that user";
}

void user_restore(void)
{
	int error = errno;

	if (!self.assumed)
		return;
	setfsuid(geteuid());
	setfsgid(getegid());
	set_groups(self.count, self.groups);
	prctl(PR_SET_PDEATHSIG, self.death_signal);
	prctl(PR_SET_DUMPABLE, self.dumpable == 1); /* or children could not use our pins */
	self.assumed = false;
	errno = error;
}

/* A program could type commands into its controlling terminal, for root's shell to run.  A session
 * leader has no such shell behind it, and would get SIGHUP. */
static bool leave_terminal(void)
{
	int terminal = getsid(0) == getpid() ? -1 : open("/dev/tty", O_RDWR | O_CLOEXEC);
	int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
	bool ok = (terminal < 0 || ioctl(terminal, TIOCNOTTY) == 0) && null >= 0 &&
		  dup2(null, STDIN_FILENO) >= 0;

	close_fd(&terminal);
	close_fd(&null);
	return ok;
}

bool user_become(const struct credentials *c)
{
	prctl(PR_GET_PDEATHSIG, &self.death_signal);
	if (!leave_terminal() || setgroups((size_t)c->count, c->groups) != 0 ||
	    setresgid(c->gid, c->gid, c->gid) != 0 || setresuid(c->uid, c->uid, c->uid) != 0)
		return false;
	prctl(PR_SET_DUMPABLE, 0);
	prctl(PR_SET_PDEATHSIG, self.death_signal);
	self.dropped = true;
	return true;
}

static bool starts(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool user_inherits(const char *variable)
{
	static const char *const for_etcd[] = { "ETCD_", "PATH=", "LANG=", "TZ=", "NOTIFY_SOCKET=",
		"GOGC=", "GOMAXPROCS=", "GOMEMLIMIT=", "GODEBUG=", NULL };

	for (const char *const *prefix = for_etcd; self.dropped && *prefix; prefix++)
		if (starts(variable, *prefix))
			return !starts(variable, "ETCD_BOOTSTRAP_") &&
			       !strcasestr(variable, "password");
	return !self.dropped;
}
