/* why.c - formats the reason for a refusal.
 * SPDX-License-Identifier: MIT
 */
#include "gate/rules.h"
#include "runtime/core.h"

#include <stdarg.h>
#include <string.h>

bool rule_no(struct why *why, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text, sizeof why->text, fmt, ap);
	va_end(ap);
	why->standalone = false;
	return false;
}

bool rule_cannot(struct why *why, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text, sizeof why->text, fmt, ap);
	va_end(ap);
	why->standalone = true;
	return false;
}

void rule_advise(struct why *why, const char *advice)
{
	size_t fault = strlen(why->text);

	rule_append(why, ". %s", advice);
	why->fault = strlen(why->text) > fault + 2 ? fault : 0;
}

void rule_append(struct why *why, const char *fmt, ...)
{
	size_t used = strlen(why->text);
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text + used, sizeof why->text - used, fmt, ap);
	va_end(ap);
}
