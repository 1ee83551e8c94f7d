/* SPDX-License-Identifier: MIT */
/* The clipping and the update, in this order. */
#include "common.h"
#include "update_jobs.h"

#include "../../formulas/clip.h"
#include "../../formulas/update.h"

INLINE GLOBAL struct step_record *record_of(GLOBAL float *memory, const struct update_job job)
{
    return (GLOBAL struct step_record *)(GLOBAL void *)(memory + job.record);
}

INLINE uint32_t stretch_end(GLOBAL const float *memory, const struct update_job job, uint32_t idx)
{
    return bits_of(memory[job.stretches + idx]);
}

/* Bit e is set if parameter first + e exists and is trained. */
INLINE uint32_t trained_mask(GLOBAL const float *memory, const struct update_job job,
                             uint32_t first)
{
    uint32_t low = 0, high = job.stretch_count - 1, mask = 0;

    if (high == 0)
        return (1u << least(job.count - first, 4)) - 1;
    while (low < high) {
        const uint32_t middle = (low + high) / 2;

        if (first < stretch_end(memory, job, middle))
            high = middle;
        else
            low = middle + 1;
    }
    for (uint32_t e = 0; e < 4 && first + e < job.count; e++) {
        low += first + e == stretch_end(memory, job, low);
        mask |= (low % 2 == 0 ? 1u : 0u) << e;
    }
    return mask;
}

/* Adds the sums of the first `threads` threads as a tree.  Every thread gets the result. */
INLINE double add_threads(SHARED float *shared, double sum, uint32_t threads)
{
    SHARED double *sums = (SHARED double *)(SHARED void *)shared;

    BARRIER();
    sums[THREAD] = sum;
    BARRIER();
    for (uint32_t apart = threads / 2; apart > 0; apart /= 2) {
        if (THREAD < apart)
            sums[THREAD] += sums[THREAD + apart];
        BARRIER();
    }
    return sums[0];
}

INLINE GLOBAL double *squares_of(GLOBAL float *memory, const struct update_job job)
{
    return (GLOBAL double *)(GLOBAL void *)(memory + job.squares);
}

/* In the order that is fastest. */
KERNEL(sum_squares, update_job, UPDATE_THREADS, 4)
{
    double sum = 0.0;

    for (uint32_t first = (BLOCK_X * UPDATE_THREADS + THREAD) * 4; first < job.count;
         first += job.square_blocks * UPDATE_FLOATS) {
        float gradient[4];

        load4(gradient, memory + (job.gradient + first));
        const uint32_t trained = trained_mask(memory, job, first);

        EACH_INDEX (e, 4) {
            if ((trained >> e & 1) != 0)
                sum += square_of(gradient[e]);
        }
    }
    sum = add_threads(shared, sum, UPDATE_THREADS);
    if (THREAD == 0)
        squares_of(memory, job)[BLOCK_X] = sum;
}

/* The serial sum of model/optim.h. */
INLINE double serial_squares(GLOBAL const float *memory, SHARED float *shared,
                             const struct update_job job)
{
    double total = 0.0;

    for (uint32_t idx = 0; idx < job.stretch_count; idx += 2) {
        const uint32_t first = idx == 0 ? 0 : stretch_end(memory, job, idx - 1);
        const uint32_t end = THREAD < SERIAL_SUMS ? stretch_end(memory, job, idx) : 0;
        double sum = 0.0;

        for (uint32_t i = first + THREAD; i < end; i += SERIAL_SUMS)
            sum += square_of(memory[job.gradient + i]);
        total += add_threads(shared, sum, SERIAL_SUMS);
    }
    return total;
}

INLINE float scale_for(GLOBAL const struct step_record *record, double squares)
{
    return scale_of_mean(record->samples, shortening(record->clip, record->samples, squares));
}

/* One block.  The fast sum nearly always proves the scale that the serial one would give. */
KERNEL(clip_gradient, update_job, UPDATE_THREADS, 1)
{
    GLOBAL struct step_record *record = record_of(memory, job);
    double squares = 0.0;

    for (uint32_t block = THREAD; block < job.square_blocks; block += UPDATE_THREADS)
        squares += squares_of(memory, job)[block];
    squares = add_threads(shared, squares, UPDATE_THREADS);
    const double error = squares * job.squares_error;

    if (scale_for(record, squares - error) != scale_for(record, squares + error))
        squares = serial_squares(memory, shared, job);
    if (THREAD == 0)
        record->trained.scale = scale_for(record, squares);
}

KERNEL(update_weights, update_job, UPDATE_THREADS, 4)
{
    const uint32_t first = (BLOCK_X * UPDATE_THREADS + THREAD) * 4;
    float weights[4], gradient[4], state[2][4] = {{0.0f}};
    bool has_failed = false;

    if (first >= job.count)
        return;
    load4(weights, memory + (job.weights + first));
    load4(gradient, memory + (job.gradient + first));
    if (step_has_first(job.kind))
        load4(state[0], memory + (job.first + first));
    if (step_has_second(job.kind))
        load4(state[1], memory + (job.second + first));
    const struct step usual = record_of(memory, job)->trained;
    const struct step moving = record_of(memory, job)->moving;
    const uint32_t trained = trained_mask(memory, job, first);

    EACH_INDEX (e, 4) {
        struct parameter p = {weights[e], state[0][e], state[1][e]};

        if ((trained >> e & 1) != 0)
            p = update_parameter(job.kind, &usual, p, gradient[e]);
        else
            p = update_parameter(STEP_SGD, &moving, p, gradient[e]);
        weights[e] = p.weight;
        state[0][e] = p.first;
        state[1][e] = p.second;
        has_failed |= first + e < job.count && !is_finite(p.weight);
    }
    store4(memory + (job.weights + first), weights);
    if (step_has_first(job.kind))
        store4(memory + (job.first + first), state[0]);
    if (step_has_second(job.kind))
        store4(memory + (job.second + first), state[1]);
    if (has_failed)
        memory[job.failed] = 1.0f;
}
