/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_WEIGHTS_HASH_H
#define NN_SRC_GPU_WEIGHTS_HASH_H

/* nn_hash64 of weights that stay on the device; see kernels/hash_jobs.h. */
#include "kernels/hash_jobs.h"
#include "recorder.h"

struct hash_constants weights_hash_constants(void);

/* Of the steps of one graph. */
struct weights_hash {
    struct region weights, constants;
    struct region sums;    /* weights_hash_floats for each step */
    struct region results; /* a struct hash_result for each step */
    uint32_t steps;
};

uint64_t weights_hash_floats(uint64_t parameters);

/* Call the first after each step's update, and the second after the last. */
void weights_hash_record_step(struct recorder *recorder, const struct weights_hash *hash,
                              uint32_t step);
void weights_hash_record_end(struct recorder *recorder, const struct weights_hash *hash);

uint64_t weights_hash_finish(const struct hash_constants *constants,
                             const struct hash_result *result, size_t parameters);

#endif
