/* stream.c - core.stream: moves bulk data from a source, through stages, to a sink.
 *
 * Invariant: the output ends only after the input has ended and every stage has accepted it.
 *
 * The bytes stay in two reused buffers unless Lua asks for a string.  Nothing here waits:
 * lua/util/stream.lua does, between calls that each move a few hundred kilobytes.
 * SPDX-License-Identifier: MIT
 */
#include "http/http.h"
#include "os/pipe.h"
#include "runtime/core.h"
#include "stream/stage.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PIPELINE "core.stream"
#define MAX_STAGES 8
#define PIPE_READ ((size_t)256 << 10) /* bytes */

/* What flows into a stage, or out of the last one. */
struct link {
	struct span pending;
	bool ended;    /* set only when nothing is pending */
	char *backlog; /* owns the output that was buffered when the stage was added */
};

struct pipeline {
	struct buf input, output;
	size_t taken; /* bytes at the start of output that the sink has received */
	struct stage stages[MAX_STAGES];
	struct link links[MAX_STAGES + 1];
	size_t count;
	const char *error;
	bool hungry; /* every link is empty */
	bool finished, closed;
};

static const struct stage_kind *const kinds[] = { &grpc_stage, &hash_sha256_stage,
	&hash_checksum_stage, &zstd_compress_stage, &zstd_decompress_stage, NULL };

static void reserve(lua_State *L, struct buf *b, size_t size)
{
	if (size <= b->room)
		return;
	char *grown = realloc(b->s, size);
	require_that(L, grown, "cannot allocate a buffer for streaming: out of memory");
	b->s = grown;
	b->room = size;
}

static size_t buffered(const struct pipeline *p)
{
	return p->output.n - p->taken;
}

static void consume(struct pipeline *p, size_t size)
{
	p->taken += size;
	if (p->taken == p->output.n)
		p->taken = p->output.n = 0;
}

/* Moves pending output into the buffer, until that holds `size` bytes. */
static void collect(lua_State *L, struct pipeline *p, size_t size)
{
	struct span piece = span_take(&p->links[p->count].pending, size - buffered(p));
	size_t needed = p->output.n + piece.size;

	if (!piece.size)
		return;
	if (needed > p->output.room) /* `size` may be only a limit, far above what comes */
		reserve(L, &p->output, 2 * needed < size ? 2 * needed : p->taken + size);
	memcpy(p->output.s + p->output.n, piece.bytes, piece.size);
	p->output.n = needed;
}

/* Runs stages until the last link has bytes or has ended.  Returns false if the source must be
 * read first, or a stage has failed.  A stage runs only when its previous output is used up. */
static bool advance(struct pipeline *p)
{
	for (size_t i = p->count;;) {
		struct link *out = &p->links[i];
		if (out->pending.size || out->ended) {
			if (i++ == p->count)
				return true;
			continue;
		}
		if (i == 0) {
			p->hungry = !p->finished;
			if (p->hungry)
				return false;
			out->ended = true;
			continue;
		}
		struct stage *s = &p->stages[i - 1];
		struct link *in = out - 1;
		if (!s->kind->step(s, &in->pending, in->ended, &out->pending)) {
			p->error = s->error;
			return false;
		}
		if (out->pending.size || in->pending.size)
			continue;
		if (in->ended)
			out->ended = true;
		else
			i--;
	}
}

static struct pipeline *check_open(lua_State *L)
{
	struct pipeline *p = luaL_checkudata(L, 1, PIPELINE);

	require_that(L, !p->closed, "cannot read a stream that is closed");
	return p;
}

static struct pipeline *check_hungry(lua_State *L)
{
	struct pipeline *p = check_open(L);

	require_that(L, p->hungry,
	    "internal error: a stream got input that it did not ask for; please report this bug");
	return p;
}

static size_t check_size(lua_State *L, int arg)
{
	lua_Integer size = luaL_checkinteger(L, arg);

	luaL_argcheck(L, size >= 0, arg, "negative size");
	return (size_t)size;
}

static int push_size(lua_State *L, size_t size)
{
	lua_pushinteger(L, (lua_Integer)size);
	return 1;
}

static int pipeline_gc(lua_State *L)
{
	struct pipeline *p = luaL_checkudata(L, 1, PIPELINE);

	if (p->closed)
		return 0;
	p->closed = true;
	for (size_t i = 0; i < p->count; i++) {
		if (p->stages[i].state && p->stages[i].kind->close)
			p->stages[i].kind->close(&p->stages[i]);
		free(p->stages[i].state);
		free(p->links[i].backlog);
	}
	free(p->input.s);
	free(p->output.s);
	lua_pushnil(L);
	lua_setiuservalue(L, 1, 1);
	return 0;
}

/* stream.pipeline() -> Pipeline */
static int stream_pipeline(lua_State *L)
{
	new_object(L, PIPELINE, sizeof(struct pipeline));
	return 1;
}

/* Makes the output that nobody has taken the input of the next stage to be added. */
static void requeue(lua_State *L, struct pipeline *p)
{
	struct link *last = &p->links[p->count];

	collect(L, p, buffered(p) + last->pending.size);
	if (!buffered(p))
		return;
	last->backlog = p->output.s;
	last->pending = (struct span){ p->output.s + p->taken, buffered(p) };
	last->ended = false; /* advance finds the end again */
	p->hungry = false;
	p->output = (struct buf){ 0 };
	p->taken = 0;
}

/* pipeline:add(name) */
static int pipeline_add(lua_State *L)
{
	struct pipeline *p = check_open(L);
	const char *name = luaL_checkstring(L, 2);
	const struct stage_kind *const *kind = kinds;

	while (*kind && strcmp((*kind)->name, name) != 0)
		kind++;
	if (!*kind || p->count == MAX_STAGES)
		return luaL_argerror(L, 2, *kind ? "too many stages" : "unknown stage");
	requeue(L, p);
	struct stage *s = &p->stages[p->count++];
	s->kind = *kind;
	s->state = calloc(1, s->kind->size);
	if (s->state && (!s->kind->open || s->kind->open(s)))
		return 0;
	p->error = "a stage of the stream did not start";
	return luaL_error(L,
	    "cannot start the %s stage of a stream: out of memory, or OpenSSL lacks SHA256", name);
}

static int take_input(lua_State *L, struct pipeline *p, struct span input)
{
	p->links[0].pending = input;
	p->hungry = !input.size;
	return push_size(L, input.size);
}

static int feed_from_pipe(lua_State *L, struct pipeline *p, int fd)
{
	reserve(L, &p->input, PIPE_READ);
	ssize_t size = read(fd, p->input.s, PIPE_READ);

	if (size < 0 && errno != EAGAIN)
		return fail(
		    L, "io", "cannot read the output of a child process: %s", strerror(errno));
	if (size == 0)
		return 0;
	return take_input(L, p, (struct span){ p->input.s, size > 0 ? (size_t)size : 0 });
}

/* pipeline:feed(string | Pipe | HttpStream) -> bytes | nothing at a pipe's end
 *   | nil, message, code */
static int pipeline_feed(lua_State *L)
{
	struct pipeline *p = check_hungry(L);
	struct span text;

	if (http_swap_body(L, 2, &p->input))
		return take_input(L, p, (struct span){ p->input.s, p->input.n });
	if (lua_isuserdata(L, 2))
		return feed_from_pipe(L, p, pipe_descriptor(L, 2, PIPE_READ_END));
	require_that(L, lua_type(L, 2) == LUA_TSTRING,
	    "a store's reader returned a %s; it must return a string, or nil at the end",
	    luaL_typename(L, 2));
	text.bytes = lua_tolstring(L, 2, &text.size);
	lua_settop(L, 2);
	lua_setiuservalue(L, 1, 1); /* keeps the string alive */
	return take_input(L, p, text);
}

/* pipeline:finish()   the input has ended */
static int pipeline_finish(lua_State *L)
{
	struct pipeline *p = check_hungry(L);

	p->finished = true;
	p->hungry = false;
	return 0;
}

/* pipeline:run(size) -> bytes buffered, fewer only at the end | false: needs input
 *   | nil, message, code */
static int pipeline_run(lua_State *L)
{
	struct pipeline *p = check_open(L);
	size_t size = check_size(L, 2);

	if (p->taken) {
		memmove(p->output.s, p->output.s + p->taken, buffered(p));
		p->output.n -= p->taken;
		p->taken = 0;
	}
	while (!p->error && buffered(p) < size && !p->links[p->count].ended && advance(p))
		collect(L, p, size);
	if (p->error)
		return fail(L, "parse", "%s", p->error);
	if (buffered(p) >= size || p->links[p->count].ended)
		return push_size(L, buffered(p));
	lua_pushboolean(L, false);
	return 1;
}

/* pipeline:peek(size) -> up to `size` buffered bytes */
static int pipeline_peek(lua_State *L)
{
	const struct pipeline *p = check_open(L);
	size_t size = check_size(L, 2);

	lua_pushlstring(
	    L, buffered(p) ? p->output.s + p->taken : "", size < buffered(p) ? size : buffered(p));
	return 1;
}

/* pipeline:drop(size)   removes up to `size` buffered bytes */
static int pipeline_drop(lua_State *L)
{
	struct pipeline *p = check_open(L);
	size_t size = check_size(L, 2);

	consume(p, size < buffered(p) ? size : buffered(p));
	return 0;
}

/* pipeline:write(Pipe) -> bytes still buffered | nil, message, code */
static int pipeline_write(lua_State *L)
{
	struct pipeline *p = check_open(L);
	int fd = pipe_descriptor(L, 2, PIPE_WRITE_END);
	ssize_t size = buffered(p) ? write(fd, p->output.s + p->taken, buffered(p)) : 0;

	if (size < 0 && errno != EAGAIN)
		return fail(
		    L, "io", "cannot write to the pipe of a child process: %s", strerror(errno));
	consume(p, size > 0 ? (size_t)size : 0);
	return push_size(L, buffered(p));
}

/* pipeline:digest(name) -> SHA-256, size | nothing before the end   works after close */
static int pipeline_digest(lua_State *L)
{
	const struct pipeline *p = luaL_checkudata(L, 1, PIPELINE);
	const char *name = luaL_checkstring(L, 2);

	for (size_t i = p->count; i-- > 0;) {
		const struct stage *s = &p->stages[i];
		if (strcmp(s->kind->name, name) != 0)
			continue;
		if (!s->hashed)
			return 0;
		lua_pushlstring(L, (const char *)s->sha256, sizeof s->sha256);
		lua_pushinteger(L, (lua_Integer)s->size);
		return 2;
	}
	return luaL_argerror(L, 2, "no such stage");
}

int luaopen_core_stream(lua_State *L)
{
	static const luaL_Reg methods[] = {
		{ "add", pipeline_add },
		{ "close", pipeline_gc },
		{ "digest", pipeline_digest },
		{ "drop", pipeline_drop },
		{ "feed", pipeline_feed },
		{ "finish", pipeline_finish },
		{ "peek", pipeline_peek },
		{ "run", pipeline_run },
		{ "write", pipeline_write },
		{ NULL, NULL },
	};
	static const luaL_Reg functions[] = {
		{ "pipeline", stream_pipeline },
		{ NULL, NULL },
	};

	new_type(L, PIPELINE, pipeline_gc, methods);
	luaL_newlib(L, functions);
	return 1;
}
