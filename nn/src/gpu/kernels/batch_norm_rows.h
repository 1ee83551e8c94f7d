/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_BATCH_NORM_ROWS_H
#define NN_SRC_GPU_BATCH_NORM_ROWS_H

/*
 * A batch norm in training.
 *
 * DESIGN: the sums of a row have only SUM_LANES lanes, and so few threads cannot keep the memory
 * busy.  A row therefore has a *team* of threads.  All of them load a chunk of it and put the terms
 * into shared memory, without the columns between the leaves.  The first SUM_LANES add these while
 * the next chunk is in flight.  All rows have as many chunks, since the teams share their barriers.
 */
#include "batch_norm_values.h"

enum norm_sums { NORM_VALUES, NORM_SQUARES, NORM_GRADIENTS };

/* What one thread sees of its row. */
struct norm_row {
    uint32_t team, member; /* the team's size, and the thread's number in it */
    uint32_t idx, channel, leaf;
    uint32_t samples; /* 0: the last block has no such row */
    uint32_t quads;   /* of a whole leaf's row */
    SHARED float *terms, *lanes, *results;
};

/* Row `k` of this block. */
INLINE struct norm_row norm_row_of(SHARED float *shared, struct batch_norm_job job,
                                   const uint32_t team, uint32_t k)
{
    struct norm_row row = {.team = team, .member = THREAD % team};

    row.idx = BLOCK_X * (NORM_THREADS / team) + k;
    row.channel = quotient(row.idx, job.leaves);
    row.leaf = row.idx - row.channel * job.leaves.by;
    row.samples = row.channel < job.channels ? samples_of_leaf(job.columns, row.leaf) : 0;
    row.quads = job.pixels * job.leaf_quads.by;
    row.terms = shared + k * team * NORM_DEPTH * 4;
    row.lanes = shared + 2 * NORM_CHUNK_FLOATS + k * NORM_TEAM_FLOATS;
    row.results = row.lanes + 2 * SUM_LANES;
    return row;
}

struct norm_quad {
    uint32_t at;      /* in a tensor */
    uint32_t term;    /* how many samples' values come before it in the row */
    uint32_t samples; /* 0 ... 4 */
};

INLINE struct norm_quad norm_quad_at(struct batch_norm_job job, struct norm_row row, uint32_t idx)
{
    const uint32_t pixel = quotient(idx, job.leaf_quads);
    const uint32_t sample = least(4 * (idx - pixel * job.leaf_quads.by), row.samples);
    const uint32_t column = row.leaf * job.columns.pitch.by + sample;

    return (struct norm_quad){(row.channel * job.pixels + pixel) * job.columns.count + column,
                              pixel * row.samples + sample,
                              idx < row.quads ? least(row.samples - sample, 4) : 0};
}

/* A thread's part of a chunk, of x and of a second tensor. */
struct norm_chunk {
    struct norm_quad quads[NORM_DEPTH];
    float x[NORM_DEPTH][4], second[NORM_DEPTH][4];
};

/* The chunk begins at quad `first` of the row.  `second` may be none. */
INLINE struct norm_chunk load_norm_chunk(GLOBAL const float *memory, struct batch_norm_job job,
                                         struct norm_row row, uint32_t first, place second)
{
    struct norm_chunk chunk;

    EACH_INDEX (k, NORM_DEPTH) {
        chunk.quads[k] = norm_quad_at(job, row, first + k * row.team + row.member);
        EACH_INDEX (i, 4)
            chunk.x[k][i] = chunk.second[k][i] = 0.0f;
        if (chunk.quads[k].samples > 0)
            load4(chunk.x[k], memory + (job.x + chunk.quads[k].at));
        if (chunk.quads[k].samples > 0 && second != 0)
            load4(chunk.second[k], memory + (second + chunk.quads[k].at));
    }
    return chunk;
}

INLINE void publish_quad(SHARED float *to, const float terms[4], uint32_t count, bool is_aligned)
{
    if (is_aligned && count == 4) {
        store4_shared(to, terms);
        return;
    }
    EACH_INDEX (i, 4) {
        if (i < count)
            to[i] = terms[i];
    }
}

/* Puts x or its distances from the mean into the first chunk of terms, and dy into the second. */
INLINE void publish_norm_chunk(struct norm_chunk chunk, struct batch_norm_job job,
                               struct norm_row row, uint32_t first_term, const enum norm_sums sums,
                               const float statistics[NORM_STATISTICS])
{
    const bool is_aligned = row.samples % 4 == 0;

    EACH_INDEX (k, NORM_DEPTH) {
        const uint32_t count = chunk.quads[k].samples;
        SHARED float *to = row.terms + (count > 0 ? chunk.quads[k].term - first_term : 0);

        if (sums == NORM_GRADIENTS) {
            undo_before_add(chunk.second[k], chunk.x[k], statistics, job.before_add);
            publish_quad(to + NORM_CHUNK_FLOATS, chunk.second[k], count, is_aligned);
        }
        EACH_INDEX (i, 4)
            chunk.x[k][i] -= sums == NORM_VALUES ? 0.0f : statistics[NORM_MEAN];
        publish_quad(to, chunk.x[k], count, is_aligned);
    }
}

struct norm_lane {
    float sum, moment;
};

INLINE void add_norm_term(struct norm_lane *lane, SHARED const float *term,
                          const enum norm_sums sums)
{
    if (sums == NORM_VALUES) {
        lane->sum += term[0];
    } else if (sums == NORM_SQUARES) {
        lane->sum = FMA(term[0], term[0], lane->sum);
    } else {
        lane->sum += term[NORM_CHUNK_FLOATS];
        lane->moment = FMA(term[NORM_CHUNK_FLOATS], term[0], lane->moment);
    }
}

enum {
    NORM_READS = 16
}; /* from shared memory, in flight while the additions wait for each other */

/* Adds the published terms that belong to this thread's lane.  They are those of the row from
 * `first` up to `end`. */
INLINE void add_norm_terms(struct norm_lane *lane, struct norm_row row, uint32_t first,
                           uint32_t end, const enum norm_sums sums)
{
    const uint32_t count = end - first;
    uint32_t i = (row.member - first) % SUM_LANES;

    ROLLED
    for (; i + (NORM_READS - 1) * SUM_LANES < count; i += NORM_READS * SUM_LANES) {
        EACH_INDEX (k, NORM_READS)
            add_norm_term(lane, row.terms + i + k * SUM_LANES, sums);
    }
    for (; i < count; i += SUM_LANES)
        add_norm_term(lane, row.terms + i, sums);
}

/* Leaves the lanes of the sum in row.lanes, followed by those of the moment.  It has barriers. */
INLINE void sum_norm_row(GLOBAL const float *memory, struct batch_norm_job job, struct norm_row row,
                         const enum norm_sums sums, const float statistics[NORM_STATISTICS])
{
    const uint32_t chunk_quads = row.team * NORM_DEPTH, rest = job.pixels * row.samples % SUM_LANES;
    const place second = sums == NORM_GRADIENTS ? job.dy : 0;
    struct norm_chunk chunk = load_norm_chunk(memory, job, row, 0, second);
    struct norm_lane lane = {0.0f, 0.0f};
    uint32_t first_term = 0;

    ROLLED
    for (uint32_t first = 0; first < row.quads; first += chunk_quads) {
        const uint32_t end_term =
            norm_quad_at(job, row, least(first + chunk_quads, row.quads)).term;

        publish_norm_chunk(chunk, job, row, first_term, sums, statistics);
        chunk = load_norm_chunk(memory, job, row, first + chunk_quads, second);
        BARRIER();
        if (row.member < SUM_LANES)
            add_norm_terms(&lane, row, first_term, end_term, sums);
        first_term = end_term;
        BARRIER();
    }
    if (row.member < SUM_LANES) {
        /* A lane without a term in the last round adds 0, as on a CPU.  That changes a -0. */
        const bool is_padded = rest > 0 && row.member >= rest;

        row.lanes[row.member] = is_padded ? lane.sum + 0.0f : lane.sum;
        row.lanes[SUM_LANES + row.member] = is_padded ? lane.moment + 0.0f : lane.moment;
    }
    BARRIER();
}

/* Doubles are slow on most cards, so the first threads of the block do this for all its rows.  The
 * mean waits in the results. */
INLINE void finish_statistics(GLOBAL float *memory, struct batch_norm_job job, struct norm_row row)
{
    float statistics[NORM_STATISTICS];

    if (row.samples == 0)
        return;
    find_statistics(statistics, memory, job, row.channel, row.results[NORM_MEAN],
                    sum_of_lanes(row.lanes) / (float)(job.pixels * row.samples));
    store4_shared(row.results, statistics);
    store4(memory + (job.statistics + row.idx * NORM_STATISTICS), statistics);
}

INLINE void norm_rows_forward(GLOBAL float *memory, SHARED float *shared, struct batch_norm_job job,
                              const uint32_t team)
{
    const struct norm_row row = norm_row_of(shared, job, team, THREAD / team);
    float statistics[NORM_STATISTICS] = {0};

    sum_norm_row(memory, job, row, NORM_VALUES, statistics);
    statistics[NORM_MEAN] = sum_of_lanes(row.lanes) / (float)(job.pixels * row.samples);
    if (row.member == 0)
        row.results[NORM_MEAN] = statistics[NORM_MEAN];
    sum_norm_row(memory, job, row, NORM_SQUARES, statistics);
    if (THREAD < NORM_THREADS / team)
        finish_statistics(memory, job, norm_row_of(shared, job, team, THREAD));
    BARRIER();
    if (row.samples == 0)
        return;
    load4_shared(statistics, row.results);
    ROLLED
    for (uint32_t first = 0; first < row.quads; first += team * NORM_DEPTH) {
        const struct norm_chunk chunk = load_norm_chunk(memory, job, row, first, job.other);

        EACH_INDEX (k, NORM_DEPTH) {
            if (chunk.quads[k].samples > 0)
                store_normalized(memory, job, chunk.quads[k].at, chunk.x[k], chunk.second[k],
                                 statistics);
        }
    }
}

/* Stores the row's gradients of the tensors, and leaves the scale and the shift of its dx in the
 * results.  The running statistics move by their distance from the leaf's, for each sample. */
INLINE void finish_gradients(GLOBAL float *memory, struct batch_norm_job job, struct norm_row row)
{
    const uint32_t n = job.pixels * row.samples, mean = running_mean_at(job, row.channel);
    const uint32_t variance = mean + job.channels, tensors = job.has_bias ? 4 : 3;
    const place part = job.parts + row.leaf * tensors * job.channels;
    float statistics[NORM_STATISTICS];

    if (row.samples == 0)
        return;
    load4(statistics, memory + (job.statistics + row.idx * NORM_STATISTICS));
    const float running_mean = memory[job.tensors + mean], running = memory[job.tensors + variance];
    const float inverse = inverse_deviation((double)statistics[NORM_VARIANCE]);
    const float sum = sum_of_lanes(row.lanes),
                moment = sum_of_lanes(row.lanes + SUM_LANES) * inverse;
    /* The variance of what the leaf was drawn from; a single value tells nothing of it. */
    const float seen = n == 1 ? running : statistics[NORM_VARIANCE] * ((float)n / (float)(n - 1));

    row.results[NORM_SCALE] = statistics[NORM_SCALE] * inverse * moment / (float)n;
    row.results[NORM_SHIFT] = statistics[NORM_SCALE] * sum / (float)n;
    memory[part + row.channel] = moment;
    if (job.has_bias)
        memory[part + job.channels + row.channel] = sum;
    memory[part + mean] = (float)row.samples * (running_mean - statistics[NORM_MEAN]);
    memory[part + variance] = (float)row.samples * (running - seen);
}

/* dx = dy scale - ((x - mean) scale' + shift'), with the latter two from the results. */
INLINE void store_norm_gradients(GLOBAL float *memory, struct batch_norm_job job,
                                 struct norm_row row, struct norm_chunk chunk,
                                 const float statistics[NORM_STATISTICS])
{
    const float scale = row.results[NORM_SCALE], shift = row.results[NORM_SHIFT];

    EACH_INDEX (k, NORM_DEPTH) {
        float *x = chunk.x[k], *dy = chunk.second[k];

        if (chunk.quads[k].samples > 0 && job.d_other.at != 0)
            store_gradient4(memory, job.d_other, chunk.quads[k].at, dy);
        if (chunk.quads[k].samples == 0 || job.dx.at == 0)
            continue;
        undo_before_add(dy, x, statistics, job.before_add);
        EACH_INDEX (i, 4)
            dy[i] =
                dy[i] * statistics[NORM_SCALE] - ((x[i] - statistics[NORM_MEAN]) * scale + shift);
        store_gradient4(memory, job.dx, chunk.quads[k].at, dy);
    }
}

INLINE void norm_rows_backward(GLOBAL float *memory, SHARED float *shared,
                               struct batch_norm_job job, const uint32_t team)
{
    const struct norm_row row = norm_row_of(shared, job, team, THREAD / team);
    float statistics[NORM_STATISTICS] = {0};

    if (row.samples > 0)
        load4(statistics, memory + (job.statistics + row.idx * NORM_STATISTICS));
    sum_norm_row(memory, job, row, NORM_GRADIENTS, statistics);
    if (THREAD < NORM_THREADS / team)
        finish_gradients(memory, job, norm_row_of(shared, job, team, THREAD));
    BARRIER();
    if (row.samples == 0 || (job.dx.at == 0 && job.d_other.at == 0))
        return;
    ROLLED
    for (uint32_t first = 0; first < row.quads; first += team * NORM_DEPTH) {
        store_norm_gradients(memory, job, row, load_norm_chunk(memory, job, row, first, job.dy),
                             statistics);
    }
}

#endif
