/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_TALLY_TEXT_H
#define COORDINATOR_ELASTIC_TALLY_TEXT_H

/* The sentences with which a group's run ends.  The tally must be closed. */

#include <coordinator/elastic/tally.h>

/* What the member did, as in "computed 96 of 200 samples (48%) in 41 s". */
void tally_text_part(const struct tally *tally, const struct tally_entry *entry,
                     char out[BODY_TEXT_MAX]);

/* How long the training took, and what the further members saved or lost. */
void tally_text_saving(const struct tally *tally, char out[BODY_TEXT_MAX]);

/* The same as a factor.  false: it is not known. */
bool tally_text_speed(const struct tally *tally, char out[BODY_TEXT_MAX]);

/* Emits each member's part and its reason for standing by, and then the saving. */
void tally_text_lines(const struct tally *tally, void (*emit)(void *context, const char *line),
                      void *context);

#endif
