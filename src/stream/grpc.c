/* grpc.c - extracts a snapshot from the body of a Maintenance/Snapshot call.
 *
 * The body is a series of length-prefixed protobuf messages, each with a piece of the snapshot in
 * its field `blob`.  The parser keeps no bytes, so the body may be split anywhere.
 * SPDX-License-Identifier: MIT
 */
#include "stream/stage.h"

#define PREFIX_SIZE 5          /* a compression flag and the length */
#define MAX_MESSAGE (4u << 20) /* gRPC's default limit; etcd sends messages of 32 KiB */
#define BLOB_FIELD 3           /* of SnapshotResponse */

enum expected { PREFIX, TAG, NUMBER, LENGTH, CONTENTS };
enum wire_type { VARINT = 0, FIXED64 = 1, BYTES = 2, FIXED32 = 5 };

struct parser {
	enum expected expected;
	uint64_t value; /* of the prefix or varint that is being read */
	unsigned count; /* its bytes so far */
	size_t message_left, field_left;
	bool in_blob, had_blob;
};

static bool refuse(struct stage *s, const char *problem)
{
	return stage_fail(s, "etcd's response %s", problem);
}

static bool malformed(struct stage *s)
{
	return refuse(
	    s, "is malformed protobuf; check whether a proxy in front of etcd corrupts it");
}

static bool expect(struct parser *p, enum expected next)
{
	p->expected = next == TAG && !p->message_left ? PREFIX : next;
	p->value = p->count = 0;
	return true;
}

static bool expect_contents(struct stage *s, uint64_t size)
{
	struct parser *p = s->state;

	if (size > p->message_left)
		return malformed(s);
	p->field_left = (size_t)size;
	return expect(p, size ? CONTENTS : TAG);
}

static bool read_prefix(struct stage *s, unsigned char byte)
{
	struct parser *p = s->state;

	if (p->count == 0 && byte != 0)
		return refuse(s,
		    "is compressed, which is not supported; disable gRPC compression in "
		    "any proxy in front of etcd");
	p->value = p->value << 8 | byte;
	if (++p->count < PREFIX_SIZE)
		return true;
	if (p->value > MAX_MESSAGE)
		return refuse(s, "has a gRPC message above the limit of 4 MiB; check whether a "
				 "proxy in front of etcd corrupts the response");
	p->message_left = (size_t)p->value;
	p->had_blob = false;
	return expect(p, TAG);
}

static bool start_field(struct stage *s, uint64_t tag)
{
	struct parser *p = s->state;

	p->in_blob = tag == (BLOB_FIELD << 3 | BYTES);
	if (p->in_blob && p->had_blob) /* it would replace bytes that were passed on */
		return malformed(s);
	p->had_blob = p->had_blob || p->in_blob;
	switch (tag & 7) {
	case VARINT:
		return expect(p, NUMBER);
	case BYTES:
		return expect(p, LENGTH);
	case FIXED64:
		return expect_contents(s, 8);
	case FIXED32:
		return expect_contents(s, 4);
	default:
		return malformed(s);
	}
}

static bool read_varint(struct stage *s, unsigned char byte)
{
	struct parser *p = s->state;

	p->message_left--;
	p->value |= (uint64_t)(byte & 0x7f) << 7 * p->count;
	if (byte & 0x80)
		return ++p->count < 10 || malformed(s);
	if (p->expected == TAG)
		return start_field(s, p->value);
	return p->expected == LENGTH ? expect_contents(s, p->value) : expect(p, TAG);
}

static void read_contents(struct parser *p, struct span *in, struct span *out)
{
	struct span piece = span_take(in, p->field_left);

	p->field_left -= piece.size;
	p->message_left -= piece.size;
	if (p->in_blob)
		*out = piece;
	if (!p->field_left)
		expect(p, TAG);
}

static bool unframe(struct stage *s, struct span *in, bool end, struct span *out)
{
	struct parser *p = s->state;

	if (end && (p->expected != PREFIX || p->count))
		return refuse(s,
		    "is truncated; check whether etcd restarted or a proxy closed the connection");
	while (in->size && !out->size) {
		if (p->expected == CONTENTS) {
			read_contents(p, in, out);
			continue;
		}
		unsigned char byte = (unsigned char)*span_take(in, 1).bytes;
		if (!(p->expected == PREFIX ? read_prefix(s, byte) : read_varint(s, byte)))
			return false;
		if (p->expected != PREFIX && !p->message_left)
			return malformed(s);
	}
	return true;
}

const struct stage_kind grpc_stage = {
	.name = "grpc",
	.size = sizeof(struct parser),
	.step = unframe,
};
