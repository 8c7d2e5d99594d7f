/* disk.h - changes of the disk that survive a crash, for fs.c and pipe.c.  Each is true, or false
 * with what went wrong in a zeroed struct trouble.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_DISK_H
#define EB_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

struct access {
	mode_t mode;
	uid_t uid; /* -1: as it comes */
	gid_t gid;
	off_t room;   /* bytes that the file system must have free in a rehearsal */
	bool inherit; /* apply disk_inherit before uid and gid */
};

/* What went wrong, kept until no resource is held any more. */
struct trouble {
	const char *step; /* "": error says all */
	int error;        /* 0: step says all */
	bool refused;     /* step says all, and error only selects the code */
};

static inline bool stuck(struct trouble *t, const char *step, int error)
{
	t->step = step;
	t->error = error;
	t->refused = false;
	return false;
}

/* If root has just created path, open as fd, give it the owner of its directory.  Best effort: NFS
 * may squash root, and a container may lack CAP_CHOWN. */
void disk_inherit(int fd, const char *path);

/* Write all bytes to a descriptor; fsync a file. */
bool disk_write_all(int fd, const char *data, size_t n, struct trouble *t);
bool disk_flush(int fd, struct trouble *t);

enum way {
	REPLACE,  /* in the place of path, or of what path links to */
	REHEARSE, /* all of that but its last step: it changes and leaves nothing */
	FRESH, /* only if nothing has that name; of many who do it at once, on NFS too, one does */
};

/* Put a file with these bytes at path, whole or not at all. */
bool disk_put(const char *path, const char *data, size_t n, const struct access *a, enum way way,
    struct trouble *t);

/* Put these bytes at the end of a file, which is made if missing, 0600. */
bool disk_append(const char *path, const char *data, size_t n, struct trouble *t);

/* Remove the temporary files that writers which were killed have left beside path. */
bool disk_sweep(const char *path, struct trouble *t);

/* Make a directory and its parents; one that exists is left as it is. */
bool disk_mkdir(const char *path, const struct access *a, struct trouble *t);

/* Rename, never replacing anything. */
bool disk_rename(const char *from, const char *to, struct trouble *t);

/* Flush a file or a directory. */
bool disk_sync(const char *path, struct trouble *t);

/* Write and flush one block of an unnamed file in a directory, so that nothing can be left behind.
 * Fails with EOPNOTSUPP if the file system has no such files, or EISDIR before Linux 3.11. */
bool disk_test_write(const char *path, struct trouble *t);

/* Remove an empty directory; missing is fine. */
bool disk_rmdir(const char *path, struct trouble *t);

/* Remove a file or a link; missing is fine. */
bool disk_remove(const char *path, struct trouble *t);

#endif
