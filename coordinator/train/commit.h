/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_COMMIT_H
#define COORDINATOR_COMMIT_H

/*
 * Commits a step: adds the partials in tree order, applies the optimiser once, hashes the new
 * weights.  The same code in process and over nodes.  A job for a compute thread.
 */

#include <cluster/schedule/tree.h>
#include <nn/nn.h>

struct committer; /* gradient, optimiser state, room to add in; opaque */

/* NN_ENOMEM.  The model is borrowed. */
int committer_open(struct committer **out, const struct nn_model *model,
                   const struct nn_optim *optim);
void committer_free(struct committer *committer);

/* The optimiser's: nn_optim_vectors vectors.  A run that goes on writes them before the first
 * commit; nobody else may, and nobody reads them while a commit runs. */
float *committer_state(struct committer *committer);

/* The line that ends a run whose gradient is not finite: what leaves_sum.bad says of a "leaf" or
 * "worker" (piece), and who computed it. */
struct complaint {
    uint64_t step, bad;
    const char *by, *piece;
};

void commit_complain(const struct complaint *complaint, char *out, size_t cap);

enum { COMMIT_HASH_TEXT = 17 };

struct commit {
    /* in */
    uint64_t step;                  /* counts from 0 */
    uint64_t samples;               /* of the step */
    uint32_t leaves;                /* of the step's tree */
    const struct partial *partials; /* sorted, covering the tree */
    size_t partials_count;
    const float *weights;
    float *next; /* the weights after the step; whole only when finite */
    /* out */
    double loss;                   /* mean over the samples */
    const struct partial *culprit; /* not finite: the first partial that was not; NULL: all were */
    char bad[NN_NAME_MAX];         /* likewise: the first tensor of the new weights; "": none is */
    bool finite; /* gradient, loss and the new weights are; else nothing may be kept */
    char hash[COMMIT_HASH_TEXT];
};

/* Optimiser state moves on only when the outcome is finite: the caller ends the run otherwise. */
void commit_run(struct committer *committer, struct commit *commit);

/* Begins the line that ends a run whose commit is not finite. */
void commit_say_not_finite(const struct commit *commit, char *out, size_t cap);

#endif
