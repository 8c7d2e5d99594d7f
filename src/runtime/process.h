/* process.h - signal handlers and the open file limit.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_PROCESS_H
#define EB_PROCESS_H

#include <stdbool.h>
#include <stddef.h>

/* How many descriptors may still be opened: the limit less those open now. */
size_t process_spare_files(void);

/* Call reap at the next turn after a SIGCHLD; proc.c is the one caller. */
void process_on_child(void (*reap)(void));

/* Signals and limits as they were before the loop changed them: for children and exec.
 * process_catch_again undoes it after an exec that failed. */
void process_restore_child(void);
void process_catch_again(void);

/* Whether a HUP, INT or TERM was caught that task.signal() has not returned yet. */
bool process_signal_pending(void);

#endif
