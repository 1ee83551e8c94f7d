/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_RUNNER_H
#define NODE_TRAIN_RUNNER_H

/*
 * Runs a segment (train/segment/segment.h) on one node: fetches its samples, gives it to the
 * compute thread in short jobs, carries its mail between those, and commits its result to the
 * engine.
 */

#include <node/train/engine.h>
#include <node/train/peering.h>

struct runner {
    struct job job;
    struct uplink *uplink;
    struct engine *engine;
    struct peering *peering;

    enum { RUNNER_IDLE, RUNNER_NEEDS_SAMPLES, RUNNER_RUNNING } state;
    struct segment_config config;
    uint16_t order[TRAINING_RUN_MAX];
    struct sample_cursor {
        uint32_t run, idx;
    } wanted, held;

    struct segment segment; /* belongs to the compute thread while has_job */
    bool has_job, must_advance;
    struct mail_queue inbox, outbox;

    uint64_t jobs_done; /* ever: a sign of progress */
    uint64_t started_ns, job_ended_ns;
    bool awaited_mail; /* when the last job ended */
    uint64_t compute_ns, advance_ns, wait_ns;
    uint32_t exchanges;                         /* that have ended ... */
    uint64_t exchanges_ns, fastest_exchange_ns; /* ... and their part of wait_ns */
    struct status measured;                     /* of the last segment, until it is reported */
};

/* Starts on a RUN; `r` has the rest of its body, and `view` is borrowed.  false: it is invalid. */
bool runner_start(struct runner *runner, const struct view *view, uint32_t count,
                  struct wire_reader *r);

/* Abandons the segment.  A job already started still comes back, so close only after that. */
void runner_halt(struct runner *runner);
void runner_close(struct runner *runner);

void runner_on_computed(struct runner *runner, const struct input *input);

/* Both return NULL, or why the node cannot continue.  Call the second after every input. */
const char *runner_on_chunk(struct runner *runner, const struct input *input);
const char *runner_advance(struct runner *runner);

/* For how long it has been waiting for other nodes; 0: it is not. */
uint64_t runner_waited_ns(const struct runner *runner);

/* Fills in the measurements of a segment that has finished since the last call. */
void runner_report(struct runner *runner, struct status *status);

#endif
