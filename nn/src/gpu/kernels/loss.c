/* SPDX-License-Identifier: MIT */
/* Each sample's loss, and its gradient by the outputs.  Sums go class after class, in double. */
#include "activations.h"
#include "loss_jobs.h"
#include "strip.h"

#include "../../formulas/loss_terms.h"

/* A column between the leaves gets label 0. */
INLINE uint32_t label_of(GLOBAL const float *memory, struct loss_job job, struct strip s)
{
    GLOBAL const uint32_t *labels = (GLOBAL const void *)(memory + job.labels);

    return job.labels != 0 && s.exists && is_sample(job.columns, s.column) ? labels[s.column] : 0;
}

INLINE void store_score(GLOBAL float *memory, struct loss_job job, struct strip s, double loss,
                        bool is_correct)
{
    GLOBAL struct loss_score *scores = (GLOBAL void *)(memory + job.scores);

    scores[s.column].loss = loss;
    scores[s.column].is_correct = is_correct;
    scores[s.column].unused = 0;
}

/* ---------- cross-entropy ---------- */

enum { ENTROPY_POWERS, ENTROPY_MATCHES, ENTROPY_WEIGHTS };

/* The smoothed targets of a chunk, each times its class's weight. */
INLINE void smooth_targets(float targets[STRIP_DEPTH], GLOBAL const float *memory,
                           struct loss_job job, struct strip s, uint32_t first, uint32_t label)
{
    strip_load_rows(targets, memory, job.class_weights, s, first, 1.0f);
    EACH_INDEX (k, STRIP_DEPTH)
        targets[k] *= job.rest * (strip_row(s, first, k) == label ? 1.0f : 0.0f) + job.spread;
}

INLINE double add_widened(double total, SHARED const float *terms, uint32_t count)
{
    STRIP_ADD(total, double, terms, count, STRIP_WIDTH);
    return total;
}

/* Part i returns sum i: that of the powers, of target times output, or of the targets. */
INLINE double entropy_sums(GLOBAL const float *memory, SHARED float *shared, struct loss_job job,
                           struct strip s, uint32_t label, float largest)
{
    double total = 0.0;

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        float terms[ENTROPY_PLANES][STRIP_DEPTH];
        float *powers = terms[ENTROPY_POWERS], *targets = terms[ENTROPY_WEIGHTS];

        strip_load(powers, memory + job.outputs, s, first);
        smooth_targets(targets, memory, job, s, first, label);
        EACH_INDEX (k, STRIP_DEPTH) {
            powers[k] -= largest;
            terms[ENTROPY_MATCHES][k] = targets[k] * powers[k];
            if (strip_has(s, first, k))
                approx_exp(&powers[k]);
        }
        strip_publish(shared, terms, ENTROPY_PLANES);
        if (s.part < ENTROPY_PLANES)
            total = add_widened(total, strip_terms(shared, s.part), strip_chunk_rows(s, first));
    }
    return total;
}

/* delta = power scale - target */
INLINE void store_entropy_delta(GLOBAL float *memory, struct loss_job job, struct strip s,
                                uint32_t label, float largest, float scale)
{
    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        float z[STRIP_DEPTH], targets[STRIP_DEPTH];

        strip_load(z, memory + job.outputs, s, first);
        smooth_targets(targets, memory, job, s, first, label);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (!strip_has(s, first, k))
                continue;
            z[k] -= largest;
            approx_exp(&z[k]);
            store_gradient(memory, job.delta, strip_offset(s, first, k), z[k] * scale - targets[k]);
        }
    }
}

/* (sum t) log sum exp(z) - sum t z with the largest taken out, so that nothing overflows. */
KERNEL(cross_entropy, loss_job, STRIP_THREADS, 3)
{
    const struct strip s = strip_of(job.classes, job.columns.count);
    const uint32_t label = label_of(memory, job, s);
    const struct strip_largest largest = strip_find_largest(shared, memory + job.outputs, s);
    const double total = entropy_sums(memory, shared, job, s, label, largest.value);
    /* The second array for gathering is free again. */
    SHARED double *all_sums = (SHARED void *)(shared + STRIP_GATHER_FLOATS);
    SHARED double *sums = all_sums + THREAD % STRIP_WIDTH * ENTROPY_PLANES;
    float scale = 0.0f;

    if (s.part < ENTROPY_PLANES)
        sums[s.part] = total;
    BARRIER();
    /* Without class weights, their sum would only have the rounding of the smoothed targets. */
    const double weight = job.class_weights == 0 ? 1.0 : sums[ENTROPY_WEIGHTS];

    if (s.part == 0)
        scale = (float)(weight / sums[ENTROPY_POWERS]);
    scale = strip_gather(shared, s, scale)[0];
    /* The last part has the fewest classes, and so has time for the logarithm. */
    if (s.exists && s.part == STRIP_PARTS - 1) {
        store_score(memory, job, s,
                    weight * logarithm(sums[ENTROPY_POWERS]) - sums[ENTROPY_MATCHES],
                    largest.row == label);
    }
    if (job.delta.at != 0)
        store_entropy_delta(memory, job, s, label, largest.value, scale);
}

/* ---------- means over the outputs ---------- */

INLINE struct loss_term loss_term_of(struct loss_job job, float z, float target)
{
    if (job.kind == LOSS_MSE)
        return squared_term((double)z, (double)target);
    if (job.kind == LOSS_HUBER)
        return huber_term((double)z, (double)target, job.value);
    float small = z < 0.0f ? z : -z;

    approx_exp(&small);
    return binary_term((double)z, (double)target, (double)small);
}

/* With targets, the classes are no and yes. */
INLINE double sample_weight(GLOBAL const float *memory, struct loss_job job, struct strip s,
                            uint32_t label)
{
    if (job.class_weights == 0 || !s.exists)
        return 1.0;
    if (job.targets != 0)
        label = memory[job.targets + s.column] > 0.5f;
    return (double)memory[job.class_weights + label];
}

/* Stores the slopes of a chunk, and puts its terms into (STRIP_CHUNK, STRIP_WIDTH).  Returns
 * whether one of its outputs, a sigmoid to be, is on the other side of a half than its target. */
INLINE bool mean_loss_chunk(GLOBAL float *memory, SHARED double *terms, struct loss_job job,
                            struct strip s, uint32_t first, double share)
{
    const uint32_t label = label_of(memory, job, s);
    bool is_wrong = false;

    ROLLED
    for (uint32_t k = 0; k < STRIP_DEPTH && strip_has(s, first, k); k++) {
        const uint32_t at = strip_offset(s, first, k);
        const float z = memory[job.outputs + at];
        const float one_hot = strip_row(s, first, k) == label ? 1.0f : 0.0f;
        const float target = job.targets != 0 ? memory[job.targets + at] : one_hot;
        const struct loss_term term = loss_term_of(job, z, target);

        terms[k * STRIP_THREADS + THREAD] = term.loss;
        is_wrong |= (z > 0.0f) != (target > 0.5f);
        if (job.delta.at != 0)
            store_gradient(memory, job.delta, at, (float)(term.slope * share));
    }
    return is_wrong;
}

KERNEL(mean_loss, loss_job, STRIP_THREADS, 3)
{
    const struct strip s = strip_of(job.classes, job.columns.count);
    const uint32_t label = label_of(memory, job, s);
    const double share = sample_weight(memory, job, s, label) / (double)job.classes;
    SHARED double *terms = (SHARED void *)(shared + STRIP_PLANES_AT);
    bool is_correct = job.kind == LOSS_BCE, is_wrong = false;
    double sum = 0.0;

    if (job.targets == 0)
        is_correct = strip_find_largest(shared, memory + job.outputs, s).row == label;
    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        is_wrong |= mean_loss_chunk(memory, terms, job, s, first, share);
        BARRIER();
        if (strip_leads(s))
            STRIP_ADD(sum, double, terms + THREAD, strip_chunk_rows(s, first), STRIP_WIDTH);
        BARRIER();
    }
    SHARED const float *wrong_parts = strip_gather(shared, s, is_wrong ? 1.0f : 0.0f);

    if (!strip_leads(s))
        return;
    for (uint32_t part = 0; job.targets != 0 && part < STRIP_PARTS; part++)
        is_correct &= wrong_parts[part] == 0.0f;
    store_score(memory, job, s, sum * share, is_correct);
}
