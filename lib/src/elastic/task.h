/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TASK_H
#define LIB_ELASTIC_TASK_H

/* How a trainer hands out a task or makes an offer, in either mode. */

#include "trainer.h"

enum trainer_result task_give(struct gradwire_task *task, enum gradwire_task_kind kind,
                              float *vector);
enum trainer_result task_fail_memory(struct trainer *t);
enum trainer_result task_fail_history(struct trainer *t);

/* Returns the totals of the progress, with the whole run's length if the caller has given it. */
struct elastic_totals task_totals(const struct trainer *t);

/* Whether local steps have whole micro-batches, so that the caller sees what it sees alone. */
bool task_keeps_micro_batches(const struct trainer *t);

/* Returns the samples of a local step.  With whole micro-batches they may differ from the share. */
uint32_t task_local_len(const struct trainer *t);

/* Returns the `unit` of its contributions. */
uint32_t task_lease_unit(const struct trainer *t);

uint64_t task_seed(const struct trainer *t, uint64_t first_sample);

/* The next leaf of the open step. */
enum trainer_result task_compute(struct trainer *t, struct gradwire_task *task);

/* Valid ones, for a contribution that opens no pass. */
extern const struct pass_settings task_no_settings;

/* It has the content that the other members offer. */
struct contribution task_stop_contribution(const struct trainer *t, bool is_local);

/* Numbers the offer, and passes it to the participant. */
void task_offer(struct trainer *t, struct offer *offer, uint64_t now_ns);

#endif
