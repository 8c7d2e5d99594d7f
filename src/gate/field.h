/* field.h - typed access to the fields of the facts table.
 *
 * Our own Lua builds the facts that rules see, so a wrong type raises.  Unless noted, a function
 * reads the table on top of the stack and leaves the stack as it was; `what` names the field in
 * errors. SPDX-License-Identifier: MIT
 */
#ifndef EB_GATEFIELD_H
#define EB_GATEFIELD_H

#include "gate/view.h"

struct reader {
	lua_State *L;
	int anchor;   /* index of the table that owns what is allocated */
	bool lenient; /* converts instead of raising; a missing table is empty.  Never for a rule */
};

/* Returns n zeroed elements that live as long as the anchor. */
void *field_allocate(struct reader *r, size_t n, size_t size);

/* A missing field is NULL, "", false, 0 or an empty list.  field_number returns whether it set x.
 */
const char *field_text(struct reader *r, const char *key);
const char *field_string(struct reader *r, const char *key);
bool field_flag(struct reader *r, const char *key);
uint64_t field_id(struct reader *r, const char *key);
struct texts field_texts(struct reader *r, const char *key);
struct texts field_values(struct reader *r, const char *key); /* of a map */
bool field_number(struct reader *r, const char *key, double *x);

/* Pushes the table in a field and returns true, or pushes nothing if it is missing. */
bool field_enter(struct reader *r, const char *key);
/* Pushes the table in a field, which must exist. */
void field_require(struct reader *r, const char *key);
/* Pushes the table at the zero-based position i. */
void field_element(struct reader *r, size_t i, const char *what);
/* Raises unless the value on top is a table. */
void field_check_entry(struct reader *r, const char *what);
/* Returns the key of the pair that lua_next has pushed. */
const char *field_key(struct reader *r, const char *what);
/* Returns the strings of the list on top. */
struct texts field_list(struct reader *r, const char *what);

/* Parses a decimal ID.  field_as_id returns 0 for NULL, and raises if the string is not an ID. */
bool field_parse_id(const char *s, uint64_t *id);
uint64_t field_as_id(struct reader *r, const char *s, const char *what);

#endif
