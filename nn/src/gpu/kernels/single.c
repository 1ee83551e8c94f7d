/* SPDX-License-Identifier: MIT */
/* A dense layer's output for a leaf of one sample, which has an order of its own. */
#include "activations.h"
#include "common.h"
#include "product_jobs.h"

KERNEL(dense_single, single_job, SINGLE_THREADS, 4)
{
    const uint32_t unit = (BLOCK_X * SINGLE_THREADS + THREAD) / SUM_LANES;
    const uint32_t lane = THREAD % SUM_LANES, column = job.first_column + BLOCK_Y * job.pitch;
    const place weights = job.weights + least(unit, job.units - 1) * job.inputs;
    float sum = 0.0f;

    for (uint32_t first = 0; first < job.inputs; first += SUM_LANES) {
        const uint32_t input = first + lane;
        const float weight = input < job.inputs ? memory[weights + input] : 0.0f;
        const float x = input < job.inputs ? memory[job.x + input * job.stride + column] : 0.0f;

        sum = FMA(weight, x, sum);
    }
    shared[THREAD] = sum;
    BARRIER();
    if (lane == 0 && unit < job.units) {
        sum = sum_of_lanes(shared + THREAD);
        if (job.bias != 0)
            sum += memory[job.bias + unit];
        memory[job.y + unit * job.stride + column] = activate(job.activation, sum);
    }
}
