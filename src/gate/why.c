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
	why->nsteps = 0;
	return false;
}

bool rule_cannot(struct why *why, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text, sizeof why->text, fmt, ap);
	va_end(ap);
	why->standalone = true;
	why->nsteps = 0;
	return false;
}

void rule_advise(struct why *why, const char *advice)
{
	const char *separator = why->text[0] ? ". " : "";
	size_t start = strlen(why->text) + strlen(separator);

	rule_append(why, "%s%s", separator, advice);
	if (strlen(why->text) > start && why->nsteps < sizeof why->steps / sizeof *why->steps)
		why->steps[why->nsteps++] = start;
}

void rule_append(struct why *why, const char *fmt, ...)
{
	size_t used = strlen(why->text);
	va_list ap;

	va_start(ap, fmt);
	vfit(why->text + used, sizeof why->text - used, fmt, ap);
	va_end(ap);
}
