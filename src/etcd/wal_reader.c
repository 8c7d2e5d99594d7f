/* wal_reader.c - wal.reader: the entries, commit indexes and snapshot records of a WAL that etcd
 * may be writing to.  lua/etcd/storage/wal_tail.lua decides what they mean.
 *
 * Invariant: the position advances only over records whose chained checksum is valid, so a record
 * that is half written, or that etcd later repairs, is read again from its start.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/wal.h"

#include "runtime/core.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define READER "core.wal.reader"
#define ANCHOR 16                     /* bytes of a frame that hold its length, type and checksum */
#define MAX_INDEX (UINT64_C(1) << 62) /* leaves room for arithmetic in Lua */

enum { NORMAL = 0 };                           /* raftpb.EntryType */
enum { SELF = 1, LIMIT, PATH, BATCH, BUFFER }; /* the stack of reader:read */

/* The user value is the path of the open segment. */
struct reader {
	struct segment segment;
	uint64_t offset; /* of the next record */
	uint32_t sum;    /* of all data before it */
	/* The start of the last frame read.  Its checksum covers the whole WAL up to there. */
	uint64_t anchor_offset;
	unsigned char anchor[ANCHOR];
};

/* What raftpb.Entry, raftpb.HardState and walpb.Snapshot need: varints 1 to 3, and bytes 4. */
struct message {
	uint64_t numbers[4];
	const unsigned char *data;
	size_t size;
};

static bool decode(const struct record *r, struct message *m)
{
	*m = (struct message){ 0 };
	for (size_t at = 0; at < r->kept;) {
		uint64_t key, value;

		if (!frame_varint(r, &at, &key) || !frame_varint(r, &at, &value))
			return false;
		if ((key & 7) == 0) {
			if (key >> 3 < 4)
				m->numbers[key >> 3] = value;
			continue;
		}
		if ((key & 7) != 2 || value > r->kept - at)
			return false;
		if (key >> 3 == 4) {
			m->data = r->head + at;
			m->size = (size_t)value;
		}
		at += (size_t)value;
	}
	return true;
}

/* Append a record to the batch, unless it is metadata or a checksum; false if it is malformed. */
static bool append(lua_State *L, const struct record *r)
{
	static const char *const keys[] = {
		[ENTRY] = "index", [STATE] = "commit", [SNAPSHOT] = "snapshot"
	};
	struct message m;

	if (!keys[r->type])
		return true;
	if (!decode(r, &m))
		return false;
	uint64_t index = m.numbers[r->type == SNAPSHOT ? 1 : 3];
	if (index > MAX_INDEX || (r->type == ENTRY && index == 0))
		return false;
	lua_createtable(L, 0, r->type == STATE ? 1 : 3);
	put_integer(L, keys[r->type], (lua_Integer)index);
	if (r->type != STATE)
		put_integer(L, "term", (lua_Integer)m.numbers[2]);
	if (r->type == ENTRY && m.numbers[1] == NORMAL && m.size > 0) {
		put_bytes(L, "data", (const char *)m.data, m.size);
	}
	list_append(L, BATCH);
	return true;
}

/* Read the record at the position with all its data.  One that exceeds the buffer is read twice,
 * so that memory is allocated only for a length that a checksum has confirmed. */
static enum verdict read_whole(lua_State *L, struct reader *reader, uint32_t *sum, struct record *r)
{
	struct segment *g = &reader->segment;

	for (;;) {
		*sum = reader->sum;
		enum verdict v = frame_read(g, sum, r);
		if (v != SOUND || r->kept == r->size)
			return v;
		lua_settop(L, BUFFER - 1);
		g->room = (size_t)r->size;
		g->head = lua_newuserdatauv(L, g->room, 0);
		frame_seek(g, reader->offset);
	}
}

/* Read the anchor's bytes as they are now.  Those beyond the frame or the file are zero. */
static bool read_anchor(const struct reader *reader, unsigned char to[ANCHOR])
{
	uint64_t size = reader->offset - reader->anchor_offset;

	memset(to, 0, ANCHOR);
	return pread(reader->segment.fd, to, size < ANCHOR ? (size_t)size : ANCHOR,
		   (off_t)reader->anchor_offset) >= 0;
}

static int fail_io(lua_State *L, const char *path, int error)
{
	return fail(L, "io", "cannot read the WAL segment %s: %s", path, strerror(error));
}

/* reader:close() */
static int reader_close(lua_State *L)
{
	struct reader *reader = luaL_checkudata(L, SELF, READER);

	close_fd(&reader->segment.fd);
	return 0;
}

/* reader:open(path) -> true | nil, message, code */
static int reader_open(lua_State *L)
{
	struct reader *reader = luaL_checkudata(L, SELF, READER);
	const char *path = luaL_checkstring(L, 2);
	struct segment opened = { .fd = -1 };

	if (!frame_open(&opened, path, false)) {
		close_fd(&opened.fd);
		return fail_io(L, path, errno);
	}
	reader_close(L);
	lua_getiuservalue(L, SELF, 1);
	if (!lua_rawequal(L, 2, -1))
		*reader = (struct reader){ .sum = reader->sum };
	reader->segment = opened;
	lua_settop(L, 2);
	lua_setiuservalue(L, SELF, 1);
	lua_pushboolean(L, true);
	return 1;
}

/* Fill the batch, and advance the position. */
static void read_batch(lua_State *L, struct reader *reader, uint64_t limit)
{
	struct segment *g = &reader->segment;
	const uint64_t start = reader->offset;
	enum verdict v = SOUND;
	bool malformed = false;

	g->error = 0;
	g->head = NULL;
	g->room = WAL_WHOLE;
	frame_seek(g, start);
	while (reader->offset - start < limit) {
		struct record r;
		uint32_t sum;

		v = read_whole(L, reader, &sum, &r);
		malformed = v == SOUND && !append(L, &r);
		if (v != SOUND || malformed)
			break;
		reader->anchor_offset = reader->offset;
		reader->offset = g->at;
		reader->sum = sum;
	}
	lua_settop(L, BATCH);
	put_integer(L, "bytes", (lua_Integer)(reader->offset - start));
	put_integer(L, "offset", (lua_Integer)reader->offset);
	put_boolean(L, "malformed", malformed);
	/* etcd truncates the file when it starts and when it begins the next segment. */
	put_string(L, "why", frame_reason(malformed ? NO_RECORD : g->error == EAGAIN ? CUT : v));
}

/* reader:read(limit) -> WalBatch | nil, message, code */
static int reader_read(lua_State *L)
{
	struct reader *reader = luaL_checkudata(L, SELF, READER);
	lua_Integer limit = luaL_checkinteger(L, LIMIT);
	unsigned char anchor[ANCHOR];

	luaL_argcheck(L, reader->segment.fd >= 0, SELF, "no segment is open");
	luaL_argcheck(L, limit > 0, LIMIT, "must be positive");
	lua_settop(L, LIMIT);
	lua_getiuservalue(L, SELF, 1);
	const char *path = lua_tostring(L, PATH);
	if (fstat(reader->segment.fd, &reader->segment.before) != 0 || !read_anchor(reader, anchor))
		return fail_io(L, path, errno);
	if ((uint64_t)reader->segment.before.st_size < reader->offset ||
	    memcmp(anchor, reader->anchor, ANCHOR) != 0)
		return fail(L, "missing", "the WAL segment %s was replaced", path);

	struct reader moved = *reader; /* a failure leaves the position where it was */
	lua_newtable(L);
	read_batch(L, &moved, (uint64_t)limit);
	if (moved.segment.error && moved.segment.error != EAGAIN)
		return fail_io(L, path, moved.segment.error);
	if (!read_anchor(&moved, moved.anchor))
		return fail_io(L, path, errno);
	*reader = moved;
	return 1;
}

/* wal.reader() -> WalReader */
int wal_reader(lua_State *L)
{
	struct reader *reader = new_object(L, READER, sizeof *reader);

	*reader = (struct reader){ .segment.fd = -1 };
	return 1;
}

void wal_reader_register(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "close", reader_close },
		{ "open", reader_open },
		{ "read", reader_read },
		{ NULL, NULL },
	};

	new_type(L, READER, reader_close, methods);
}
