/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_SYNC_STEPS_H
#define LIB_ELASTIC_SYNC_STEPS_H

/* A trainer in synchronous mode, or without a group: opens a step over the first free samples,
 * hands out its share of the leaves, and offers the sums.  Unless stated, it runs within
 * trainer_poll. */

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

/* The same for a recorded entry.  A compressed total first needs WORK_DECODE, and then the second
 * function. */
enum trainer_result sync_apply_entry(struct trainer *t, struct gradwire_task *task,
                                     const struct entry *entry, uint8_t *total);
enum trainer_result sync_apply_decoded(struct trainer *t, struct gradwire_task *task);

/* ---------- during a COMPUTE task that may hand in ---------- */

/* Without the lock.  true: further buckets are ready, so call sync_send_early. */
bool sync_take_early(struct trainer *t, size_t first, uint64_t now_ns);

/* Both with the lock. */
void sync_send_early(struct trainer *t, double count);
void sync_retract(struct trainer *t);

#endif
