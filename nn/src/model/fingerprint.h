/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FINGERPRINT_H
#define NN_SRC_FINGERPRINT_H

/*
 * A probe is a small model, as JSON, that exercises one layer kind or loss that the fixed
 * self-test lacks.  It enters the fingerprint of only those models that use its kind.
 */
#include "nn/nn.h"

struct probes {
    const char *layers[NN_KINDS]; /* NULL: the kind has none */
    const char *losses[NN_LOSSES];
};

/* The probes of nn_fingerprint. */
extern const struct probes fingerprint_probes;

/* The synthetic leaf of a model: x (inputs, count) and labels (count). */
void fingerprint_samples(const struct nn_model *model, size_t count, float *x, uint32_t *labels);

int fingerprint_compute(const struct probes *probes, const struct nn_model *model, uint64_t seed,
                        size_t leaf, uint64_t *out);

#endif
