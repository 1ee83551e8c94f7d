/* SPDX-License-Identifier: MIT */
/* Activations, sums and copies of whole tensors, and the layer that normalizes by constants. */
#include "activations.h"
#include "elements_jobs.h"

KERNEL(activate_values, activate_job, ELEMENT_THREADS, 6)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    float x[4], other[4];

    if (idx >= job.quads)
        return;
    load4(x, memory + (job.x + at));
    if (job.other != 0) {
        load4(other, memory + (job.other + at));
        EACH_INDEX (i, 4)
            x[i] += other[i];
    }
    activate4(job.activation, x);
    store4(memory + (job.y + at), x);
}

KERNEL(hand_on, hand_on_job, ELEMENT_THREADS, 6)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    float dy[4];

    if (idx >= job.quads)
        return;
    load4(dy, memory + (job.dy + at));
    if (job.first.at != 0)
        store_gradient4(memory, job.first, at, dy);
    if (job.second.at != 0)
        store_gradient4(memory, job.second, at, dy);
}

KERNEL(curved_forward, curved_job, ELEMENT_THREADS, 6)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    float x[4];

    if (idx >= job.quads)
        return;
    load4(x, memory + (job.x + at));
    EACH_INDEX (i, 4) {
        if (!job.is_fast)
            gated(&x[i], job.is_gelu);
        else if (job.is_gelu)
            fast_gelu(&x[i], 0.0f);
        else
            fast_silu(&x[i], 0.0f);
    }
    store4(memory + (job.y + at), x);
}

KERNEL(curved_backward, curved_job, ELEMENT_THREADS, 6)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    float x[4], dy[4];

    if (idx >= job.quads)
        return;
    load4(x, memory + (job.x + at));
    load4(dy, memory + (job.dy + at));
    EACH_INDEX (i, 4)
        gated_slope(&dy[i], &x[i], job.is_gelu);
    store_gradient4(memory, job.dx, at, dy);
}

KERNEL(normalize_values, normalize_job, ELEMENT_THREADS, 6)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, at = 4 * idx;
    const uint32_t channel = quotient(idx, job.channel_quads);
    float x[4];

    if (idx >= job.quads)
        return;
    load4(x, memory + (job.x + at));
    /* A variable index would move the job to local memory. */
    EACH_INDEX (c, NORMALIZE_CHANNELS) {
        EACH_INDEX (i, 4)
            x[i] = c == channel ? (x[i] - job.mean[c]) * job.scale[c] + 0.0f : x[i];
    }
    store_gradient4(memory, job.to, at, x);
}
