/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_NETWORKS_H
#define TESTS_BACKENDS_NETWORKS_H

/* Well-known networks, at the sizes at which they are trained. */
#include <nn/nn.h>

struct network {
    struct nn_model *model; /* the caller frees it */
    uint32_t leaf, batch;
};

/* The list repeats after its end. */
struct network network_open(uint64_t idx);

#endif
