/* embed.h - the Lua files inside the binary: as bytecode, which need not be compiled at each start,
 * and as source for a Lua that is not the one which made the bytecode.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_EMBED_H
#define EB_EMBED_H

#include <stddef.h>

struct embedded {
	size_t length;      /* of the module's name: by it most others are passed over */
	const char *module; /* "providers.static"; NULL ends the table */
	const char *chunk;  /* "@lua/providers/static.lua": what messages call it */
	const char *source;
	size_t source_size;
	const char *code; /* bytecode with lines, without the names of local variables */
	size_t code_size;
};

extern const struct embedded embedded[];

/* What the Lua that made the bytecode says of itself: "Lua 5.4.4  Copyright ...". */
extern const char *const embedded_by;

#endif
