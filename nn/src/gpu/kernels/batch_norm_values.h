/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_BATCH_NORM_VALUES_H
#define NN_SRC_GPU_BATCH_NORM_VALUES_H

/* What a batch norm does to each value, once its statistics are known. */
#include "activations.h"
#include "batch_norm_jobs.h"

#include "../../formulas/deviation.h"

/* Where a channel's running mean lies among the tensors.  Its variance is `channels` further. */
INLINE uint32_t running_mean_at(struct batch_norm_job job, uint32_t channel)
{
    return (job.has_bias ? 2u : 1u) * job.channels + channel;
}

INLINE void find_statistics(float statistics[NORM_STATISTICS], GLOBAL const float *memory,
                            struct batch_norm_job job, uint32_t channel, float mean, float variance)
{
    const float weight = memory[job.tensors + channel];

    statistics[NORM_MEAN] = mean;
    statistics[NORM_SHIFT] = job.has_bias ? memory[job.tensors + job.channels + channel] : 0.0f;
    statistics[NORM_SCALE] = inverse_deviation((double)variance) * weight;
    statistics[NORM_VARIANCE] = variance;
}

/* The output as far as the add. */
INLINE void normalize4(float y[4], const float x[4], const float statistics[NORM_STATISTICS],
                       struct activation before_add)
{
    EACH_INDEX (i, 4)
        y[i] = (x[i] - statistics[NORM_MEAN]) * statistics[NORM_SCALE] + statistics[NORM_SHIFT];
    activate4(before_add, y);
}

INLINE void store_normalized(GLOBAL float *memory, struct batch_norm_job job, uint32_t at,
                             const float x[4], const float other[4],
                             const float statistics[NORM_STATISTICS])
{
    float y[4];

    normalize4(y, x, statistics, job.before_add);
    EACH_INDEX (i, 4)
        y[i] = job.other != 0 ? y[i] + other[i] : y[i];
    activate4(job.activation, y);
    store4(memory + (job.y + at), y);
}

/* Takes dy back through the activation before the add, whose output is computed again. */
INLINE void undo_before_add(float dy[4], const float x[4], const float statistics[NORM_STATISTICS],
                            struct activation before_add)
{
    float y[4];

    if (before_add.kind == ACTIVATION_NONE)
        return;
    normalize4(y, x, statistics, before_add);
    slope4(before_add, dy, y);
}

#endif
