/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_SYNC_STEPS_H
#define LIB_ELASTIC_SYNC_STEPS_H

/* A trainer in synchronous mode, or without a group: opens a step over the first free samples,
 * hands out its share of the leaves, and offers the sums.  All of it runs within trainer_poll. */

#include "trainer.h"

enum trainer_result sync_open_step(struct trainer *t);

/* Of the step whose leaves are done. */
struct contribution sync_contribution(const struct trainer *t);

enum trainer_result sync_next(struct trainer *t, struct gradwire_task *task, uint64_t now_ns);

/* Whether the exchange has begun with the first buckets, and waits for the others. */
bool sync_is_handing_in(const struct trainer *t);
enum trainer_result sync_hand_in(struct trainer *t, struct gradwire_task *task);

/* `total` is NULL if the sum was not sent. */
enum trainer_result sync_apply(struct trainer *t, struct gradwire_task *task, float *total);

#endif
