/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_SEGMENT_TASKS_H
#define TRAIN_EXCHANGE_SEGMENT_TASKS_H

/*
 * The caller's side of a segment: cuts its work into short tasks, passes its mail on between those,
 * times them, and commits its result.  The functions are those of struct exchange_type.
 */

#include <train/exchange/segment.h>

void segment_open(struct exchange *exchange);
void segment_on_message(struct exchange *exchange, const uint8_t *bytes, size_t len);
void segment_advance(struct exchange *exchange);
void segment_on_done(struct exchange *exchange, struct exchange_task task, uint64_t busy_ns);
void segment_measure(struct exchange *exchange, struct status *status);

#endif
