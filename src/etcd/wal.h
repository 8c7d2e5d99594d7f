/* wal.h - a segment of a write-ahead log as records: what wal_frame.c has for wal.c.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_WAL_H
#define EB_WAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#define WAL_WHOLE (1 << 16) /* bytes of a record's data that can be kept */

enum type { METADATA = 1, ENTRY, STATE, SUM, SNAPSHOT };
enum verdict { SOUND, END, CUT, UNREADABLE, NO_RECORD, NO_TYPE, WRONG_SUM };

struct segment {
	int fd; /* -1 closed */
	int error;
	bool last;
	struct stat before;
	uint64_t at, left;   /* of the next byte; bytes left of what is being read */
	size_t used, filled; /* bytes of reading.buffer */
	size_t room;         /* bytes of each record's data to be kept */
};

struct record {
	uint64_t type;
	uint32_t sum, rolled;      /* as it says, as it is */
	size_t kept;               /* bytes of its data, in head */
	const unsigned char *head; /* valid until the next record is read */
};

/* Open the segment at path in the place of the one before; false with errno. */
bool frame_open(struct segment *g, const char *path, bool last);
/* Go back to its beginning. */
void frame_rewind(struct segment *g);
/* Read the next record; *sum: of all data up to it. */
enum verdict frame_read(struct segment *g, uint32_t *sum, struct record *r);
/* Pass what is left of a frame that holds no sound record. */
void frame_skip(struct segment *g);
/* CRC-32C, which goes on from sum. */
uint32_t frame_sum(uint32_t sum, const unsigned char *s, size_t n);

#endif
