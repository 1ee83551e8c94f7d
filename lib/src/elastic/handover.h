/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_HANDOVER_H
#define LIB_ELASTIC_HANDOVER_H

/*
 * A trainer's part in a transfer (transfer.h): it saves or loads a snapshot, and moves the entries
 * that a follower still needs to files.  All writing and reading of whole states happens here, on
 * the caller's thread and without the lock, so that the member keeps answering its peers.
 */

#include "trainer.h"

/* With the lock.  The first is for a donor that needs a snapshot. */
enum trainer_result handover_save(struct trainer *t, struct gradwire_task *task);
enum trainer_result handover_start_load(struct trainer *t);
enum trainer_result handover_load(struct trainer *t, struct gradwire_task *task);

/* Before the caller leaves its pass: whether a different member may want that state (pass_ends.h).
 */
bool handover_needs_pass_end(const struct trainer *t);
enum trainer_result handover_save_pass_end(struct trainer *t, struct gradwire_task *task);

/* Whether the caller is in its pass or may be about to begin it, and is to see its end. */
bool handover_awaits_pass_end(const struct trainer *t);

/* With the lock, once the caller is done with `held`.  false: WORK_SPILL has to come first. */
bool handover_release(struct trainer *t);

/* Without the lock: the result of SAVE, WORK_LOAD and WORK_SPILL. */
void handover_take_state(struct trainer *t, const struct gradwire_task *task);
void handover_read(struct trainer *t);
void handover_spill(struct trainer *t);

#endif
