/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_BACKEND_H
#define TRAIN_BACKENDS_BACKEND_H

/*
 * What the CPU and a device both do, with the same bits.  All vectors belong to the caller, and are
 * in the host's memory.  One caller at a time.
 */

#include <train/work.h>

/* The gradient of a whole batch, and a step of an optimizer with it. */
struct series_step {
    uint64_t step; /* this and the next two as in struct leaves_work */
    uint32_t epoch;
    struct slice batch;
    struct nn_optim optim;
    uint64_t number; /* the `step` of nn_optim_apply */

    /* Results. */
    struct leaves_sum sum;
    uint64_t hash; /* of the new weights, if the series wants it */
};

/* Consecutive steps on the same weights. */
struct series {
    float *weights;
    float *state;         /* (optimizer vectors, parameters) */
    struct copy_tag *tag; /* of those two */
    float *gradient;      /* (parameters), for the back end's own use */
    struct series_step *steps;
    uint32_t count;
    bool wants_hashes;
};

/* A device's answer to work that only the CPU can finish, such as explaining a result that is not
 * finite.  The device remains usable. */
enum { BACKEND_DECLINED = 1 };

/* A back end's own state begins with this. */
struct backend {
    const struct backend_type *type;
};

/* Those with a status return 0, BACKEND_DECLINED or a negative nn_err.  Unless it is 0, the weights
 * and the optimizer's state are unchanged, and the other outputs are undefined. */
struct backend_type {
    /* As leaves_begin and leaves_advance.  Any other call abandons the work. */
    int (*begin)(struct backend *backend, const struct leaves_work *work, float *const *grads);
    void (*advance)(struct backend *backend, size_t first, struct leaves_sum *sums);

    /* Takes the first `*taken` steps, which are at least one.  The CPU also takes a step that is
     * not finite, and a device stops before it. */
    int (*train)(struct backend *backend, const struct series *series, uint32_t *taken);

    int (*evaluate)(struct backend *backend, const struct test_work *work);
    void (*close)(struct backend *backend);
};

#endif
