/* pool.h - connection pools, for transfer.c.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_POOL_H
#define EB_POOL_H

#include <curl/curl.h>
#include <stdbool.h>

/* Returns a reference to the pool for ca_file and thumbprint (both optional); NULL without memory.
 * A persistent pool outlives its references for as long as an http_hold is in effect. */
struct pool *pool_acquire(const char *ca_file, const char *thumbprint, bool persistent);

/* Drops a reference. */
void pool_release(struct pool *p);

struct transfer;

/* Stops or resumes watching the socket from which a transfer receives. */
void pool_mute(struct transfer *t, bool muted);

/* Returns the multi handle, which the pool owns. */
CURLM *pool_multi(const struct pool *p);

#endif
