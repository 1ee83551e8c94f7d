/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_RECORDER_H
#define NN_SRC_GPU_RECORDER_H

/*
 * Collects the launches of a graph, and finds which must wait for which.
 *
 * DESIGN: a job gets its places from recorder_reads and recorder_writes, which note them for the
 * next launch.  A launch then waits for the earlier ones that wrote what it touches, or read what
 * it writes, and for no other.  Gradients of weights therefore run beside the rest of the backward
 * pass, and scratch memory can be used again, without any op knowing of it.
 */
#include "drivers/driver.h"
#include "kernels/jobs.h"

/* Floats of the device's memory.  One with a count of 0 stands for "none", and has place 0. */
struct region {
    uint64_t at, count;
};

static inline struct region region_part(struct region whole, uint64_t first, uint64_t count)
{
    return (struct region){whole.at + first, count};
}

/* The region that begins at *end, which moves on to the next multiple of 64 floats behind it. */
struct region region_take(uint64_t *end, uint64_t count);

struct grid {
    uint64_t blocks[3]; /* 0 counts as 1 */
    uint32_t threads;
    uint32_t shared_floats;
};

struct recorder;

/* Its regions begin at `first`, which is not 0.  NULL: there is no memory. */
struct recorder *recorder_new(uint64_t first, const struct nn_device *device);
void recorder_free(struct recorder *recorder);

/* It is borrowed, for the choice of tiles.  No result may depend on it. */
const struct nn_device *recorder_device(const struct recorder *recorder);

/* Memory of its own, aligned to 64 floats.  All of it is taken before the first scratch. */
struct region recorder_take(struct recorder *recorder, uint64_t count);

/* Memory that is valid until the next recorder_end_scratch. */
struct region recorder_scratch(struct recorder *recorder, uint64_t count);
void recorder_end_scratch(struct recorder *recorder);

/* Writing includes reading. */
place recorder_reads(struct recorder *recorder, struct region region);
place recorder_writes(struct recorder *recorder, struct region region);

void recorder_launch(struct recorder *recorder, const char *kernel, struct grid grid,
                     const void *job, size_t job_len);

struct recording {
    const struct launch *launches; /* borrowed from the recorder */
    uint32_t count;
    uint64_t end; /* of all its regions */
};

/* NN_ENOMEM, also if a place or a grid is out of range, which a smaller pass may cure. */
int recorder_finish(struct recorder *recorder, struct recording *out);

struct divisor divisor_of(uint64_t by);

#endif
