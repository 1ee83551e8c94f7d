/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_DIVERGENCE_H
#define COORDINATOR_TRAIN_DIVERGENCE_H

/*
 * Notices when the rounds of `auto` have damaged a run.  Pure arithmetic on the logged losses.
 *
 * DESIGN: such a run starts again from its initial weights, with synchronous steps.  A later
 * snapshot would save time, but nothing shows that it is sound: after an explosion the loss falls
 * again, while the units that it has killed stay dead.  From the start, the run ends with exactly
 * the weights of one node, and any further error is one that a single node has too.
 */

#include <cluster/proto/strategy.h>
#include <cluster/schedule/schedule.h>

enum { DIVERGENCE_CAUSE_MAX = 128 };

/* How the `rewound` event of such a run ends.  `resume` looks for this in events.log. */
#define DIVERGENCE_MARKER " rounds=off"

/* The loss of the model before training.  All zero: unknown. */
struct untrained_loss {
    double mean;
    double largest; /* that one sample is expected to have */
};

enum divergence_stage {
    DIVERGENCE_UNWATCHED, /* a different strategy, or a replay */
    DIVERGENCE_WATCHING,
    DIVERGENCE_FOUND,
    DIVERGENCE_RESET, /* the state is the initial one, but the run directory is not yet */
    DIVERGENCE_RESTARTED
};

struct divergence {
    enum divergence_stage stage;
    struct untrained_loss untrained;
    char cause[DIVERGENCE_CAUSE_MAX]; /* "": none, or an earlier process has logged it */
    uint32_t most_workers;            /* of any step so far */

    uint64_t next_step;
    uint64_t epoch_steps; /* of the current epoch that were taken in rounds */
    double epoch_loss_sum;
    double best_epoch_loss; /* 0: no epoch has consisted of rounds */
};

/* Takes each logged step, also one that is repeated. */
void divergence_on_step(struct divergence *divergence, const struct schedule *schedule,
                        uint64_t step, const struct mode *mode, double loss);

/* A step in this mode was not finite.  Returns whether rounds may have caused that. */
bool divergence_on_fault(struct divergence *divergence, uint64_t step, const struct mode *mode);

/* Whether the run has given up its rounds and their steps. */
bool divergence_bars_rounds(const struct divergence *divergence);

#endif
