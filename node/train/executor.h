/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_EXECUTOR_H
#define NODE_TRAIN_EXECUTOR_H

/*
 * Carries out a RUN on one node, without the coordinator and whatever its mode.  It fetches the
 * samples of an exchange (train/exchange/exchange.h), gives its tasks to the compute thread,
 * carries its messages, and reports its steps.
 */

#include <cluster/member/peering.h>
#include <node/train/engine.h>
#include <node/train/feed.h>
#include <train/exchange/mail.h>

struct executor_job {
    struct job job;
    struct exchange *exchange;
    struct exchange_task task;
};

struct executor {
    struct uplink *uplink;
    struct engine *engine;
    struct peering *peering;
    bool has_view;
    struct view view;
    struct mail_queue early; /* chunks that came before their RUN */
    struct feed feed;
    uint32_t followed_cuts[2];

    struct exchange *exchange; /* NULL: idle */
    bool is_halted;            /* the exchange only waits for its jobs */
    uint16_t order[TRAINING_RUN_MAX];
    struct sample_cursor {
        uint32_t run, idx;
    } wanted, held;
    uint64_t reported, reported_ns; /* steps that the coordinator has been sent; when */

    struct executor_job jobs[EXCHANGE_TASKS_MAX]; /* a ring */
    uint64_t jobs_started, jobs_done;             /* ever */
    /* Of those, in segments: ranks wait for each other only after many of them, so these show
     * progress.  In an all-reduce step, a rank that is still computing is behind. */
    uint64_t segment_jobs_done;
    uint64_t job_ended_ns;
    struct status measured; /* of the last exchange, until it is reported */
};

/* Only while idle. */
void executor_set_view(struct executor *executor, const struct view *view);

/* Abandons the exchange, the view and the feed.  It is idle once its jobs have come back. */
void executor_halt(struct executor *executor);

/* Only when the compute thread has stopped. */
void executor_close(struct executor *executor);

void executor_on_computed(struct executor *executor, const struct input *input);

/* These return NULL, or why the node cannot continue.  Call the last after every input. */
const char *executor_on_run(struct executor *executor, const struct input *input);
const char *executor_on_chunk(struct executor *executor, const struct input *input);
const char *executor_advance(struct executor *executor);

/* Takes the steps of a RUN as a follower with these workers, and reports nothing.  If that fails,
 * it becomes idle before their end.  false: the RUN does not fit, or memory is short. */
bool executor_follow(struct executor *executor, const struct input *run, struct span workers);

/* Only while it follows, and its exchange awaits a total. */
void executor_on_total(struct executor *executor, const uint8_t *bytes, size_t len);

/* For how long it has been waiting for other nodes; 0: it is not. */
uint64_t executor_waited_ns(const struct executor *executor);

#endif
