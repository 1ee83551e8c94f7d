/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_CPU_H
#define TRAIN_BACKENDS_CPU_H

/* The back end that is always there.  It fails only with NN_ENOMEM, and never declines. */

#include <train/backends/backend.h>
#include <train/leaves.h>

/* The least times that it has needed, for comparison with a device.  0: it is not known yet. */
struct cpu_speed {
    double sample_ns, test_sample_ns;
    double update_ns;
    uint64_t measured_ns; /* in which it has computed those samples */
};

struct cpu_backend {
    struct backend backend;
    struct leaves *leaves;
    struct cpu_speed speed;

    /* The gradient at hand. */
    uint32_t samples;
    uint64_t busy_ns;
};

/* Fails as leaves_open does.  Close it either way. */
int cpu_backend_open(struct cpu_backend *cpu, const struct leaves_config *config,
                     struct nn_error *error);

/* As update_try. */
bool cpu_backend_update(struct cpu_backend *cpu, const struct nn_optim *optim,
                        struct nn_update update);

#endif
