/* memory.c - the memory of Lua's values.  A run makes tens of thousands, and most are small: their
 * blocks are cut from large pieces, and one that is free waits for the next value of its size. With
 * malloc alone a run takes a twentieth more.
 * SPDX-License-Identifier: MIT
 */
#include "runtime/memory.h"

#include <stdlib.h>
#include <string.h>

#define GRAIN 16        /* bytes: every block is as aligned as malloc's */
#define CLASSES 32      /* of small blocks, by their grains; larger ones are malloc's */
#define PIECE (1 << 16) /* bytes */

struct block {
	struct block *next;
};

static struct block *idle[CLASSES + 1];
static char *piece;
static size_t left; /* bytes of it */

static size_t grains(size_t size)
{
	return (size + GRAIN - 1) / GRAIN;
}

static void keep(void *old, size_t class)
{
	struct block *b = old;

	b->next = idle[class];
	idle[class] = b;
}

static void *cut(size_t class)
{
	if (left < class * GRAIN) {
		char *new = malloc(PIECE);

		if (!new)
			return NULL;
		if (left > 0)
			keep(piece, left / GRAIN);
		piece = new;
		left = PIECE;
	}
	left -= class * GRAIN;
	piece += class * GRAIN;
	return piece - class * GRAIN;
}

static void *take(size_t class)
{
	struct block *b = idle[class];

	if (!b)
		return cut(class);
	idle[class] = b->next;
	return b;
}

void *memory_give(void *unused, void *old, size_t old_size, size_t size)
{
	size_t from = old ? grains(old_size) : 0, to = grains(size);
	void *new = NULL;

	(void)unused;
	if (from == to && from <= CLASSES)
		return old;
	if (from > CLASSES && to > CLASSES)
		return realloc(old, size);
	if (to > 0)
		new = to > CLASSES ? malloc(size) : take(to);
	if (to > 0 && !new)
		return to < from ? old : NULL; /* a block that shrinks may stay as it is */
	if (from > 0 && to > 0)
		memcpy(new, old, from < to ? old_size : size);
	if (from > CLASSES)
		free(old);
	else if (from > 0)
		keep(old, from);
	return new;
}
