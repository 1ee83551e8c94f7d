/* SPDX-License-Identifier: MIT */
#include "byte_products.h"

enum {
    ROW_QUADS = SCREEN_CHUNK_FLOATS / 4,
    FETCHED_ROWS = SCREEN_THREADS / ROW_QUADS /* at once */
};

/* As struct nn_screen_terms. */
struct terms {
    float step, bias, limit, low_bias;
};

/* A block's way through its span.  The chunks of later tiles arrive while it tests one. */
struct walk {
    GLOBAL const float *rows_a, *rows_b;
    uint32_t tile, end;                                  /* of B */
    uint32_t fetched_tile, fetched_chunk, fetched_stage; /* the next to be fetched */
    uint32_t stage;                                      /* of the next chunk to be multiplied */
};

INLINE uint32_t next_stage(const struct screen_job job, uint32_t stage)
{
    return stage + 1 == job.stages ? 0 : stage + 1;
}

/* The last row stands in for those beyond it. */
INLINE void fetch_rows(SHARED float *to, GLOBAL const float *rows, struct screen_side side,
                       uint32_t chunks, uint32_t tile, uint32_t chunk)
{
    const uint32_t thread = thread_now(), line = thread / ROW_QUADS, quad = thread % ROW_QUADS;

    to += quad_offset(line, quad);
    EACH_INDEX (i, SCREEN_TILE / FETCHED_ROWS) {
        const uint32_t row = least(tile * SCREEN_TILE + i * FETCHED_ROWS + line, side.count - 1);
        const place from = side.rows + (row * chunks + chunk) * SCREEN_CHUNK_FLOATS + quad * 4;

        copy_floats_async(to + i * FETCHED_ROWS * SCREEN_CHUNK_FLOATS, rows + from, 4, true);
    }
}

INLINE void fetch_next(struct walk *walk, SHARED float *shared, const struct screen_job job)
{
    SHARED float *stage = shared + walk->fetched_stage * SCREEN_STAGE_FLOATS;

    if (walk->fetched_tile < walk->end) {
        fetch_rows(stage, walk->rows_a, job.a, job.chunks, BLOCK_X, walk->fetched_chunk);
        fetch_rows(stage + SCREEN_STAGE_FLOATS / 2, walk->rows_b, job.b, job.chunks,
                   walk->fetched_tile, walk->fetched_chunk);
    }
    COPIES_COMMIT();
    walk->fetched_stage = next_stage(job, walk->fetched_stage);
    if (++walk->fetched_chunk == job.chunks) {
        walk->fetched_chunk = 0;
        walk->fetched_tile++;
    }
}

/* The span BLOCK_Y, as far as it has rows of B before `column_end`. */
INLINE struct walk start_walk(SHARED float *shared, GLOBAL const float *rows_a,
                              GLOBAL const float *rows_b, const struct screen_job job,
                              uint32_t column_end)
{
    const uint32_t tiles = (job.b.count + SCREEN_TILE - 1) / SCREEN_TILE;
    const uint32_t first = BLOCK_Y * tiles / job.spans, end = (BLOCK_Y + 1) * tiles / job.spans;
    struct walk walk = {.rows_a = rows_a,
                        .rows_b = rows_b,
                        .tile = first,
                        .end = least(end, (column_end + SCREEN_TILE - 1) / SCREEN_TILE),
                        .fetched_tile = first};

    ROLLED
    for (uint32_t stage = 0; stage + 1 < job.stages; stage++)
        fetch_next(&walk, shared, job);
    return walk;
}

/* The barrier also shows that no thread still reads the stage which is fetched next. */
INLINE void multiply_tile(int32_t sums[THREAD_ROWS][THREAD_COLUMNS], struct walk *walk,
                          SHARED float *shared, const struct screen_job job)
{
    EACH_INDEX (i, THREAD_ROWS * THREAD_COLUMNS)
        sums[i / THREAD_COLUMNS][i % THREAD_COLUMNS] = 0;
    ROLLED
    for (uint32_t chunk = 0; chunk < job.chunks; chunk++) {
        SHARED const float *stage = shared + walk->stage * SCREEN_STAGE_FLOATS;

        COPIES_WAIT(SCREEN_STAGES - 2);
        BARRIER();
        fetch_next(walk, shared, job);
        wait_for_single_stage(job.stages);
        add_byte_products(sums, stage, stage + SCREEN_STAGE_FLOATS / 2);
        walk->stage = next_stage(job, walk->stage);
    }
}

/* Of the row `first + step`.  No key reaches a limit that is a NaN, and a key with such a bias
 * reaches nothing. */
INLINE struct terms terms_of(GLOBAL const float *memory, struct screen_side side, uint32_t first,
                             uint32_t step)
{
    GLOBAL const float *of_first = memory + (side.terms + first * SCREEN_TERMS_FLOATS);
    const float nan = float_of(0x7fc00000u);
    const bool is_real = first + step < side.count;
    float values[SCREEN_TERMS_FLOATS];

    load4(values, of_first + step * SCREEN_TERMS_FLOATS);
    const struct terms terms = {values[0], is_real ? values[1] : nan,
                                side.has_limits ? values[2] : nan, is_real ? values[3] : nan};
    return terms;
}

/* Where a thread's first sum lies in the job. */
struct corner {
    uint32_t row, column;
};

INLINE struct corner corner_of(uint32_t tile)
{
    const uint32_t thread = thread_now();
    const struct corner corner = {BLOCK_X * SCREEN_TILE + first_row_of_thread(thread),
                                  tile * SCREEN_TILE + first_column_of_thread(thread)};

    return corner;
}

INLINE GLOBAL uint32_t *words_at(GLOBAL float *memory, place at)
{
    return (GLOBAL uint32_t *)(GLOBAL void *)(memory + at);
}

/* `row` and `column` count within the job. */
INLINE bool is_pair(const struct screen_job job, uint32_t row, uint32_t column)
{
    return !job.is_symmetric || job.a.first + row > job.b.first + column;
}

/* Returns whether there is room for more. */
INLINE bool add_hit(GLOBAL float *memory, const struct screen_job job, uint32_t row,
                    uint32_t column, float key)
{
    const uint32_t idx = ATOMIC_ADD(words_at(memory, job.hit_count), 1u);

    if (idx >= job.capacity)
        return false;
    GLOBAL uint32_t *hit = words_at(memory, job.results + idx * SCREEN_HIT_FLOATS);
    hit[0] = job.a.first + row;
    hit[1] = job.b.first + column;
    hit[2] = bits_of(key);
    return true;
}

/* The product with row n of B counts 2 n + 1 times.  That is odd, so no error of one is lost. */
INLINE void add_checksums(int32_t sums[THREAD_ROWS][THREAD_COLUMNS], GLOBAL float *memory,
                          const struct screen_job job, struct corner corner)
{
    const uint32_t in_b = job.b.first + corner.column, b_end = job.b.first + job.b.count;

    EACH_INDEX (i, THREAD_ROWS) {
        const uint32_t row = corner.row + row_step(i);
        const uint32_t end = job.is_symmetric ? least(b_end, job.a.first + row) : b_end;
        const int32_t columns_left = (int32_t)(end - in_b);
        uint32_t sum = 0, weighted_sum = 0;

        EACH_INDEX (j, THREAD_COLUMNS) {
            const uint32_t product =
                (int32_t)column_step(j) < columns_left ? (uint32_t)sums[i][j] : 0;

            sum += product;
            weighted_sum += product * column_step(j);
        }
        const uint32_t checksum = sum * (2 * in_b + 1) + 2 * weighted_sum;
        if (row < job.a.count)
            (void)ATOMIC_ADD(words_at(memory, job.checksums + row), checksum);
    }
}

/* Nearly all pairs fail, so one branch serves a thread's pairs with one row of B. */
INLINE bool test_tile(int32_t sums[THREAD_ROWS][THREAD_COLUMNS], GLOBAL float *memory,
                      const struct screen_job job, struct corner corner)
{
    struct terms a[THREAD_ROWS];
    bool has_room = true;

    EACH_INDEX (i, THREAD_ROWS)
        a[i] = terms_of(memory, job.a, corner.row, row_step(i));
    EACH_INDEX (j, THREAD_COLUMNS) {
        const uint32_t column = corner.column + column_step(j);
        const struct terms b = terms_of(memory, job.b, corner.column, column_step(j));
        float keys[THREAD_ROWS];
        bool has_hit = false;

        EACH_INDEX (i, THREAD_ROWS) {
            keys[i] = FMA((float)sums[i][j] * b.step, a[i].step, b.bias) + a[i].bias;
            has_hit = has_hit | (keys[i] >= a[i].limit) | (keys[i] >= b.limit);
        }
        if (!has_hit)
            continue;
        EACH_INDEX (i, THREAD_ROWS) {
            const uint32_t row = corner.row + row_step(i);
            const bool reaches = keys[i] >= a[i].limit || keys[i] >= b.limit;

            if (reaches && has_room && is_pair(job, row, column))
                has_room = add_hit(memory, job, row, column, keys[i]);
        }
    }
    return has_room;
}

KERNEL_WITH_INPUTS(screen_hits, screen_job, SCREEN_THREADS, 2)
{
    const uint32_t row_end = job.a.first + (BLOCK_X + 1) * SCREEN_TILE;
    const uint32_t below_diagonal = row_end > job.b.first ? row_end - job.b.first : 0;
    struct walk walk = start_walk((SHARED float *)shared, first_input, second_input, job,
                                  job.is_symmetric ? below_diagonal : job.b.count);
    bool has_room = true;

    for (; walk.tile < walk.end; walk.tile++) {
        int32_t sums[THREAD_ROWS][THREAD_COLUMNS];

        multiply_tile(sums, &walk, (SHARED float *)shared, job);
        if (job.checksums)
            add_checksums(sums, memory, job, corner_of(walk.tile));
        if (has_room)
            has_room = test_tile(sums, memory, job, corner_of(walk.tile));
    }
}

INLINE void raise_maxima(float maxima[THREAD_ROWS], int32_t sums[THREAD_ROWS][THREAD_COLUMNS],
                         GLOBAL const float *memory, const struct screen_job job,
                         struct corner corner)
{
    float steps[THREAD_ROWS];

    EACH_INDEX (i, THREAD_ROWS)
        steps[i] = terms_of(memory, job.a, corner.row, row_step(i)).step;
    EACH_INDEX (j, THREAD_COLUMNS) {
        const struct terms b = terms_of(memory, job.b, corner.column, column_step(j));

        EACH_INDEX (i, THREAD_ROWS) {
            const float key = FMA((float)sums[i][j] * b.step, steps[i], b.low_bias);

            maxima[i] = key > maxima[i] ? key : maxima[i];
        }
    }
}

KERNEL_WITH_INPUTS(screen_maxima, screen_job, SCREEN_THREADS, 2)
{
    const uint32_t group = THREAD / WARP % 2 * 4 + THREAD % 4;
    struct walk walk =
        start_walk((SHARED float *)shared, first_input, second_input, job, job.b.count);
    float maxima[THREAD_ROWS];

    EACH_INDEX (i, THREAD_ROWS)
        maxima[i] = float_of(0xff800000u); /* minus infinity */
    for (; walk.tile < walk.end; walk.tile++) {
        int32_t sums[THREAD_ROWS][THREAD_COLUMNS];

        multiply_tile(sums, &walk, (SHARED float *)shared, job);
        raise_maxima(maxima, sums, memory, job, corner_of(walk.tile));
        if (job.checksums)
            add_checksums(sums, memory, job, corner_of(walk.tile));
    }
    EACH_INDEX (i, THREAD_ROWS) {
        const uint32_t row = corner_of(0).row + row_step(i);

        if (row < job.a.count)
            memory[job.results + (row * job.spans + BLOCK_Y) * SCREEN_SPAN_GROUPS + group] =
                maxima[i];
    }
}
