/* SPDX-License-Identifier: MIT */
/* exp(x) / sum exp(x) over all values of a sample. */
#include "activations.h"
#include "softmax_jobs.h"
#include "strip.h"

/* The powers wait in y for their sum.  Each thread reads back only its own. */
KERNEL(softmax_forward, softmax_job, STRIP_THREADS, 4)
{
    const struct strip s = strip_of(job.values, job.columns);
    const float largest = strip_find_largest(shared, memory + job.x, s).value;
    GLOBAL float *y = memory + job.y;
    float powers[STRIP_DEPTH], sum = 0.0f;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(powers, memory + job.x, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (!strip_has(s, first, k))
                continue;
            powers[k] -= largest;
            if (job.has_partial_sums)
                powers[k] = fused_exp(powers[k]);
            else
                approx_exp(&powers[k]);
            y[strip_offset(s, first, k)] = powers[k];
        }
        sum = strip_sum_chunk(shared, s, first, &powers, job.has_partial_sums, sum);
    }
    sum = strip_sum(shared, s, job.has_partial_sums, sum);
    const float inverse = 1.0f / sum;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(powers, y, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (!strip_has(s, first, k))
                continue;
            y[strip_offset(s, first, k)] =
                job.has_partial_sums ? powers[k] * inverse : powers[k] / sum;
        }
    }
}

/* dx = y (dy - sum dy y). */
KERNEL(softmax_backward, softmax_job, STRIP_THREADS, 4)
{
    const struct strip s = strip_of(job.values, job.columns);
    float y[STRIP_DEPTH], dy[STRIP_DEPTH], sum = 0.0f;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(y, memory + job.y, s, first);
        strip_load(dy, memory + job.dy, s, first);
        EACH_INDEX (k, STRIP_DEPTH)
            dy[k] *= y[k];
        sum = strip_sum_chunk(shared, s, first, &dy, false, sum);
    }
    sum = strip_sum(shared, s, false, sum);
    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(y, memory + job.y, s, first);
        strip_load(dy, memory + job.dy, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (strip_has(s, first, k))
                store_gradient(memory, job.dx, strip_offset(s, first, k), y[k] * (dy[k] - sum));
        }
    }
}
