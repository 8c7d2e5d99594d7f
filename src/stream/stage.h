/* stage.h - the steps of a pipeline: gRPC unframing, SHA-256 and zstd.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_STAGE_H
#define EB_STAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#define STAGE_DIGEST 32 /* bytes of a SHA-256 */

/* Borrowed bytes. */
struct span {
	const char *bytes;
	size_t size;
};

struct stage {
	const struct stage_kind *kind;
	void *state; /* kind->size bytes, zeroed at first */
	char error[256];
	/* The results of a hashing stage, valid once `hashed` is set. */
	bool hashed;
	uint64_t size;
	unsigned char sha256[STAGE_DIGEST];
};

struct stage_kind {
	const char *name;
	size_t size;
	/* Optional.  Returns false if a library cannot start. */
	bool (*open)(struct stage *s);
	/* Consumes some of `in`, and may set `out`, which is empty, to bytes that stay valid until
	 * the next step.  An empty `in` asks for pending output; with `end`, no more input follows.
	 * Returns false with a message in s->error. */
	bool (*step)(struct stage *s, struct span *in, bool end, struct span *out);
	/* Optional.  Also called after a failed open. */
	void (*close)(struct stage *s);
};

extern const struct stage_kind grpc_stage, hash_sha256_stage, hash_checksum_stage,
    zstd_compress_stage, zstd_decompress_stage;

/* Sets s->error, and is false. */
#define stage_fail(s, ...) (snprintf((s)->error, sizeof((s)->error), __VA_ARGS__), false)

/* Removes up to `size` bytes from the start of `from`, and returns them. */
static inline struct span span_take(struct span *from, size_t size)
{
	struct span taken = { from->bytes, size < from->size ? size : from->size };

	if (taken.size) {
		from->bytes += taken.size;
		from->size -= taken.size;
	}
	return taken;
}

#endif
