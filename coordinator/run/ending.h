/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_ENDING_H
#define COORDINATOR_RUN_ENDING_H

/*
 * The end of a training job.  Its nodes are dismissed only after the result is on disk, and a write
 * that fails is repeated until it succeeds.  A stop request ends that wait only if nothing is
 * lost, because the nodes can keep the state for `resume`.  Otherwise it takes a second signal to
 * exit without saving.
 */

#include <coordinator/run/result.h>

/* Starts zeroed but for the first three members. */
struct ending {
    struct session *session;
    struct lifecycle *life;    /* with config.defers_goodbye */
    bool nodes_can_keep_state; /* they hold it, and outlive this process */
    struct result result;
    enum { ENDING_WAITS, ENDING_MAY_GIVE_UP, ENDING_GIVES_UP } state;
    char why[ACTION_TEXT_MAX];  /* it gives up */
    bool is_examined, is_empty; /* the result, at its first RECORD_RESULT */
    struct save_clock clock;
};

/* Wraps lifecycle_step.  Its compute task is `&ending->result`, for result_write. */
void ending_step(struct ending *ending, const struct input *input, uint64_t now_ns,
                 struct actions *out);

/* After session_record.  For RECORD_RESULT, the result's code, weights and steps must be set. */
void ending_on_record(struct ending *ending, const struct record *record);

#endif
