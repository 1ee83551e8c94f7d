/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_SHARED_GATHER_H
#define NN_INTERNAL_SHARED_GATHER_H

/* For threads that share the gathering of one batch.  This header is not installed. */
#include "../nn.h"

enum { NN_GATHER_GROUP = 8 }; /* samples are gathered fastest in multiples of this */

struct nn_gather {
    const uint64_t *ids; /* (count) */
    size_t count;
    float *x;          /* (inputs, count) */
    uint32_t *labels;  /* (count), or NULL */
    size_t first, end; /* the samples that this call gathers */
};

/* nn_dataset_gather for some samples of a batch.  It touches nothing of the others. */
int nn_dataset_gather_part(const struct nn_dataset *data, const struct nn_normalize *normalize,
                           const struct nn_gather *part);

#endif
