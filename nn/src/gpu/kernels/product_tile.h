/* SPDX-License-Identifier: MIT */
/*
 * The four kernels of product_jobs.h for the tile that TILE names.  A file includes this once.
 *
 * DESIGN: the terms are cut into pieces of DEPTH, which also end where a leaf ends.  While the
 * block multiplies one piece in shared memory, those of the other stages are on their way there.  A
 * short piece is not padded with zeros, since that would turn a sum of -0 into +0.
 */
#include "activations.h"
#include "common.h"
#include "product_jobs.h"

#define TILE_CONSTANTS(name, own_rows, own_cols, down, across, depth, stages, blocks)              \
    enum {                                                                                         \
        OWN_ROWS = (own_rows),                                                                     \
        OWN_COLS = (own_cols),                                                                     \
        DOWN = (down),                                                                             \
        ACROSS = (across),                                                                         \
        DEPTH = (depth),                                                                           \
        STAGES = (stages),                                                                         \
        BLOCKS = (blocks)                                                                          \
    };
TILE(TILE_CONSTANTS)

enum {
    THREADS = DOWN * ACROSS,
    ROWS = OWN_ROWS * DOWN,
    COLS = OWN_COLS * ACROSS,
    OWN_MAX = OWN_ROWS > OWN_COLS ? OWN_ROWS : OWN_COLS,
    LINE = DEPTH + PRODUCT_SKEW,
    LOADS_MAX = ((ROWS > COLS ? ROWS : COLS) * DEPTH / 4 + THREADS - 1) / THREADS,
    STACK_LEVELS = 6, /* above a pair of leaves, for PRODUCT_PART_LEAVES_MAX */
    /* The pair of leaves doubles a thread's sums. */
    LEAVES_BLOCKS = OWN_ROWS * OWN_COLS >= 64 ? BLOCKS - 1 : BLOCKS
};

#define EACH_SUM                                                                                   \
    EACH_INDEX (i, OWN_ROWS)                                                                       \
        EACH_INDEX (j, OWN_COLS)

struct sums {
    float at[OWN_ROWS][OWN_COLS] __attribute__((aligned(16)));
};

/* One operand as a block sees it.  In shared memory it is (side, LINE) if it lies along the terms,
 * and otherwise (DEPTH, side).  The first four members are known when the kernel is compiled. */
struct operand {
    bool is_along;
    uint32_t side, own, threads;
    uint32_t thread; /* this thread's position among those */
    place at;
    uint32_t stride;
    uint32_t first, count; /* the tile's first row or column, and how many the matrix has */
};

/* From a thread's first row or column to its k-th.  Both ways keep the reads of a warp in different
 * banks. */
INLINE uint32_t distance_of(const struct operand o, uint32_t k)
{
    return o.is_along ? k * o.threads : k / 4 * o.threads * 4 + k % 4;
}

/* Where that row or column lies in the tile. */
INLINE uint32_t position_of(const struct operand o, uint32_t k)
{
    return o.thread * (o.is_along ? 1 : least(o.own, 4)) + distance_of(o, k);
}

INLINE uint32_t floats_of(const struct operand o)
{
    return o.side * (o.is_along ? LINE : DEPTH);
}

/* ---------- from global to shared memory ---------- */

struct piece {
    uint32_t first, terms;
};

/* Beyond the edge of the matrix it repeats rows or columns, whose sums are then not stored. */
INLINE void load_quad(SHARED float *tile, GLOBAL const float *memory, const struct operand o,
                      struct piece piece, uint32_t quad, bool is_aligned)
{
    const uint32_t across = o.is_along ? DEPTH / 4 : o.side / 4;
    const uint32_t line = quad / across, within = quad % across * 4;
    const uint32_t term = o.is_along ? within : line;
    const uint32_t idx = o.first + (o.is_along ? line : within);
    const place from = o.is_along ? o.at + least(idx, o.count - 1) * o.stride + piece.first + term
                                  : o.at + (piece.first + term) * o.stride;
    SHARED float *to = tile + (o.is_along ? line * LINE + within : quad * 4);

    if (is_aligned) {
        const uint32_t col = o.is_along ? 0 : least(idx, (o.count - 1) & ~3u);

        copy_floats_async(to, memory + (term < piece.terms ? from + col : 0), 4,
                          term < piece.terms);
        return;
    }
    EACH_INDEX (e, 4) {
        const bool is_real = (o.is_along ? term + e : term) < piece.terms;
        const uint32_t offset = o.is_along ? e : least(idx + e, o.count - 1);

        copy_floats_async(to + e, memory + (is_real ? from + offset : 0), 1, is_real);
    }
}

INLINE void load_operand(SHARED float *tile, GLOBAL const float *memory, const struct operand o,
                         struct piece piece, bool is_aligned)
{
    const uint32_t quads = o.side * DEPTH / 4;

    EACH_INDEX (k, LOADS_MAX) {
        const uint32_t quad = THREAD + k * THREADS;

        if ((k + 1) * THREADS <= quads || (k * THREADS < quads && quad < quads))
            load_quad(tile, memory, o, piece, quad, is_aligned);
    }
}

/* A thread always fetches the same four columns of an image.  Above and left of the image,
 * coordinates wrap around to very large numbers. */
struct corner {
    uint32_t y, x;
    place at;
};

INLINE struct corner corner_of(const struct window w, const struct operand x)
{
    const uint32_t col = least(x.first + THREAD % (COLS / 4) * 4, x.count - 4);
    const uint32_t pixel = quotient(col, w.samples), row = quotient(pixel, w.out_width);
    struct corner corner;

    corner.y = row * w.stride[0] - (uint32_t)w.pad[0];
    corner.x = (pixel - row * w.out_width.by) * w.stride[1] - (uint32_t)w.pad[1];
    corner.at = x.at + (corner.y * w.size[1] + corner.x - pixel) * w.samples.by + col;
    return corner;
}

INLINE void load_window(SHARED float *tile, GLOBAL const float *memory, const struct window w,
                        struct corner corner, struct piece piece)
{
    EACH_INDEX (k, COLS * DEPTH / 4 / THREADS) {
        const uint32_t quad = THREAD + k * THREADS, line = quad / (COLS / 4);
        const uint32_t term = piece.first + line, upper = quotient(term, w.taps_across);
        const uint32_t high = quotient(upper, w.middle), middle = upper - high * w.middle.by;
        const uint32_t tap_x = term - upper * w.taps_across.by;
        const uint32_t tap_y = w.rows_first ? high : middle, channel = w.rows_first ? middle : high;
        const bool is_real =
            line < piece.terms && corner.y + tap_y < w.size[0] && corner.x + tap_x < w.size[1];
        const uint32_t offset = ((channel * w.size[0] + tap_y) * w.size[1] + tap_x) * w.samples.by;

        copy_floats_async(tile + quad * 4, memory + (is_real ? corner.at + offset : 0), 4, is_real);
    }
}

/* ---------- from shared memory to the sums ---------- */

/* Four terms of a thread's rows or columns. */
INLINE void read_terms(float to[4][OWN_MAX], SHARED const float *tile, const struct operand o,
                       uint32_t term)
{
    SHARED const float *first =
        tile + (o.is_along ? position_of(o, 0) * LINE + term : term * o.side + position_of(o, 0));

    EACH_INDEX (k, OWN_MAX) {
        float quad[4];

        if (k >= o.own)
            continue;
        if (o.is_along) {
            load4_shared(quad, first + distance_of(o, k) * LINE);
            EACH_INDEX (t, 4)
                to[t][k] = quad[t];
            continue;
        }
        EACH_INDEX (t, 4) {
            SHARED const float *from = first + (t * o.side + distance_of(o, k));

            if (o.own < 4)
                to[t][k] = *from;
            else if (k % 4 == 0)
                load4_shared(&to[t][k], from);
        }
    }
}

struct block {
    enum product_kind kind;
    SHARED float *shared;
    struct operand a, x;
    struct corner corner;
};

/* Adds up to four terms from `term` on. */
INLINE void add_terms(struct sums *sums, SHARED const float *stage, const struct block b,
                      uint32_t term, uint32_t count)
{
    float a[4][OWN_MAX], x[4][OWN_MAX];

    read_terms(a, stage, b.a, term);
    read_terms(x, stage + floats_of(b.a), b.x, term);
    EACH_INDEX (t, 4) {
        if (t < count)
            EACH_SUM sums->at[i][j] = FMA(a[t][i], x[t][j], sums->at[i][j]);
    }
}

INLINE void add_piece(struct sums *sums, SHARED const float *stage, const struct block b,
                      uint32_t terms)
{
    if (terms == DEPTH) {
        EACH_INDEX (quad, DEPTH / 4)
            add_terms(sums, stage, b, 4 * quad, 4);
        return;
    }
    ROLLED
    for (uint32_t term = 0; term < terms; term += 4)
        add_terms(sums, stage, b, term, terms - term);
}

/* ---------- from the sums to global memory ---------- */

/* The curved activations are too long to repeat for every sum, so they loop over a copy. */
INLINE void activate_sums(struct sums *sums, struct activation activation)
{
    float values[OWN_ROWS * OWN_COLS];

    if (activation.kind == ACTIVATION_NONE)
        return;
    if (activation.kind == ACTIVATION_RELU) {
        EACH_SUM sums->at[i][j] = activate(activation, sums->at[i][j]);
        return;
    }
    EACH_SUM values[i * OWN_COLS + j] = sums->at[i][j];
    ROLLED
    for (uint32_t k = 0; k < OWN_ROWS * OWN_COLS; k += 2) {
        EACH_INDEX (e, 2)
            values[k + e] = activate(activation, values[k + e]);
    }
    EACH_SUM sums->at[i][j] = values[i * OWN_COLS + j];
}

INLINE uint32_t column_offset(const struct product_job job, const enum product_kind kind,
                              uint32_t col)
{
    if (kind != PRODUCT_WINDOW)
        return col;
    const struct window w = job.window;
    const uint32_t pixel = quotient(col, w.samples), row = quotient(pixel, w.out_width);

    return row * w.y_step[0] + (pixel - row * w.out_width.by) * w.y_step[1] +
           (col - pixel * w.samples.by);
}

/* As store_gradient4, but with all loads before the first store, so that they overlap. */
INLINE void store_quads(GLOBAL float *memory, const struct product_job job, const struct block b,
                        struct sums *sums)
{
    uint32_t rows[OWN_ROWS], cols[OWN_COLS / 4];
    float other[4];

    EACH_INDEX (i, OWN_ROWS) {
        const uint32_t row = least(b.a.first + position_of(b.a, i), job.rows - 1);

        rows[i] = BLOCK_Z * job.y_batch + row * job.y_stride;
    }
    EACH_INDEX (q, OWN_COLS / 4)
        cols[q] =
            column_offset(job, b.kind, least(b.x.first + position_of(b.x, 4 * q), job.cols - 4));
    if (job.y.adds) {
        EACH_SUM
        {
            if (j % 4 == 0)
                load4(other, memory + (job.y.at + rows[i] + cols[j / 4]));
            sums->at[i][j] += other[j % 4];
        }
    }
    if (job.y.gate.kind != ACTIVATION_NONE) {
        EACH_SUM
        {
            if (j % 4 == 0)
                load4(other, memory + (job.y.gate_outputs + rows[i] + cols[j / 4]));
            sums->at[i][j] = slope(job.y.gate, sums->at[i][j], other[j % 4]);
        }
    }
    EACH_SUM
    {
        if (j % 4 == 0 && b.a.first + position_of(b.a, i) < job.rows &&
            b.x.first + position_of(b.x, j) < job.cols)
            store4(memory + (job.y.at + rows[i] + cols[j / 4]), &sums->at[i][j]);
    }
}

INLINE void store_floats(GLOBAL float *memory, const struct product_job job, const struct block b,
                         const struct sums *sums)
{
    EACH_SUM
    {
        const uint32_t row = b.a.first + position_of(b.a, i), col = b.x.first + position_of(b.x, j);

        if (row < job.rows && col < job.cols)
            memory[job.y.at + BLOCK_Z * job.y_batch + row * job.y_stride + col] = sums->at[i][j];
    }
}

/* ---------- the whole ---------- */

/* A warp is 4 x 8 threads in Z order: a wide read takes half the time if neighbours read the same
 * address. */
INLINE struct block block_of(const struct product_job job, const enum product_kind kind,
                             SHARED float *shared)
{
    const uint32_t lane = THREAD % 32, warp = THREAD / 32;
    const uint32_t col_tile = quotient(BLOCK_X, job.row_tiles);
    const uint32_t batch = kind == PRODUCT_LEAVES ? quotient(BLOCK_Z, job.parts) : BLOCK_Z;
    struct block b = {.kind = kind,
                      .a = {.is_along = kind != PRODUCT_TRANSPOSED,
                            .side = ROWS,
                            .own = OWN_ROWS,
                            .threads = DOWN,
                            .thread = warp / (ACROSS / 8) * 4 + (lane >> 3 & 2) + (lane >> 1 & 1),
                            .at = job.a + batch * job.a_batch,
                            .stride = job.a_stride,
                            .first = (BLOCK_X - col_tile * job.row_tiles.by) * ROWS,
                            .count = job.rows},
                      .x = {.is_along = kind == PRODUCT_LEAVES,
                            .side = COLS,
                            .own = OWN_COLS,
                            .threads = ACROSS,
                            .thread = warp % (ACROSS / 8) * 8 + (lane >> 1 & 6) + (lane & 1),
                            .at = job.x + batch * job.x_batch,
                            .stride = job.x_stride,
                            .first = col_tile * COLS,
                            .count = job.cols}};

    b.shared = shared;
    if (kind == PRODUCT_WINDOW)
        b.corner = corner_of(job.window, b.x);
    return b;
}

/* Goes through the block's terms.  Other products than PRODUCT_LEAVES are a single leaf. */
struct cursor {
    uint32_t term, leaf_end;
    uint32_t leaf, leaves_end;
};

INLINE struct cursor cursor_at(const struct columns columns, uint32_t leaf, uint32_t leaves_end)
{
    const uint32_t term = leaf * columns.pitch.by;

    return (struct cursor){term, term + samples_of_leaf(columns, leaf), leaf, leaves_end};
}

INLINE struct cursor first_cursor(const struct product_job job, const enum product_kind kind)
{
    if (kind != PRODUCT_LEAVES)
        return (struct cursor){0, job.terms, 0, 1};
    const uint32_t part = BLOCK_Z - quotient(BLOCK_Z, job.parts) * job.parts.by;

    return cursor_at(job.columns, part * job.part_leaves,
                     least((part + 1) * job.part_leaves, job.columns.leaves));
}

/* After the last piece, it gives empty ones. */
INLINE struct piece next_piece(struct cursor *c, const struct product_job job,
                               const enum product_kind kind)
{
    const struct piece piece = {c->term, least(c->leaf_end - c->term, DEPTH)};

    c->term += piece.terms;
    if (kind == PRODUCT_LEAVES && c->term == c->leaf_end && c->leaf + 1 < c->leaves_end)
        *c = cursor_at(job.columns, c->leaf + 1, c->leaves_end);
    return piece;
}

INLINE void load_piece(SHARED float *stage, GLOBAL const float *memory,
                       const struct product_job job, const struct block b, struct piece piece)
{
    if (piece.terms > 0) {
        if (b.kind == PRODUCT_LEAVES || (b.a.at | b.a.stride) % 4 == 0)
            load_operand(stage, memory, b.a, piece, true);
        else
            load_operand(stage, memory, b.a, piece, false);
        if (b.kind == PRODUCT_WINDOW)
            load_window(stage + floats_of(b.a), memory, job.window, b.corner, piece);
        else
            load_operand(stage + floats_of(b.a), memory, b.x, piece, true);
    }
    COPIES_COMMIT();
}

/* The stages are a ring in shared memory, and these are offsets in it. */
struct pipeline {
    struct cursor loaded;
    uint32_t full, empty;
};

INLINE void add_leaf(struct sums *sums, struct pipeline *p, GLOBAL const float *memory,
                     const struct product_job job, const struct block b, uint32_t terms)
{
    const uint32_t floats = floats_of(b.a) + floats_of(b.x);

    ROLLED
    for (uint32_t term = 0; term < terms; term += DEPTH) {
        COPIES_WAIT(STAGES - 2);
        BARRIER();
        load_piece(b.shared + p->empty, memory, job, b, next_piece(&p->loaded, job, b.kind));
        wait_for_single_stage(job.stages);
        add_piece(sums, b.shared + p->full, b, least(terms - term, DEPTH));
        p->empty = p->full;
        p->full = p->full == (job.stages - 1) * floats ? 0 : p->full + floats;
    }
}

INLINE struct pipeline start_pipeline(GLOBAL const float *memory, const struct product_job job,
                                      const struct block b)
{
    const uint32_t floats = floats_of(b.a) + floats_of(b.x);
    struct pipeline p = {first_cursor(job, b.kind), 0, (job.stages - 1) * floats};

    ROLLED
    for (uint32_t stage = 0; stage + 1 < job.stages; stage++)
        load_piece(b.shared + stage * floats, memory, job, b, next_piece(&p.loaded, job, b.kind));
    return p;
}

INLINE void multiply(GLOBAL float *memory, SHARED float *shared, const struct product_job job,
                     const enum product_kind kind)
{
    const struct block b = block_of(job, kind, shared);
    struct pipeline pipeline = start_pipeline(memory, job, b);
    struct sums sums;

    EACH_INDEX (i, OWN_ROWS) {
        const uint32_t row = least(b.a.first + position_of(b.a, i), job.rows - 1);
        const float start = job.start != 0 ? memory[job.start + BLOCK_Z * job.rows + row] : 0.0f;

        EACH_INDEX (j, OWN_COLS)
            sums.at[i][j] = start;
    }
    add_leaf(&sums, &pipeline, memory, job, b, job.terms);
    if (kind != PRODUCT_TRANSPOSED)
        activate_sums(&sums, job.activation);
    store_quads(memory, job, b, &sums);
}

/* The tree works like a binary counter: a leaf takes up the finished subtrees of its own size to
 * its left.  The last leaf takes up all that are left.  Single leaves wait in registers. */
INLINE void multiply_leaves(GLOBAL float *memory, SHARED float *shared,
                            const struct product_job job)
{
    const struct block b = block_of(job, PRODUCT_LEAVES, shared);
    const struct cursor first = first_cursor(job, PRODUCT_LEAVES);
    struct pipeline pipeline = start_pipeline(memory, job, b);
    struct sums sums, left, stack[STACK_LEVELS];
    uint32_t top = 0;

    ROLLED
    for (uint32_t leaf = first.leaf;; leaf += 2) {
        const bool is_last = leaf + 2 >= first.leaves_end;

        EACH_SUM sums.at[i][j] = 0.0f;
        add_leaf(&sums, &pipeline, memory, job, b, samples_of_leaf(job.columns, leaf));
        if (leaf + 1 < first.leaves_end) {
            EACH_SUM left.at[i][j] = sums.at[i][j];
            EACH_SUM sums.at[i][j] = 0.0f;
            add_leaf(&sums, &pipeline, memory, job, b, samples_of_leaf(job.columns, leaf + 1));
            EACH_SUM sums.at[i][j] += left.at[i][j];
        }
        ROLLED
        for (uint32_t carry = (leaf & (job.part_leaves - 1)) / 2;
             is_last ? top > 0 : carry % 2 == 1; carry /= 2) {
            top--;
            EACH_SUM sums.at[i][j] += stack[top].at[i][j];
        }
        if (is_last)
            break;
        EACH_SUM stack[top].at[i][j] = sums.at[i][j];
        top++;
    }
    store_floats(memory, job, b, &sums);
}

#define TILE_KERNELS(name, own_rows, own_cols, down, across, depth, stages, blocks)                \
    KERNEL(plain_##name, product_job, THREADS, BLOCKS)                                             \
    {                                                                                              \
        multiply(memory, shared, job, PRODUCT_PLAIN);                                              \
    }                                                                                              \
    KERNEL(transposed_##name, product_job, THREADS, BLOCKS)                                        \
    {                                                                                              \
        multiply(memory, shared, job, PRODUCT_TRANSPOSED);                                         \
    }                                                                                              \
    KERNEL(window_##name, product_job, THREADS, BLOCKS)                                            \
    {                                                                                              \
        multiply(memory, shared, job, PRODUCT_WINDOW);                                             \
    }                                                                                              \
    KERNEL(leaves_##name, product_job, THREADS, LEAVES_BLOCKS)                                     \
    {                                                                                              \
        multiply_leaves(memory, shared, job);                                                      \
    }
TILE(TILE_KERNELS)
