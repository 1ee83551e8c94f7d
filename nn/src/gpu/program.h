/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_PROGRAM_H
#define NN_SRC_GPU_PROGRAM_H

/*
 * A *program* is the launches for some steps of one size, from gathering the samples to hashing the
 * new weights.  It is recorded once.  All that differs between two runs of it is in its *frame*,
 * whose first half the host uploads before, and whose second half it downloads afterwards.
 */
#include "pass.h"

/* The memory that outlasts a program.  All programs share what lies behind it. */
struct resident {
    struct region vectors[NN_SECOND_STATE + 1];
    struct region gradients; /* the step's, then those of subtrees that wait for their neighbour */
    uint64_t gradient_stride;
    struct region constants, stretches, hash_constants;
    uint64_t end;

    uint32_t pass_leaves;           /* a power of two.  A larger batch takes several passes */
    const struct nn_device *device; /* for the choice of tiles */
};

struct resident resident_of(const struct nn_executor_config *config, uint32_t pass_leaves,
                            const struct nn_device *device);

enum program_kind { PROGRAM_GRADIENT, PROGRAM_TRAIN, PROGRAM_EVALUATE, PROGRAM_INFER };

/* It has no padding, so that memcmp compares it. */
struct program_shape {
    uint32_t kind;
    uint32_t samples, leaf; /* of a step */
    uint32_t steps;
    uint32_t targets; /* of a sample; 0: it has a label */

    /* Of PROGRAM_TRAIN. */
    uint32_t optimizer, clips, hashes;
};

/* Each array has an item for every step, and the regions follow each other. */
struct frame {
    struct columns columns;
    struct region records; /* struct step_record */
    struct region ids;     /* (columns) of uint64_t */
    struct region sources; /* (columns) of struct sample_source */
    struct region failed;  /* a float, which is in both halves and starts as 0 */
    struct region scores;  /* (columns) of struct gpu_score */
    struct region hashes;  /* struct hash_result */
    uint64_t end;

    struct region outputs; /* outside training: (outputs, columns).  It lies elsewhere */
};

/* The launches are valid until the recorder is freed, which the caller does either way.
 * NN_ENOMEM. */
struct program {
    struct recorder *recorder;
    struct recording recording;
    struct frame frame;
};

int program_record(struct program *out, const struct nn_executor_config *config,
                   const struct resident *resident, const struct program_shape *shape);

#endif
