/* init.h - what it takes to be a container's PID 1.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_INIT_H
#define EB_INIT_H

#include <stdbool.h>

/* Makes INT and TERM end the process until task.signal() takes them over, also as PID 1, and also
 * if they are blocked or already pending.  PID 1 exits with 128 plus the signal's number, or with 0
 * if `is_service`.  With `will_exec`, PID 1 stays behind as an init, and only its child returns.
 * Returns false with errno if that child cannot be created. */
bool init_obey_signals(bool is_service, bool will_exec);

#endif
