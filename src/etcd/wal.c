/* wal.c - core.wal: how far etcd's write-ahead log is sound and what it says by then, told as etcd
 * 3.4 to 3.7 read it; and the records that a segment begins with, for lua/etcd/storage/wal.lua to
 * say whose log it is.
 *
 * Intact data always starts: where a reader could be more patient than this one, nothing is wrong.
 * SPDX-License-Identifier: MIT
 */
#include "etcd/wal.h"

#include "runtime/core.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Bytes of a record's data that are kept: more than the numbers that are read there take.  A whole
 * one holds more than a founder with all its URLs takes. */
#define NUMBERS 96

enum { CONF_CHANGE = 1 }; /* the type of an entry that changes who the members are */

/* Where things stand on the stack. */
enum { PATHS = 1, OPEN, SNAPSHOTS };

/* What the sound records say. */
struct told {
	uint64_t term, index, committed;
	uint64_t v2, v2_asked; /* the last entries with a request of the second API */
	uint64_t base;         /* the last committed snapshot that the entries cannot rebuild */
	uint64_t next_base;    /* such a snapshot that is not committed yet */
	uint64_t restored;     /* the index of the snapshot from a restore */
	bool metadata, entry, state;
};

/* The number of that field in a message's first bytes, 0 where it has none there. */
static uint64_t number_in(const struct record *r, uint64_t field)
{
	size_t at = 0;
	uint64_t key, value;

	while (frame_varint(r, &at, &key) && frame_varint(r, &at, &value)) {
		if ((key & 7) != 0)
			return 0; /* numbers come first in what etcd writes */
		if (key >> 3 == field)
			return value;
	}
	return 0;
}

/* Pass the number at *at; false where it is cut. */
static bool skip_number(const struct record *r, size_t *at)
{
	while (*at < r->kept && r->head[*at] & 0x80)
		++*at;
	return ++*at <= r->kept;
}

/* Note an entry that holds a request of the second API, which etcd 3.4 makes of each question for
 * its health, and etcd 3.5 to tell of a member and of the version: field 2 of the entry's data,
 * after an id.  etcd 3.6 reads those of 3.5 alone, 3.7 none. */
static void second_api(const struct record *r, struct told *t)
{
	size_t at = 0;

	while (at < r->kept && (r->head[at] & 7) == 0) { /* type, term and index */
		at++;
		if (!skip_number(r, &at))
			return;
	}
	if (at >= r->kept || r->head[at++] != (4 << 3 | 2) || !skip_number(r, &at))
		return;
	if (at < r->kept && r->head[at] == 1 << 3 && (++at, !skip_number(r, &at)))
		return;
	if (at >= r->kept || r->head[at] != (2 << 3 | 2))
		return;
	t->v2 = t->index;
	if (!memmem(r->head + at, r->kept - at, "/0/members/", 11) &&
	    !memmem(r->head + at, r->kept - at, "/0/version", 10))
		t->v2_asked = t->index;
}

/* Returns whether a snapshot is from a restore or from the leader, not from this WAL's entries. */
static bool is_imported(const struct record *r, const struct told *t)
{
	uint64_t index = number_in(r, 1), term = number_in(r, 2);

	return index > t->index || term > t->term || (t->restored && term == 1);
}

/* Note what a sound record says. */
static void note(lua_State *L, const struct record *r, struct told *t)
{
	char name[34];

	switch (r->type) {
	case METADATA:
		t->metadata = true;
		break;
	case ENTRY:
		t->entry = true;
		t->term = number_in(r, 2);
		t->index = number_in(r, 3);
		if (t->index <= t->next_base)
			t->next_base = 0; /* etcd crashed, and then caught up without it */
		if (number_in(r, 1) != CONF_CHANGE)
			second_api(r, t);
		break;
	case STATE:
		t->state = true;
		t->committed = number_in(r, 3);
		/* Only a restore records a vote in term 1, which has no election. */
		if (number_in(r, 1) == 1 && number_in(r, 2) != 0)
			t->restored = t->committed;
		break;
	case SNAPSHOT:
		if (is_imported(r, t))
			t->next_base = number_in(r, 1);
		snprintf(name, sizeof name, "%016" PRIx64 "-%016" PRIx64, number_in(r, 2),
		    number_in(r, 1));
		lua_pushstring(L, name);
		list_append(L, SNAPSHOTS);
		break;
	default:
		break;
	}
	if (t->next_base && t->next_base <= t->committed)
		t->base = t->next_base;
}

static bool unchanged(const struct segment *g)
{
	struct stat now;

	return fstat(g->fd, &now) == 0 && now.st_size == g->before.st_size &&
	       now.st_mtim.tv_sec == g->before.st_mtim.tv_sec &&
	       now.st_mtim.tv_nsec == g->before.st_mtim.tv_nsec;
}

/* -> how the sound part of a segment ends; *offset: where. */
static enum verdict read_segment(
    lua_State *L, struct segment *g, uint32_t *sum, uint64_t *offset, struct told *t)
{
	struct record r;
	enum verdict v;

	for (;;) {
		*offset = g->at;
		v = frame_read(g, sum, &r);
		if (v != SOUND)
			break;
		if (t)
			note(L, &r, t);
	}
	if (v == END || v == UNREADABLE || (v == CUT && g->last) || unchanged(g))
		return v; /* a record that is being written looks cut */
	g->error = EAGAIN;
	return UNREADABLE;
}

/* Lua ---------------------------------------------------------------------------------------- */

static void release_segment(void *object)
{
	close_fd(&((struct segment *)object)->fd);
}

/* The last segment ends in a record that was cut.  etcd repairs it, for which it reads this segment
 * alone: where that has no sum to begin with, it finds the first record wrong and gives up. */
static enum verdict repair(lua_State *L, struct segment *g, uint64_t *offset)
{
	uint64_t cut = *offset;
	uint32_t sum = 0;

	frame_seek(g, 0);
	enum verdict v = read_segment(L, g, &sum, offset, NULL);
	if (v == CUT || v == END) {
		*offset = cut;
		return END;
	}
	return v;
}

static void set_number(lua_State *L, const char *key, uint64_t value, bool known)
{
	if (known)
		put_integer(L, key, (lua_Integer)value);
}

static void push_found(
    lua_State *L, enum verdict v, lua_Integer number, uint64_t offset, const struct told *t)
{
	lua_createtable(L, 0, 8);
	lua_pushvalue(L, SNAPSHOTS);
	lua_setfield(L, -2, "snapshots");
	set_number(L, "segment", (uint64_t)number, true);
	set_number(L, "offset", offset, true);
	set_number(L, "term", t->term, t->entry);
	set_number(L, "index", t->index, t->entry);
	set_number(L, "committed", t->committed, t->state);
	set_number(L, "base", t->base, t->base > 0);
	set_number(L, "restored", t->restored, t->restored > 0);
	set_number(L, "v2", t->v2, t->v2 > 0);
	set_number(L, "v2_asked", t->v2_asked, t->v2_asked > 0);
	put_boolean(L, "metadata", t->metadata);
	put_string(L, "why", frame_reason(v));
}

/* Read the segments one after another, as far as they are sound; *number: of the last one read. */
static enum verdict read_log(
    lua_State *L, struct segment *g, lua_Integer *number, uint64_t *offset, struct told *t)
{
	const lua_Integer count = luaL_len(L, PATHS);
	enum verdict v = END;
	uint32_t sum = 0;

	for (*number = 1; v == END && *number <= count; ++*number) {
		lua_settop(L, SNAPSHOTS);
		lua_geti(L, PATHS, *number);
		if (!frame_open(g, luaL_checkstring(L, -1), *number == count)) {
			g->error = errno;
			return UNREADABLE;
		}
		v = read_segment(L, g, &sum, offset, t);
		if (v == CUT && g->last)
			v = repair(L, g, offset);
	}
	--*number;
	return v;
}

/* Push a segment that is to be opened, and closed when the function returns. */
static struct segment *push_segment(lua_State *L, size_t room)
{
	struct segment *g = new_scoped(L, release_segment, sizeof *g);

	*g = (struct segment){ .fd = -1, .room = room };
	return g;
}

/* wal.sound(paths) -> Sound | nil, message, code */
static int wal_sound(lua_State *L)
{
	luaL_checktype(L, PATHS, LUA_TTABLE);
	require_that(L, luaL_len(L, PATHS) > 0,
	    "internal error: the WAL check (wal.sound) was called without a file; please report "
	    "this bug");
	lua_settop(L, PATHS);
	struct segment *g = push_segment(L, NUMBERS);
	struct told told = { 0 };
	uint64_t offset = 0;
	lua_Integer number;

	lua_newtable(L);
	enum verdict v = read_log(L, g, &number, &offset, &told);
	if (v == UNREADABLE)
		return fail(L, "io", "cannot read %s: %s", lua_tostring(L, -1), strerror(g->error));
	push_found(L, v, number, offset, &told);
	return 1;
}

/* Whether etcd wrote a record after the log's first entries, which add the founders. */
static bool shows_use(const struct record *r)
{
	return (r->type == ENTRY && number_in(r, 1) != CONF_CHANGE) ||
	       (r->type == SNAPSHOT && number_in(r, 1) != 0);
}

static void push_record(lua_State *L, uint64_t type, const void *data, size_t n, bool snapshot)
{
	lua_createtable(L, 0, 2);
	put_integer(L, "type", (lua_Integer)type);
	put_bytes(L, "data", data, n);
	if (snapshot)
		put_boolean(L, "snapshot", true);
	list_append(L, -2);
}

/* Add the records to the list on top.  Sums are not heeded here, and what is whole and yet no
 * record etcd's founding did not write: whatever shows that the log was used is an entry without
 * data, the last of the list. */
static void push_records(lua_State *L, struct segment *g)
{
	struct record r;
	uint32_t sum = 0;

	for (bool used = false; !used;) {
		uint64_t begin = g->at;
		enum verdict v = frame_read(g, &sum, &r);
		bool begun = g->at > begin + 8;

		if (v == END || v == UNREADABLE || (v == CUT && !begun))
			return;
		if (v != SOUND)
			frame_skip(g);
		used = v == CUT || v == NO_RECORD || shows_use(&r);
		if (used)
			push_record(L, ENTRY, "", 0, v == SOUND && r.type == SNAPSHOT);
		else if (r.type != STATE || lua_rawlen(L, -1) == 0)
			push_record(L, r.type, r.head, r.kept, false);
	}
}

/* wal.records(path) -> {type, data, snapshot}[] | nil, message, code */
static int wal_records(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);

	lua_settop(L, 1);
	struct segment *g = push_segment(L, WAL_WHOLE);
	if (!frame_open(g, path, false))
		return fail(L, "io", "cannot read %s: %s", path, strerror(errno));
	lua_newtable(L);
	push_records(L, g);
	if (g->error && g->error != EAGAIN)
		return fail(L, "io", "cannot read %s: %s", path, strerror(g->error));
	return 1;
}

/* wal.locked(path) -> boolean | nil, message, code
 *
 * It takes no lock, because etcd exits if it cannot get its own at once. */
static int wal_locked(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	struct flock lock = { .l_type = F_RDLCK, .l_whence = SEEK_SET };
	struct segment *g = push_segment(L, NUMBERS);

	if (!frame_open(g, path, false) || fcntl(g->fd, F_GETLK, &lock) != 0)
		return fail(L, "io", "cannot check the lock on %s: %s", path, strerror(errno));
	lua_pushboolean(L, lock.l_type != F_UNLCK);
	return 1;
}

/* wal.sum(text, previous) -> integer */
static int wal_sum(lua_State *L)
{
	size_t n;
	const char *text = luaL_checklstring(L, 1, &n);
	uint32_t previous = (uint32_t)luaL_optinteger(L, 2, 0);

	lua_pushinteger(L, frame_sum(previous, (const unsigned char *)text, n));
	return 1;
}

int luaopen_core_wal(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "locked", wal_locked },
		{ "reader", wal_reader },
		{ "records", wal_records },
		{ "sound", wal_sound },
		{ "sum", wal_sum },
		{ NULL, NULL },
	};

	wal_reader_register(L);
	luaL_newlib(L, functions);
	return 1;
}
