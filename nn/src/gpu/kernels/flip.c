/* SPDX-License-Identifier: MIT */
#include "common.h"
#include "conv_jobs.h"

KERNEL(flip_weights, flip_job, CONV_THREADS, 4)
{
    const uint32_t i = BLOCK_X * CONV_THREADS + THREAD;
    const uint32_t channel = quotient(i, job.line), term = i - channel * job.line.by;

    if (i >= job.count || term >= job.terms)
        return;
    const uint32_t upper = quotient(term, job.taps_across), y = quotient(upper, job.units);
    const uint32_t x = term - upper * job.taps_across.by, group = quotient(channel, job.channels);
    const uint32_t unit = group * job.units.by + upper - y * job.units.by;
    const uint32_t pair = unit * job.channels.by + channel - group * job.channels.by;
    const uint32_t row = pair * job.taps[0] + job.last_tap[0] - y * job.stride[0];

    memory[job.to + i] = memory[job.from + row * job.taps[1] + job.last_tap[1] - x * job.stride[1]];
}
