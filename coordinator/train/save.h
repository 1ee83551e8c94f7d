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

/* Logs the outcome, and ends the run if the disk failed.  end_code: why it is ending, if it is. */
void save_report(const struct save *save, struct lifecycle *life, enum exit_code end_code);

#endif
