/* SPDX-License-Identifier: MIT */
/* The norm over all values of a sample. */
#include "activations.h"
#include "layer_norm_jobs.h"
#include "strip.h"

#include "../../formulas/deviation.h"

INLINE float layer_mean(SHARED float *shared, GLOBAL const float *x, struct strip s, bool in_lanes)
{
    float terms[STRIP_DEPTH], sum = 0.0f;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(terms, x, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (!in_lanes && strip_has(s, first, k))
                terms[k] /= (float)s.rows;
        }
        sum = strip_sum_chunk(shared, s, first, &terms, in_lanes, sum);
    }
    sum = strip_sum(shared, s, in_lanes, sum);
    return in_lanes ? sum / (float)s.rows : sum;
}

INLINE float layer_inverse(SHARED float *shared, GLOBAL const float *x, struct strip s,
                           bool in_lanes, float mean)
{
    float terms[STRIP_DEPTH], sum = 0.0f, inverse = 0.0f;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        strip_load(terms, x, s, first);
        EACH_INDEX (k, STRIP_DEPTH)
            terms[k] = (terms[k] - mean) * (terms[k] - mean);
        sum = strip_sum_chunk(shared, s, first, &terms, in_lanes, sum);
    }
    sum = strip_sum(shared, s, in_lanes, sum);
    if (s.part == 0) /* doubles are slow on most cards */
        inverse = inverse_deviation((double)sum / (double)s.rows);
    return strip_gather(shared, s, inverse)[0];
}

KERNEL(layer_norm_forward, layer_norm_job, STRIP_THREADS, 4)
{
    const struct strip s = strip_of(job.values, job.columns.count);
    const float mean = layer_mean(shared, memory + job.x, s, job.has_partial_sums);
    const float inverse = layer_inverse(shared, memory + job.x, s, job.has_partial_sums, mean);

    if (job.kept != 0 && strip_leads(s)) {
        memory[job.kept + s.column] = mean;
        memory[job.kept + s.stride + s.column] = inverse;
    }
    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        float x[STRIP_DEPTH], weight[STRIP_DEPTH], bias[STRIP_DEPTH];

        strip_load(x, memory + job.x, s, first);
        strip_load_rows(weight, memory, job.weight, s, first, 0.0f);
        strip_load_rows(bias, memory, job.bias, s, first, 0.0f);
        EACH_INDEX (k, STRIP_DEPTH) {
            const float y = (x[k] - mean) * inverse * weight[k] + bias[k];

            if (strip_has(s, first, k))
                memory[job.y + strip_offset(s, first, k)] = activate(job.activation, y);
        }
    }
}

/* The normalized values of a chunk, and g = dy weight. */
INLINE void load_layer_slopes(float normal[STRIP_DEPTH], float g[STRIP_DEPTH],
                              GLOBAL const float *memory, struct layer_norm_job job, struct strip s,
                              uint32_t first)
{
    const float mean = s.exists ? memory[job.kept + s.column] : 0.0f;
    const float inverse = s.exists ? memory[job.kept + s.stride + s.column] : 0.0f;
    float weight[STRIP_DEPTH];

    strip_load(normal, memory + job.x, s, first);
    strip_load(g, memory + job.dy, s, first);
    strip_load_rows(weight, memory, job.weight, s, first, 0.0f);
    EACH_INDEX (k, STRIP_DEPTH) {
        normal[k] = (normal[k] - mean) * inverse;
        g[k] *= weight[k];
    }
}

/* dx = (g - mean g - normal mean (g normal)) / deviation. */
KERNEL(layer_norm_backward, layer_norm_job, STRIP_THREADS, 4)
{
    const struct strip s = strip_of(job.values, job.columns.count);
    const float inverse = s.exists ? memory[job.kept + s.stride + s.column] : 0.0f;
    float normal[STRIP_DEPTH], g[STRIP_DEPTH], total = 0.0f;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        float terms[2][STRIP_DEPTH];

        load_layer_slopes(normal, g, memory, job, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            terms[0][k] = strip_has(s, first, k) ? g[k] / (float)s.rows : 0.0f;
            terms[1][k] = terms[0][k] * normal[k];
        }
        strip_publish(shared, terms, 2);
        total = strip_add(shared, s, first, 2, total);
    }
    SHARED const float *totals = strip_gather(shared, s, total);
    const float sum = totals[0], moment = totals[1];

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        load_layer_slopes(normal, g, memory, job, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            const float dx = inverse * (g[k] - sum - normal[k] * moment);

            if (strip_has(s, first, k))
                store_gradient(memory, job.dx, strip_offset(s, first, k), dx);
        }
    }
}

/* The sums of dy normal and of dy, in lanes over the samples of a leaf.  A lane without a sample in
 * the last round adds 0, as on a CPU. */
KERNEL(layer_norm_sums, layer_norm_job, LAYER_SUMS_THREADS, 4)
{
    const uint32_t team = THREAD / LAYER_SUMS_TEAM, lane = THREAD % LAYER_SUMS_TEAM * 4;
    const uint32_t idx = BLOCK_X * LAYER_SUMS_TEAMS + team;
    const uint32_t value = quotient(idx, job.leaves), leaf = idx - value * job.leaves.by;
    const uint32_t samples = value < job.values ? samples_of_leaf(job.columns, leaf) : 0;
    SHARED float *weight_lanes = shared + team * SUM_LANES;
    SHARED float *bias_lanes = weight_lanes + LAYER_SUMS_TEAMS * SUM_LANES;
    float weight[4] = {0}, bias[4] = {0};

    for (uint32_t sample = lane; sample - lane < samples; sample += SUM_LANES) {
        const uint32_t column = leaf * job.columns.pitch.by + sample;
        const uint32_t at = value * job.columns.count + column;
        float x[4] = {0}, dy[4] = {0}, mean[4] = {0}, inverse[4] = {0};

        if (sample < samples) {
            load4(x, memory + (job.x + at));
            load4(dy, memory + (job.dy + at));
            load4(mean, memory + (job.kept + column));
            load4(inverse, memory + (job.kept + job.columns.count + column));
        }
        EACH_INDEX (i, 4) {
            const bool exists = sample + i < samples;
            const float term = exists ? dy[i] : 0.0f;

            weight[i] = FMA(term, exists ? (x[i] - mean[i]) * inverse[i] : 0.0f, weight[i]);
            bias[i] += term;
        }
    }
    store4_shared(weight_lanes + lane, weight);
    store4_shared(bias_lanes + lane, bias);
    BARRIER();
    const uint32_t parameter = lane == 0 ? value : job.values + value;

    if (value < job.values && lane <= 4 && parameter < job.parameters) {
        memory[job.parts + leaf * job.parameters + parameter] =
            sum_of_lanes(lane == 0 ? weight_lanes : bias_lanes);
    }
}
