/* hash.c - stages that pass their input on unchanged, and compute its size and SHA-256.
 *
 * "checksum" also verifies, in the same pass, the SHA-256 of the database that etcd appends to a
 * snapshot.
 * SPDX-License-Identifier: MIT
 */
#include "stream/stage.h"

#include <openssl/evp.h>
#include <string.h>

struct hash {
	EVP_MD_CTX *digest, *copy;
	char tail[STAGE_DIGEST]; /* the last bytes, not hashed yet: they may be the checksum */
	size_t held;
};

static bool open_hash(struct stage *s)
{
	struct hash *h = s->state;

	h->digest = EVP_MD_CTX_new();
	h->copy = EVP_MD_CTX_new();
	return h->digest && h->copy && EVP_DigestInit_ex(h->digest, EVP_sha256(), NULL);
}

static void close_hash(struct stage *s)
{
	struct hash *h = s->state;

	EVP_MD_CTX_free(h->digest);
	EVP_MD_CTX_free(h->copy);
}

static bool current_value(struct stage *s, unsigned char value[STAGE_DIGEST])
{
	struct hash *h = s->state;

	return (EVP_MD_CTX_copy_ex(h->copy, h->digest) &&
		   EVP_DigestFinal_ex(h->copy, value, NULL)) ||
	       stage_fail(s, "cannot compute a SHA-256 digest: out of memory");
}

/* Hashes everything before the last STAGE_DIGEST bytes. */
static void add(struct hash *h, struct span bytes)
{
	size_t total = h->held + bytes.size;
	size_t excess = total > STAGE_DIGEST ? total - STAGE_DIGEST : 0;
	size_t released = excess < h->held ? excess : h->held;
	struct span middle = span_take(&bytes, excess - released);

	EVP_DigestUpdate(h->digest, h->tail, released);
	EVP_DigestUpdate(h->digest, middle.bytes, middle.size);
	h->held -= released;
	memmove(h->tail, h->tail + released, h->held);
	memcpy(h->tail + h->held, bytes.bytes, bytes.size);
	h->held += bytes.size;
}

static bool measure(struct stage *s, struct span *in, bool end, struct span *out)
{
	struct hash *h = s->state;

	if (in->size) {
		*out = span_take(in, in->size);
		s->size += out->size;
		add(h, *out);
	}
	if (!end || s->hashed) /* the end comes again if a stage is added later */
		return true;
	EVP_DigestUpdate(h->digest, h->tail, h->held);
	s->hashed = current_value(s, s->sha256);
	return s->hashed;
}

static bool verify(struct stage *s, struct span *in, bool end, struct span *out)
{
	const struct hash *h = s->state;
	unsigned char expected[STAGE_DIGEST];

	if (!end || s->hashed)
		return measure(s, in, end, out);
	if (!current_value(s, expected) || !measure(s, in, true, out))
		return false;
	return (h->held == STAGE_DIGEST && memcmp(expected, h->tail, STAGE_DIGEST) == 0) ||
	       stage_fail(s,
		   "the snapshot's SHA-256 checksum is missing or wrong (truncated, corrupt or "
		   "a plain copy of member/snap/db)");
}

const struct stage_kind hash_sha256_stage = {
	.name = "sha256",
	.size = sizeof(struct hash),
	.open = open_hash,
	.step = measure,
	.close = close_hash,
};

const struct stage_kind hash_checksum_stage = {
	.name = "checksum",
	.size = sizeof(struct hash),
	.open = open_hash,
	.step = verify,
	.close = close_hash,
};
