/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_REPLAY_H
#define COORDINATOR_STORE_REPLAY_H

/* The steps of an earlier run, for --replay. */

#include <coordinator/train/journal.h>

/* Reads DIR/run.jsonl.  free() out->steps, also after a failure.  false: `why` is one line. */
bool replay_read(struct replay *out, const char *dir, const struct strategy_settings *settings,
                 const struct schedule *schedule, char *why, size_t cap);

#endif
