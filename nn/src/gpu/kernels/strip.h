/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_STRIP_H
#define NN_SRC_GPU_STRIP_H

/*
 * Sums down the columns of a matrix (rows, columns), for softmax, layer norm and the losses.
 *
 * DESIGN: a column is added up row after row, or in SUM_LANES lanes, which is too little parallel
 * work for a thread to do alone.  A block therefore takes a *strip* of STRIP_WIDTH columns, and
 * each column has STRIP_PARTS threads, its *parts*.  All parts load a chunk of rows and compute its
 * terms, and pass them through shared memory to the first parts, which add them in order.  The
 * others meanwhile load the next chunk.
 */
#include "common.h"
#include "strip_jobs.h"

/* What one thread sees of its strip. */
struct strip {
    uint32_t column, part;
    uint32_t rows, stride;
    bool exists; /* the last strip may reach beyond the matrix */
};

INLINE struct strip strip_of(uint32_t rows, uint32_t columns)
{
    const uint32_t column = BLOCK_X * STRIP_WIDTH + THREAD % STRIP_WIDTH;

    return (struct strip){column, THREAD / STRIP_WIDTH, rows, columns, column < columns};
}

/* Is this the thread that stores what its column has only once? */
INLINE bool strip_leads(struct strip s)
{
    return s.exists && s.part == 0;
}

/* The row of the thread's term k, in the chunk that begins at row `first`. */
INLINE uint32_t strip_row(struct strip s, uint32_t first, uint32_t k)
{
    return first + k * STRIP_PARTS + s.part;
}

INLINE bool strip_has(struct strip s, uint32_t first, uint32_t k)
{
    return s.exists && strip_row(s, first, k) < s.rows;
}

INLINE uint32_t strip_offset(struct strip s, uint32_t first, uint32_t k)
{
    return strip_row(s, first, k) * s.stride + s.column;
}

/* The thread's values of a chunk.  Those that do not exist are 0. */
INLINE void strip_load(float to[STRIP_DEPTH], GLOBAL const float *matrix, struct strip s,
                       uint32_t first)
{
    EACH_INDEX (k, STRIP_DEPTH)
        to[k] = strip_has(s, first, k) ? matrix[strip_offset(s, first, k)] : 0.0f;
}

/* Likewise from a vector with a number for each row.  If it is none, they are all `otherwise`. */
INLINE void strip_load_rows(float to[STRIP_DEPTH], GLOBAL const float *memory, place vector,
                            struct strip s, uint32_t first, float otherwise)
{
    EACH_INDEX (k, STRIP_DEPTH) {
        const bool exists = vector != 0 && strip_has(s, first, k);

        to[k] = exists ? memory[vector + strip_row(s, first, k)] : otherwise;
    }
}

/* Gives the terms (sums, STRIP_DEPTH) of a chunk to the parts that add them.  It has barriers. */
INLINE void strip_publish(SHARED float *shared, float (*terms)[STRIP_DEPTH], const uint32_t sums)
{
    SHARED float *to = shared + STRIP_PLANES_AT + THREAD;

    BARRIER();
    EACH_INDEX (sum, sums) {
        EACH_INDEX (k, STRIP_DEPTH)
            to[sum * STRIP_PLANE_FLOATS + k * STRIP_THREADS] = terms[sum][k];
    }
    BARRIER();
}

/* The published terms of a sum for the thread's column.  They are STRIP_WIDTH apart. */
INLINE SHARED const float *strip_terms(SHARED const float *shared, uint32_t sum)
{
    return shared + STRIP_PLANES_AT + sum * STRIP_PLANE_FLOATS + THREAD % STRIP_WIDTH;
}

INLINE uint32_t strip_chunk_rows(struct strip s, uint32_t first)
{
    return least(s.rows - first, STRIP_CHUNK);
}

enum {
    STRIP_READS = 16
}; /* from shared memory, in flight while the additions wait for each other */

/* Adds to `total`, a float or a double, so many terms that lie `step` apart. */
#define STRIP_ADD(total, type, terms, count, step)                                                 \
    do {                                                                                           \
        uint32_t done = 0;                                                                         \
                                                                                                   \
        ROLLED                                                                                     \
        for (; done + STRIP_READS <= (count); done += STRIP_READS) {                               \
            EACH_INDEX (next, STRIP_READS)                                                         \
                (total) += (type)(terms)[(done + next) * (step)];                                  \
        }                                                                                          \
        EACH_INDEX (next, STRIP_READS - 1) {                                                       \
            if (done + next < (count))                                                             \
                (total) += (type)(terms)[(done + next) * (step)];                                  \
        }                                                                                          \
    } while (0)

/* Part i adds the published terms of sum i to its total. */
INLINE float strip_add(SHARED const float *shared, struct strip s, uint32_t first, uint32_t sums,
                       float total)
{
    if (s.part < sums)
        STRIP_ADD(total, float, strip_terms(shared, s.part), strip_chunk_rows(s, first),
                  STRIP_WIDTH);
    return total;
}

/* Adds a chunk to a single sum.  In lanes, each of the first SUM_LANES parts has its own total. */
INLINE float strip_sum_chunk(SHARED float *shared, struct strip s, uint32_t first,
                             float (*terms)[STRIP_DEPTH], bool in_lanes, float total)
{
    strip_publish(shared, terms, 1);
    if (!in_lanes)
        return strip_add(shared, s, first, 1, total);
    EACH_INDEX (i, STRIP_CHUNK / SUM_LANES) {
        const uint32_t row = i * SUM_LANES + s.part;

        if (s.part < SUM_LANES && row < strip_chunk_rows(s, first))
            total += strip_terms(shared, 0)[row * STRIP_WIDTH];
    }
    return total;
}

INLINE SHARED float *strip_gathered(SHARED float *shared)
{
    return shared + THREAD % STRIP_WIDTH * (STRIP_PARTS + 1);
}

/* Returns the values of all parts of the thread's column, until the next barrier.  It has barriers.
 */
INLINE SHARED const float *strip_gather(SHARED float *shared, struct strip s, float value)
{
    BARRIER();
    strip_gathered(shared)[s.part] = value;
    BARRIER();
    return strip_gathered(shared);
}

/* The sum that strip_sum_chunk has left in the totals, for all parts. */
INLINE float strip_sum(SHARED float *shared, struct strip s, bool in_lanes, float total)
{
    SHARED const float *totals = strip_gather(shared, s, total);

    return in_lanes ? sum_of_lanes(totals) : totals[0];
}

struct strip_largest {
    float value;
    uint32_t row;
};

/* The first of the largest values of the thread's column.  A NaN counts only in the first row.  It
 * has barriers. */
INLINE struct strip_largest strip_find_largest(SHARED float *shared, GLOBAL const float *matrix,
                                               struct strip s)
{
    SHARED float *values = strip_gathered(shared), *rows = values + STRIP_GATHER_FLOATS;
    struct strip_largest best = {s.exists ? matrix[s.column] : 0.0f, 0};

    ROLLED
    for (uint32_t first = 0; first < s.rows; first += STRIP_CHUNK) {
        float x[STRIP_DEPTH];

        strip_load(x, matrix, s, first);
        EACH_INDEX (k, STRIP_DEPTH) {
            if (strip_has(s, first, k) && x[k] > best.value)
                best = (struct strip_largest){x[k], strip_row(s, first, k)};
        }
    }
    BARRIER();
    values[s.part] = best.value;
    rows[s.part] = (float)best.row; /* a float counts all 2^24 that there can be */
    BARRIER();
    for (uint32_t part = 0; part < least(s.rows, STRIP_PARTS); part++) {
        const struct strip_largest other = {values[part], (uint32_t)rows[part]};

        if (other.value > best.value || (other.value == best.value && other.row < best.row))
            best = other;
    }
    return best;
}

#endif
