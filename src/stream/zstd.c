/* zstd.c - stages that compress and decompress with libzstd.
 *
 * A step returns at most one block, so memory stays bounded whatever the compression ratio.
 * SPDX-License-Identifier: MIT
 */
#include "stream/stage.h"

#include <zstd.h>

/* One of the two contexts is set. */
struct codec {
	ZSTD_CCtx *compressor;
	ZSTD_DCtx *decompressor;
	bool complete;                         /* the last frame has ended and was passed on */
	bool full;                             /* the last step filled the block: more may follow */
	char block[ZSTD_BLOCKSIZE_MAX + 1024]; /* also fits an incompressible block's header */
};

static bool open_compressor(struct stage *s)
{
	struct codec *c = s->state;

	c->compressor = ZSTD_createCCtx();
	return c->compressor &&
	       !ZSTD_isError(ZSTD_CCtx_setParameter(c->compressor, ZSTD_c_checksumFlag, 1));
}

static bool open_decompressor(struct stage *s)
{
	struct codec *c = s->state;

	c->decompressor = ZSTD_createDCtx();
	return c->decompressor;
}

static void close_codec(struct stage *s)
{
	struct codec *c = s->state;

	ZSTD_freeCCtx(c->compressor);
	ZSTD_freeDCtx(c->decompressor);
}

static bool convert(struct stage *s, struct span *in, bool end, struct span *out)
{
	struct codec *c = s->state;
	ZSTD_inBuffer from = { in->bytes, in->size, 0 };
	ZSTD_outBuffer to = { c->block, sizeof c->block, 0 };
	ZSTD_EndDirective mode = end ? ZSTD_e_end : ZSTD_e_continue;

	if (c->complete && !in->size) /* another call would begin a new frame */
		return true;
	if (!in->size && !end && !c->full) /* libzstd fails after 16 calls without progress */
		return true;
	size_t left = c->compressor ? ZSTD_compressStream2(c->compressor, &to, &from, mode)
				    : ZSTD_decompressStream(c->decompressor, &to, &from);
	if (ZSTD_isError(left))
		return stage_fail(
		    s, "cannot %s the data with zstd: %s", s->kind->name, ZSTD_getErrorName(left));
	span_take(in, from.pos);
	*out = (struct span){ c->block, to.pos };
	c->full = to.pos == to.size;
	c->complete = left == 0 && (end || c->decompressor);
	if (!end || c->complete || out->size)
		return true;
	return stage_fail(s, "the zstd-compressed data is truncated");
}

const struct stage_kind zstd_compress_stage = {
	.name = "compress",
	.size = sizeof(struct codec),
	.open = open_compressor,
	.step = convert,
	.close = close_codec,
};

const struct stage_kind zstd_decompress_stage = {
	.name = "decompress",
	.size = sizeof(struct codec),
	.open = open_decompressor,
	.step = convert,
	.close = close_codec,
};
