/* SPDX-License-Identifier: MIT */
/*
 * The work of ieee_product_jobs.h for the type `real`.  A file includes this once.
 *
 * DESIGN: a thread keeps the chains of 8 x 8 elements in registers, and adds them to C in global
 * memory whenever they end.  While a block multiplies one stage in shared memory, the next is on
 * its way into registers.  Operands are read one element at a time, so they may have any strides.
 */
#include "common.h"
#include "ieee_product_jobs.h"

enum {
    ACROSS = 16, /* threads, and as many down */
    OWN = IEEE_SIDE / ACROSS,
    VECTOR = 16 / sizeof(real),
    FETCHED = IEEE_SIDE * IEEE_DEPTH / IEEE_THREADS, /* of each operand, by a thread for a stage */
    FETCH_STEP = IEEE_SIDE / FETCHED,
    OPERAND_ELEMENTS = IEEE_DEPTH * IEEE_LINE
};

struct __attribute__((aligned(16))) vector {
    real at[VECTOR];
};

/* A thread's share in fetching one operand: one term of each stage, of several rows or columns. */
struct source {
    GLOBAL const real *next;
    uint32_t term, slot; /* in a stage */
    uint32_t left;       /* rows or columns, from its first one to the edge of the matrix */
};

/* Neighbouring threads read neighbouring elements. */
INLINE struct source source_of(GLOBAL const real *matrix, const struct ieee_operand o,
                               uint32_t first, uint32_t count)
{
    const bool is_along = o.term < o.outer;
    const uint32_t within = is_along ? THREAD / IEEE_DEPTH : THREAD % FETCH_STEP;
    struct source source;

    source.term = is_along ? THREAD % IEEE_DEPTH : THREAD / FETCH_STEP;
    source.slot = source.term * IEEE_LINE + within;
    source.left = count - least(count, first + within);
    source.next =
        matrix + (o.at + BLOCK_Y * o.matrix + (first + within) * o.outer + source.term * o.term);
    return source;
}

INLINE void fetch(real to[FETCHED], struct source *source, const struct ieee_operand o,
                  uint32_t terms_left, real padding)
{
    const uint32_t left = source->term < terms_left ? source->left : 0;
    GLOBAL const real *from = source->next;

    EACH_INDEX (e, FETCHED) {
        to[e] = e * FETCH_STEP < left ? *from : padding;
        from += FETCH_STEP * o.outer;
    }
    source->next += IEEE_DEPTH * o.term;
}

/* A thread's rows or columns come in vectors, which lie beside those of its neighbours. */
INLINE uint32_t position_of(uint32_t thread, uint32_t k)
{
    return (k / VECTOR * ACROSS + thread) * VECTOR + k % VECTOR;
}

INLINE void read_term(real to[OWN], SHARED const real *line, uint32_t thread)
{
    EACH_INDEX (v, OWN / VECTOR) {
        const struct vector vector =
            *(SHARED const struct vector *)(line + position_of(thread, v * VECTOR));

        EACH_INDEX (e, VECTOR)
            to[v * VECTOR + e] = vector.at[e];
    }
}

INLINE void add_stage(real chains[OWN][OWN], SHARED const real *stage)
{
    EACH_INDEX (t, IEEE_DEPTH) {
        real a[OWN], b[OWN];

        read_term(a, stage + (uint64_t)t * IEEE_LINE, THREAD / ACROSS);
        read_term(b, stage + OPERAND_ELEMENTS + (uint64_t)t * IEEE_LINE, THREAD % ACROSS);
        EACH_INDEX (i, OWN)
            EACH_INDEX (j, OWN)
                chains[i][j] = REAL_FMA(a[i], b[j], chains[i][j]);
    }
}

INLINE real with_plain_nan(real x)
{
    return x == x ? x : (real)float_of(0x7fc00000u); /* NOLINT(misc-redundant-expression) */
}

/* `count` is the number of columns from `to` to the edge of C. */
INLINE void store_elements(GLOBAL real *to, const real chains[VECTOR], uint32_t count, bool adds)
{
    EACH_INDEX (e, VECTOR) {
        if (e < count)
            to[e] = with_plain_nan(adds ? to[e] + chains[e] : chains[e]);
    }
}

INLINE void store_vector(GLOBAL real *to, const real chains[VECTOR], bool adds)
{
    struct vector sums = {{0}};

    if (adds)
        sums = *(GLOBAL struct vector *)to;
    EACH_INDEX (e, VECTOR)
        sums.at[e] = with_plain_nan(adds ? sums.at[e] + chains[e] : chains[e]);
    *(GLOBAL struct vector *)to = sums;
}

INLINE void store_chains(GLOBAL real *memory, const struct ieee_product_job job,
                         real chains[OWN][OWN], bool adds, const bool is_aligned)
{
    const uint32_t top = BLOCK_X % job.row_tiles * IEEE_SIDE + position_of(THREAD / ACROSS, 0);
    const uint32_t left = BLOCK_X / job.row_tiles * IEEE_SIDE + position_of(THREAD % ACROSS, 0);
    const uint32_t rows = job.rows - least(job.rows, top), cols = job.cols - least(job.cols, left);
    GLOBAL real *c = memory + (job.c_at + BLOCK_Z * job.c_range +
                               ((uint64_t)BLOCK_Y * job.rows + top) * job.cols + left);

    EACH_INDEX (i, OWN) {
        EACH_INDEX (v, OWN / VECTOR) {
            const uint32_t row = position_of(0, i), col = position_of(0, v * VECTOR);
            GLOBAL real *to = c + ((uint64_t)row * job.cols + col);

            if (row < rows && col < cols && is_aligned)
                store_vector(to, &chains[i][(uint64_t)v * VECTOR], adds);
            else if (row < rows && col < cols)
                store_elements(to, &chains[i][(uint64_t)v * VECTOR], cols - col, adds);
        }
    }
}

/* Beyond the last term, A has -0 and B has +0.  Adding their product changes no sum, not even the
 * sign of a zero. */
INLINE void multiply(GLOBAL real *memory, GLOBAL const real *all_a, GLOBAL const real *all_b,
                     SHARED real *shared, const struct ieee_product_job job)
{
    const uint32_t start = BLOCK_Z * job.range_terms + job.first_term;
    const uint32_t terms = least(job.terms - least(job.terms, start), job.launch_terms);
    struct source a =
        source_of(all_a + start * job.a.term, job.a, BLOCK_X % job.row_tiles * IEEE_SIDE, job.rows);
    struct source b =
        source_of(all_b + start * job.b.term, job.b, BLOCK_X / job.row_tiles * IEEE_SIDE, job.cols);
    real next_a[FETCHED], next_b[FETCHED], chains[OWN][OWN];

    fetch(next_a, &a, job.a, terms, -(real)0);
    fetch(next_b, &b, job.b, terms, 0);
    ROLLED
    for (uint32_t first = 0; first < terms; first += IEEE_CHAIN) {
        EACH_INDEX (i, OWN)
            EACH_INDEX (j, OWN)
                chains[i][j] = 0;
        ROLLED
        for (uint32_t term = first; term < least(terms, first + IEEE_CHAIN); term += IEEE_DEPTH) {
            SHARED real *stage =
                shared + (job.stages > 1 && term / IEEE_DEPTH % 2 ? 2 * OPERAND_ELEMENTS : 0);
            const uint32_t terms_left = terms - least(terms, term + IEEE_DEPTH);

            if (has_second_barrier(job.stages))
                BARRIER(); /* other threads may still read it */
            EACH_INDEX (e, FETCHED) {
                stage[a.slot + e * FETCH_STEP] = next_a[e];
                stage[OPERAND_ELEMENTS + b.slot + e * FETCH_STEP] = next_b[e];
            }
            BARRIER();
            fetch(next_a, &a, job.a, terms_left, -(real)0);
            fetch(next_b, &b, job.b, terms_left, 0);
            add_stage(chains, stage);
        }
        if (job.is_aligned)
            store_chains(memory, job, chains, job.adds || first > 0, true);
        else
            store_chains(memory, job, chains, job.adds || first > 0, false);
    }
}

INLINE void add_ranges(GLOBAL real *c, GLOBAL const real *ranges, const struct ieee_total_job job)
{
    const uint64_t idx = (uint64_t)BLOCK_X * IEEE_THREADS + THREAD;
    double total = -0.0;

    if (idx >= job.elements)
        return;
    ROLLED
    for (uint64_t range = 0; range < job.ranges; range++)
        total += (double)ranges[range * job.elements + idx];
    c[idx] = with_plain_nan((real)total);
}
