/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_RIG_H
#define TESTS_GPU_RIG_H

/* A device with some memory and a copy of it on the host, for the kernels of test_kernels.c. */
#include "kernels/test_jobs.h"
#include "nn/src/gpu/drivers/driver.h"

enum { RIG_FLOATS = 16384, RIG_INPUT = 64, RIG_MIDDLE = 4096, RIG_OUTPUT = 8192, RIG_BLOCKS = 8 };

struct rig {
    struct nn_device *device;
    const struct driver *driver;
    struct device_memory *memory;
    struct host_memory host;
    float *floats; /* (RIG_FLOATS), in `host`; each begins as its own index */
    struct device_graph *graph;
};

/* After a failure, rig_close is still needed. */
int rig_open(struct rig *rig, enum nn_device_kind kind, uint32_t idx);
void rig_close(struct rig *rig);

/* RIG_BLOCKS blocks, with the shared memory that the kernel needs. */
struct launch rig_launch(const char *kernel, struct test_job job);

/* Copies all floats to the device, or back. */
struct device_copy rig_copy(const struct rig *rig);

/* Uploads the floats, runs the launches, and downloads the floats. */
int rig_run(struct rig *rig, const struct launch *launches, uint32_t count);

/* The number of wrong results from RIG_OUTPUT on, for inputs from RIG_INPUT on. */
uint32_t rig_wrong_sums(const struct rig *rig, uint32_t blocks, float addend);
uint32_t rig_wrong_exchanges(const struct rig *rig);
uint32_t rig_wrong_copies(const struct rig *rig);

#endif
