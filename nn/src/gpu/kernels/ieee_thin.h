/* SPDX-License-Identifier: MIT */
/*
 * The product of ieee_product.h for few vectors.  A file includes this once, after that one.
 * BLOCK_X counts the parts of the other operand, the *matrix*.
 *
 * DESIGN: the time is that of reading the matrix once.  A thread has one of its rows or columns,
 * and a chain for each vector.  The matrix passes through shared memory, so that neighbouring
 * threads read neighbouring elements in either orientation.
 */
enum {
    THIN_DEPTH = IEEE_THIN_STAGE_LEN / sizeof(real), /* the terms of a stage */
    THIN_AT_ONCE = IEEE_THIN_THREADS / THIN_DEPTH,   /* rows that a block fetches along the terms */
    THIN_VECTORS_FETCHED = IEEE_THIN_VECTORS_MAX / THIN_AT_ONCE
};

/* A thread's share in fetching one operand.  Its elements of a stage are evenly spaced. */
struct thin_source {
    GLOBAL const real *next;
    uint64_t step, stage_step;
    uint32_t term, term_step;
    uint32_t outer, outer_step, outer_count;
};

/* For the rows or columns from `first` on.  `is_along`: neighbours fetch neighbouring terms. */
INLINE struct thin_source thin_source_of(GLOBAL const real *all, const struct ieee_operand o,
                                         uint32_t first, uint32_t count, bool is_along)
{
    struct thin_source source;

    source.term = is_along ? THREAD % THIN_DEPTH : 0;
    source.term_step = is_along ? 0 : 1;
    source.outer = is_along ? THREAD / THIN_DEPTH : THREAD;
    source.outer_step = is_along ? THIN_AT_ONCE : 0;
    source.outer_count = count - first;
    source.step = source.term_step * o.term + source.outer_step * o.outer;
    source.stage_step = THIN_DEPTH * o.term;
    source.next =
        all + (o.at + BLOCK_Y * o.matrix + (first + source.outer) * o.outer + source.term * o.term);
    return source;
}

INLINE real thin_element(const struct thin_source source, uint32_t idx, uint32_t terms_left,
                         real padding)
{
    const bool is_real = source.term + idx * source.term_step < terms_left &&
                         source.outer + idx * source.outer_step < source.outer_count;

    return is_real ? source.next[idx * source.step] : padding;
}

INLINE uint32_t thin_slot(const struct thin_source source, uint32_t idx)
{
    return (source.term + idx * source.term_step) * IEEE_THIN_LINE + source.outer +
           idx * source.outer_step;
}

/* A line has one term of the matrix, and then of the vectors.  The padding is as in `multiply`. */
INLINE void load_thin_stage(SHARED real *stage, struct thin_source *matrix,
                            struct thin_source *vectors, uint32_t terms_left)
{
    real of_matrix[THIN_DEPTH], of_vectors[THIN_VECTORS_FETCHED];

    EACH_INDEX (e, THIN_DEPTH)
        of_matrix[e] = thin_element(*matrix, e, terms_left, 0);
    EACH_INDEX (e, THIN_VECTORS_FETCHED)
        of_vectors[e] = thin_element(*vectors, e, terms_left, -(real)0);
    matrix->next += matrix->stage_step;
    vectors->next += vectors->stage_step;
    BARRIER();
    EACH_INDEX (e, THIN_DEPTH)
        stage[thin_slot(*matrix, e)] = of_matrix[e];
    EACH_INDEX (e, THIN_VECTORS_FETCHED)
        stage[IEEE_THIN_THREADS + thin_slot(*vectors, e)] = of_vectors[e];
    BARRIER();
}

INLINE void add_thin_stage(real chains[IEEE_THIN_VECTORS_MAX], SHARED const real *stage,
                           uint32_t vector_count)
{
    EACH_INDEX (v, IEEE_THIN_VECTORS_MAX) {
        if (v >= vector_count)
            continue;
        EACH_INDEX (t, THIN_DEPTH) {
            SHARED const real *line = stage + (uint64_t)t * IEEE_THIN_LINE;

            chains[v] = REAL_FMA(line[IEEE_THIN_THREADS + v], line[THREAD], chains[v]);
        }
    }
}

INLINE void multiply_thin(GLOBAL real *memory, GLOBAL const real *all_a, GLOBAL const real *all_b,
                          SHARED real *shared, const struct ieee_product_job job)
{
    const uint32_t start = BLOCK_Z * job.range_terms + job.first_term;
    const uint32_t terms = least(job.terms - least(job.terms, start), job.launch_terms);
    const bool is_flat = job.rows <= job.cols; /* the vectors are the rows of A */
    const uint32_t vector_count = least(job.rows, job.cols), count = is_flat ? job.cols : job.rows;
    const uint32_t first = BLOCK_X * IEEE_THIN_THREADS;
    const struct ieee_operand few = is_flat ? job.a : job.b, many = is_flat ? job.b : job.a;
    struct thin_source matrix = thin_source_of((is_flat ? all_b : all_a) + start * many.term, many,
                                               first, count, many.term < many.outer);
    struct thin_source vectors =
        thin_source_of((is_flat ? all_a : all_b) + start * few.term, few, 0, vector_count, true);
    const uint64_t c_at = job.c_at + BLOCK_Z * job.c_range +
                          (uint64_t)BLOCK_Y * job.rows * job.cols +
                          (uint64_t)(first + THREAD) * (is_flat ? 1 : job.cols);

    ROLLED
    for (uint32_t chain = 0; chain < terms; chain += IEEE_CHAIN) {
        real chains[IEEE_THIN_VECTORS_MAX] = {0};

        ROLLED
        for (uint32_t term = chain; term < least(terms, chain + IEEE_CHAIN); term += THIN_DEPTH) {
            load_thin_stage(shared, &matrix, &vectors, terms - term);
            add_thin_stage(chains, shared, vector_count);
        }
        EACH_INDEX (v, IEEE_THIN_VECTORS_MAX) {
            if (v < vector_count && first + THREAD < count) {
                GLOBAL real *to = memory + (c_at + (uint64_t)v * (is_flat ? job.cols : 1));

                *to = with_plain_nan(job.adds || chain > 0 ? *to + chains[v] : chains[v]);
            }
        }
    }
}
