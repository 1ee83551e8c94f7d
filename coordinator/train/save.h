/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SAVE_H
#define COORDINATOR_SAVE_H

/*
 * A job of the coordinator that is not arithmetic: keep the run as it stands after so many steps.
 * The step function only says what and when; the program around it writes files, the simulator
 * copies memory.  Weights and optimiser state do not change until the job is back.
 */

#include <coordinator/job/lifecycle.h>
#include <coordinator/train/best.h>
#include <nn/nn.h>

enum save_outcome {
    SAVE_DONE,
    SAVE_REFUSED, /* something in it is not finite: nothing was written */
    SAVE_FAILED   /* the disk is full, say */
};

struct save {
    /* in */
    uint64_t step;  /* committed so far */
    bool evaluated; /* the evaluation that is due after it has been done */
    const float *weights;
    const float *optimizer;   /* its state: nn_optim_vectors of them */
    struct nn_matrix workers; /* a row for each that has state; only read */
    struct best_state best;
    const float *best_weights; /* NULL: there are none yet, or the run keeps none */
    /* out */
    enum save_outcome outcome;
    char why[ACTION_TEXT_MAX]; /* unless SAVE_DONE */
};

/* When to write.  Starts zeroed but for every_ns. */
struct save_clock {
    uint64_t every_ns;           /* 0: no checkpoints by time */
    uint64_t begun_ns, ended_ns; /* of the last attempt; before any, when the run started */
    bool has_failed;             /* the last attempt, which must be repeated */
};

void save_clock_start(struct save_clock *clock, uint64_t now_ns);
void save_clock_end(struct save_clock *clock, uint64_t now_ns, bool has_failed);

/* Whether every_ns has passed, and 100 times the cost of a checkpoint: that of the last write, plus
 * `fetch_ns` for gathering the state. */
bool save_clock_is_due(const struct save_clock *clock, uint64_t now_ns, uint64_t fetch_ns);

/* Whether it is too soon after a failure to try again. */
bool save_clock_backs_off(const struct save_clock *clock, uint64_t now_ns);

/* Hands the save to the compute thread, and reports its outcome when it is back. */
void save_begin(struct save *save, struct save_clock *clock, struct lifecycle *life,
                const struct scores *scores);
void save_report(const struct save *save, struct save_clock *clock, struct lifecycle *life);

#endif
