/* SPDX-License-Identifier: MIT */
/* A batch norm with its running statistics: outside training, or frozen. */
#include "batch_norm_values.h"

/* A thread has one channel.  This is not left to the kernels below, since doubles are slow on most
 * cards. */
KERNEL(running_statistics, batch_norm_job, ELEMENT_THREADS, 4)
{
    const uint32_t channel = BLOCK_X * ELEMENT_THREADS + THREAD;
    const place mean = job.tensors + running_mean_at(job, channel);
    float statistics[NORM_STATISTICS];

    if (channel >= job.channels)
        return;
    find_statistics(statistics, memory, job, channel, memory[mean], memory[mean + job.channels]);
    store4(memory + (job.statistics + channel * NORM_STATISTICS), statistics);
}

KERNEL(running_norm_forward, batch_norm_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    const uint32_t channel = quotient(idx, job.channel_quads);
    float statistics[NORM_STATISTICS], x[4], other[4] = {0};

    if (channel >= job.channels)
        return;
    load4(statistics, memory + (job.statistics + channel * NORM_STATISTICS));
    load4(x, memory + (job.x + at));
    if (job.other != 0)
        load4(other, memory + (job.other + at));
    store_normalized(memory, job, at, x, other, statistics);
}

/* The statistics do not depend on the leaf, so the norm only scales dy. */
KERNEL(running_norm_backward, batch_norm_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    const uint32_t channel = quotient(idx, job.channel_quads);
    float statistics[NORM_STATISTICS], x[4] = {0}, dy[4];

    if (channel >= job.channels)
        return;
    load4(statistics, memory + (job.statistics + channel * NORM_STATISTICS));
    load4(dy, memory + (job.dy + at));
    if (job.before_add.kind != ACTIVATION_NONE)
        load4(x, memory + (job.x + at));
    if (job.d_other.at != 0)
        store_gradient4(memory, job.d_other, at, dy);
    if (job.dx.at == 0)
        return;
    undo_before_add(dy, x, statistics, job.before_add);
    EACH_INDEX (i, 4)
        dy[i] = dy[i] * statistics[NORM_SCALE] + 0.0f;
    store_gradient4(memory, job.dx, at, dy);
}
