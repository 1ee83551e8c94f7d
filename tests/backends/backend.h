/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_BACKEND_H
#define TESTS_BACKENDS_BACKEND_H

/*
 * What the comparison asks of a back end.  The calls are those of nn/internal/device.h, with the
 * weights as an argument.  They return false and set runner->error if they fail.
 */
#include "workload.h"

struct backend;
struct host_engine;

/* A back end at work on one workload. */
struct runner {
    const struct backend *backend;
    const struct workload *workload;
    struct nn_device *device; /* or NULL */
    void *context;            /* of the back end */
    struct nn_error error;
};

struct training {
    float *weights, *state; /* are updated */
    const struct nn_step *steps;
    size_t count;
    size_t first_call; /* steps */
    size_t finite;     /* is set as by nn_executor_train */
};

struct backend {
    const char *name;
    const struct host_engine *engine; /* for the functions of host.h; or NULL */

    /* Both may be NULL. */
    bool (*open)(struct runner *runner);
    void (*close)(struct runner *runner);

    /* Of the workload's share, test samples and samples. */
    bool (*gradient)(struct runner *runner, const float *weights, float *grad,
                     struct nn_result *results);
    bool (*evaluate)(struct runner *runner, struct nn_result *results, float *outputs);
    bool (*infer)(struct runner *runner, float *outputs);

    bool (*train)(struct runner *runner, struct training *training);
};

extern const struct backend backend_reference, backend_device;

/* The CPU computes whole gradients on one thread, or packed ones as the nodes do. */
extern const struct backend backend_cpu, backend_cpu_packed;

#endif
