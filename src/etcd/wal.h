/* wal.h - a segment of a write-ahead log as records: what wal_frame.c has for wal.c and
 * wal_reader.c.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_WAL_H
#define EB_WAL_H

#include <lua.h>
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
	unsigned char *head; /* where they are kept; NULL for a shared buffer of WAL_WHOLE */
};

struct record {
	uint64_t type;
	uint32_t sum, rolled; /* as it says, as it is */
	uint64_t size;        /* bytes of its data */
	size_t kept;          /* those that are in head */
	unsigned char *head;  /* valid until the next record is read */
};

/* Open the segment at path in the place of the one before; false with errno. */
bool frame_open(struct segment *g, const char *path, bool last);
/* Continue at the record at this offset, and discard what is buffered. */
void frame_seek(struct segment *g, uint64_t offset);
/* Read the next record; *sum: of all data up to it. */
enum verdict frame_read(struct segment *g, uint32_t *sum, struct record *r);
/* Pass what is left of a frame that holds no sound record. */
void frame_skip(struct segment *g);
/* Read the varint at *at in a record's kept data, and advance; false if it is cut or too long. */
bool frame_varint(const struct record *r, size_t *at, uint64_t *value);
/* CRC-32C, which goes on from sum. */
uint32_t frame_sum(uint32_t sum, const unsigned char *s, size_t n);
/* Why a record is invalid, as the end of a sentence; NULL for another verdict. */
const char *frame_reason(enum verdict v);

/* The entry point wal.reader, and the registration of its type. */
int wal_reader(lua_State *L);
void wal_reader_register(lua_State *L);

#endif
