/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_LOCAL_ROUND_H
#define NODE_FEDERATED_LOCAL_ROUND_H

/*
 * The optimizer steps of one site in a round, or in one part of it.
 *
 * DESIGN: On its own samples, a site drifts towards its own optimum, and the average of those is
 * not the optimum of the pooled data.  Each step therefore adds a *correction* to the gradient: the
 * mean gradient of all sites minus the site's own, both from the last round that it took part in
 * (SCAFFOLD: Karimireddy et al., arXiv:1910.06378).
 *
 * The mean gradient is summed beside the change of the weights.  Under SGD, with or without
 * momentum, both are linear in the same gradients.  Their difference would show whatever only one
 * site does, such as reaching a clip.  There the mean gradient is therefore computed from the
 * clipped change and the correction alone, as in the paper's option II.  Under the other optimizers
 * it is measured, because they take steps of full size at a site that has nothing left to learn.
 *
 * All sites take as many steps as the largest, at the same rates, so that they turn a change into a
 * gradient by the same factor.
 *
 * A task may have too few steps for an optimizer to warm up, so its state lasts as long as the
 * correction.  A site's own velocity would look like drift, so each task starts with the velocity
 * that the pooled gradients give.
 */

#include <cluster/proto/federated.h>
#include <train/replica.h>

/* Zeroed, it is closed.  All vectors but the state are (parameters). */
struct local_round {
    struct replica *replica; /* borrowed */
    float *weights, *gradient;
    float *state;         /* (optimizer vectors, parameters) */
    float *mean_gradient; /* of the last round's steps, without their correction */
    float *correction;
    float *velocity;      /* with momentum: of the pooled gradients */
    uint64_t state_steps; /* that `state` has seen */
    bool has_late_state;  /* it was restarted after the first task of the run */
    uint64_t last_steps;  /* of the last round */
    float mean_factor;    /* by which the last round multiplied its mean gradient for the sum */
};

/* NN_ENOMEM.  Close it after a failure too. */
int local_round_open(struct local_round *local, struct replica *replica);
void local_round_close(struct local_round *local);

struct local_round_work {
    const float *weights;
    struct schedule_work pass; /* the batches of one pass over the samples */
    uint32_t passes;           /* whose samples and loss are counted */
    uint64_t steps;            /* at least those of the counted passes; the same at all sites */
    uint64_t round, rounds;    /* these count the parts of rounds */
    uint64_t reshuffles;
    double proximal;
    bool restarts_optimizer; /* in every task, as the releases up to 0.10.0 did */
    struct federated_plan plan;
    const atomic_bool *cancelled; /* once it is set, the remaining steps are skipped */
};

/* Of each value in the second half of an update.  It leaves the sum a margin for rounding. */
double local_round_mean_max(const struct federated_plan *plan);

/* `values` is (2, parameters): the starting minus the final weights, then the mean gradient times
 * mean_factor, both times sum->samples.  The replica's optim.rate_every counts rounds.  NN_ENOMEM.
 */
int local_round_train(struct local_round *local, const struct local_round_work *work, float *values,
                      struct leaves_sum *sum);

/* Takes the second half of the mean update of the round that this site has just trained. */
void local_round_correct(struct local_round *local, const float *pooled);

#endif
