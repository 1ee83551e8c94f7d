/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_STEP_NOTES_H
#define COORDINATOR_STORE_STEP_NOTES_H

/* The keys of run.jsonl that tell how an adaptive run took its steps, and reading them for a
 * replay. */

#include <coordinator/train/journal.h>

enum { STEP_NOTE_TEXT_MAX = 224 };

/* JSON members, each after a comma; none for an all-reduce step. */
void step_note_print(const struct step_note *note, char out[STEP_NOTE_TEXT_MAX]);

/* From a whole line.  What is malformed gives a mode that mode_fits refuses. */
struct step_note step_note_parse(const char *line);

/* Reads DIR/run.jsonl.  free() out->steps, also after a failure.  false: `why` is one line. */
bool replay_read(struct replay *out, const char *dir, const struct strategy_settings *settings,
                 const struct schedule *schedule, char *why, size_t cap);

#endif
