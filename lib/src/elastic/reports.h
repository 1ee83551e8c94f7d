/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_REPORTS_H
#define LIB_ELASTIC_REPORTS_H

/* What a participant tells its coordinator. */

#include "participant.h"

/* The position from which the trainer still needs entries. */
uint64_t reports_unapplied(const struct participant *p);

/* Includes the caller's present wait. */
struct elastic_work reports_work(const struct caller *caller, uint64_t now_ns);

/* Sends a report if one is due, or if the coordinator waits for what has changed. */
void reports_advance(struct participant *p);

/* Once on each connection, before the first report. */
void reports_describe(struct participant *p);

#endif
