/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_EXECUTOR_H
#define NN_SRC_GPU_EXECUTOR_H

/*
 * A model on a device.  It has one allocation there: the resident regions, the memory of the
 * program that is running, streamed samples, and the samples that stay.
 */
#include "kernels/hash_jobs.h"
#include "nn/internal/order.h"
#include "program.h"
#include "rows.h"

/* The host fills one slot while the device works on the other.  Each has the mark of its number. */
enum { SLOTS = 2, CACHED_PROGRAMS = 24 };

/* Pinned memory for one run of a program. */
struct slot {
    struct host_memory memory;
    float *frame, *outputs;
    struct staged_rows rows;
};

struct cached_program {
    struct program_shape shape;
    struct frame frame;
    struct device_graph *graph; /* NULL: the entry is free */
    uint64_t used;              /* when it last was */
};

struct nn_executor {
    struct nn_device *device;
    struct nn_executor_config config;
    struct resident resident;
    uint32_t steps_max;   /* of a program; a power of two */
    uint32_t forward_max; /* samples of a program outside training; likewise */

    struct device_memory *memory;
    struct region streamed;
    struct row_store train, test;
    struct order order; /* of the training samples */
    struct slot slots[SLOTS];
    struct hash_constants hash_constants;

    struct cached_program programs[CACHED_PROGRAMS];
    uint64_t uses;

    int status; /* of the first failure, after which every call fails */
    struct nn_error error;
};

/* Makes a failure final, with the device's message unless it has one.  Returns the status. */
int executor_check(struct nn_executor *executor, int err);

/* Of a sample of this dataset, which may be NULL. */
uint32_t executor_targets(const struct nn_dataset *data);

/* It stays valid until CACHED_PROGRAMS - 1 others have been used.  NULL: see executor->status. */
const struct cached_program *executor_program(struct nn_executor *executor,
                                              const struct program_shape *shape);

/* These add a copy between a region and pinned floats to the queue. */
int executor_upload(struct nn_executor *executor, struct region to, float *from);
int executor_download(struct nn_executor *executor, float *to, struct region from);

/* A slot is free again once its mark has been waited for. */
int executor_mark(struct nn_executor *executor, size_t slot);
int executor_wait(struct nn_executor *executor, size_t slot);

/* Between a region and any memory.  They use the slots, and wait. */
int executor_store(struct nn_executor *executor, struct region to, const void *from);
int executor_fetch(struct nn_executor *executor, float *to, struct region from);

#endif
