/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_NETWORKS_H
#define TESTS_BACKENDS_NETWORKS_H

/* Well-known networks at the sizes at which they are trained, and some for what random graphs miss.
 */
#include <nn/nn.h>

#include <stdbool.h>

struct network {
    struct nn_model *model; /* the caller frees it */
    uint32_t leaf, batch;
    bool has_tiny_inputs; /* so that many products are subnormal */
};

/* The list repeats after its end. */
struct network network_open(uint64_t idx);

#endif
