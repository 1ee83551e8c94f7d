/* SPDX-License-Identifier: MIT */
/*
 * The matrix product `struct rows`, compiled once for each instruction set.  With BF16_PAIRS its
 * operands are words of two terms (rounding.h).
 *
 * DESIGN: a tile of ROWS x PANEL sums stays in registers while a block of terms goes by.  Between
 * blocks the sums wait in y, which changes no bit.  With many rows, a block of x is first packed
 * into contiguous panels that stay in the second-level cache.  With few rows that copy would cost
 * more than it saves, and x is read in place.
 */
#include "../../base/sizes.h"
#include "lanes.h"
#include "rounding.h"
#include "tiles.h"

#include <assert.h>

#if defined(__AVX512F__)
enum { ROWS = 12, WIDE = 2, STEPS = 4 };
#elif defined(__AVX2__)
enum { ROWS = 6, WIDE = 2, STEPS = 4 };
#elif defined(__aarch64__)
enum { ROWS = 6, WIDE = 4, STEPS = 1 };
#else
enum { ROWS = 2, WIDE = 2, STEPS = 1 };
#endif

enum {
    PANEL = WIDE * VEC,
    BASE_ROWS = 6, /* addressed from one pointer; x86 lacks the registers for twelve offsets */
    PREFETCHES = VEC == 16 ? 3 : 1, /* lines of a that STEPS terms use up */
    SINGLE_WIDE = 8,

    DIRECT_COLS = 32,
    DIRECT_TERMS = 144,
    STRIDED_TERMS = 64, /* if the terms of a are far apart ... */
    PAGED_TERMS = 128,  /* ... or a page apart, so that a is packed */
    COMPACT_FLOATS = 64,
    PAGE_FLOATS = 1024,

    PACKED_COLS = 256,
    PACKED_TERMS = 256,
    PACKED_ROWS = 48,
    PREFETCH_PASSES = VEC == 16 ? 1 : 4,      /* over the terms, by the tiles of those rows */
    PANEL_FLOATS = (PACKED_TERMS + 1) * PANEL /* packing may write a vector too many */
};

struct tile {
    const float *a, *x, *start;
    float *y;
    const size_t *a_at, *at; /* both or neither */
    size_t a_row, a_term, x_row, y_row;
    size_t terms;
    size_t cols; /* of a tile that is one vector wide */
    bool resumes;
    size_t merges;
    ptrdiff_t y_level;
    uintptr_t ahead, ahead_step; /* the address to prefetch; it may pass the end of a */
    const uintptr_t *lines;      /* to prefetch before that, from the last to the first */
    size_t line_count;
};

/* Known at compile time. */
struct shape {
    size_t rows, wide;
    bool indexed;
};

INLINE vec load(const struct tile *tile, const float *from, struct shape shape)
{
    return shape.wide == 1 ? vec_load_first(from, tile->cols) : vec_load(from);
}

/* In an unrolled loop gcc would move the sums from register to register. */
INLINE vec fma_in_place(vec a, vec b, vec sum)
{
#if defined(BF16_PAIRS)
    __asm__("vdpbf16ps %2, %1, %0" : "+v"(sum) : "v"(a), "v"(b));
    return sum;
#elif defined(__AVX2__)
    __asm__("vfmadd231ps %2, %1, %0" : "+v"(sum) : "v"(a), "v"(b));
    return sum;
#else
    return vec_fma(a, b, sum);
#endif
}

/* Of the rows of a, in bytes. */
struct offsets {
    size_t row[BASE_ROWS + 1];
};

INLINE const float *advance(const float *a, size_t bytes)
{
    return (const void *)((const char *)a + bytes);
}

INLINE void add_term(const struct tile *tile, const float *a, const struct offsets *offsets,
                     const float *x, vec sum[ROWS][WIDE], struct shape shape)
{
    vec in[WIDE];

    UNROLL
    for (size_t v = 0; v < shape.wide; v++)
        in[v] = load(tile, x + v * VEC, shape);
    UNROLL
    for (size_t i = 0; i < shape.rows; i++) {
        if (i == BASE_ROWS) {
            a = advance(a, offsets->row[BASE_ROWS]);
            OPAQUE(a);
        }
        const vec factor = vec_all(*advance(a, offsets->row[i % BASE_ROWS]));

        UNROLL
        for (size_t v = 0; v < shape.wide; v++)
            sum[i][v] = fma_in_place(factor, in[v], sum[i][v]);
    }
}

INLINE void add_terms(struct tile *tile, vec sum[ROWS][WIDE], struct shape shape)
{
    const float *a = tile->a, *x = tile->x;
    uintptr_t ahead = tile->ahead;
    const bool unrolls = STEPS > 1 && shape.rows * shape.wide > ROWS;
    size_t left = tile->terms, lines = tile->line_count;
    struct offsets offsets = {{0}};

    UNROLL
    for (size_t i = 1; i <= BASE_ROWS; i++) {
        size_t offset = offsets.row[i - 1] + tile->a_row * sizeof *a;

        OPAQUE(offset);
        offsets.row[i] = offset;
    }
    if (shape.indexed) {
        const size_t *a_end = tile->a_at + left, *x_end = tile->at + left;

        for (ptrdiff_t t = -(ptrdiff_t)left; t != 0; t++) {
            const float *column = a + a_end[t];

            OPAQUE(column);
            add_term(tile, column, &offsets, x + x_end[t], sum, shape);
        }
        return;
    }
    for (; unrolls && left >= STEPS && lines > 0; left -= STEPS) {
        prefetch(tile->lines[--lines]);
        UNROLL
        for (size_t k = 0; k < STEPS; k++, a += tile->a_term, x += tile->x_row) {
            OPAQUE(a);
            OPAQUE(x);
            add_term(tile, a, &offsets, x, sum, shape);
        }
    }
    tile->line_count = lines;
    for (; unrolls && left >= STEPS; left -= STEPS) {
        UNROLL
        for (size_t k = 0; k < STEPS; k++, a += tile->a_term, x += tile->x_row) {
            OPAQUE(a);
            OPAQUE(x);
            if (k < PREFETCHES)
                prefetch(ahead + 64 * k);
            add_term(tile, a, &offsets, x, sum, shape);
        }
        ahead += tile->ahead_step;
    }
    for (; left > 0; left--, a += tile->a_term, x += tile->x_row)
        add_term(tile, a, &offsets, x, sum, shape);
    tile->ahead = ahead;
}

/* One pointer walks down the rows.  Left alone, the compiler computes and spills an address for
 * every sum, which short sums pay for. */
INLINE float *next_row(float *row, size_t stride)
{
    row += stride;
    OPAQUE(row);
    return row;
}

#define EACH_SUM                                                                                   \
    UNROLL                                                                                         \
    for (size_t i = 0; i < shape.rows; i++)                                                        \
        UNROLL                                                                                     \
    for (size_t v = 0; v < shape.wide; v++)

#define EACH_SUM_AT(row, stride)                                                                   \
    UNROLL                                                                                         \
    for (size_t i = 0; i < shape.rows; i++, (row) = next_row(row, stride))                         \
        UNROLL                                                                                     \
    for (size_t v = 0; v < shape.wide; v++)

INLINE void run_tile(struct tile *tile, struct shape shape)
{
    vec sum[ROWS][WIDE];

    if (tile->resumes) {
        float *row = tile->y;

        EACH_SUM_AT(row, tile->y_row) sum[i][v] = load(tile, row + v * VEC, shape);
    } else if (tile->start != NULL) {
        EACH_SUM sum[i][v] = vec_all(tile->start[i]);
    } else {
        EACH_SUM sum[i][v] = vec_all(0.0f);
    }
    add_terms(tile, sum, shape);
    OPAQUE(tile); /* no address of y occupies a register during the loop */
    const size_t y_row = tile->y_row, cols = tile->cols;
    float *y = tile->y;

    for (size_t level = tile->merges; level > 0; level--) {
        y -= tile->y_level;
        float *row = y;

        EACH_SUM_AT(row, y_row) sum[i][v] += load(tile, row + v * VEC, shape);
    }
    if (shape.wide == 1) {
        EACH_SUM_AT(y, y_row) vec_store_first(y, sum[i][v], cols);
    } else {
        EACH_SUM_AT(y, y_row) vec_store(y + v * VEC, sum[i][v]);
    }
}

typedef void tile_fn(struct tile *tile);

#define TILE(name, rows, wide, indexed)                                                            \
    static void name##_##rows(struct tile *tile)                                                   \
    {                                                                                              \
        if ((rows) <= ROWS)                                                                        \
            run_tile(tile, (struct shape){rows, wide, indexed});                                   \
    }
/* A table by half the number of rows. */
#define TILES_OF(name, wide, indexed)                                                              \
    TILE(name, 1, wide, indexed)                                                                   \
    TILE(name, 2, wide, indexed)                                                                   \
    TILE(name, 4, wide, indexed)                                                                   \
    TILE(name, 6, wide, indexed)                                                                   \
    TILE(name, 8, wide, indexed)                                                                   \
    TILE(name, 12, wide, indexed)                                                                  \
    static tile_fn *const name[] = {name##_1, name##_2, name##_4, name##_6,                        \
                                    name##_8, NULL,     name##_12}

TILES_OF(wide_strided, WIDE, false);
TILES_OF(wide_indexed, WIDE, true);
TILES_OF(narrow_strided, 1, false);
TILES_OF(narrow_indexed, 1, true);

/* The height of the next tile.  Avoids a low last tile, and more rows in one cache set than it has
 * ways. */
INLINE size_t next_rows(size_t left, size_t a_row)
{
    if (ROWS == 12 && left >= 8)
        return left < 12 || left == 16 || a_row % 512 == 0 ? 8 : 12;
    if (ROWS >= 6 && left >= 4)
        return left < 6 || left == 8 ? 4 : 6;
    return left < 2 ? 1 : 2;
}

/* Some columns and some terms. */
struct block {
    const float *a; /* of the first row to do */
    const float *x;
    size_t x_panel; /* from one panel to the next */
    size_t cols;
    size_t y_at[PACKED_COLS / PANEL]; /* of each panel */
};

INLINE void run_panel(struct tile *tile, size_t rows, size_t cols)
{
    if (cols >= PANEL) {
        (tile->at ? wide_indexed : wide_strided)[rows / 2](tile);
        return;
    }
    for (size_t j = 0; j < cols; j += VEC, tile->x += VEC, tile->y += VEC) {
        tile->cols = vec_count(cols, j);
        (tile->at ? narrow_indexed : narrow_strided)[rows / 2](tile);
    }
}

INLINE void prefetch_result(const struct tile *tile, size_t rows)
{
    const float *y = tile->y - (ptrdiff_t)tile->merges * tile->y_level;

    for (size_t i = 0; i < rows; i++, y += tile->y_row) {
        for (size_t j = 0; j < PANEL; j += LANES)
            __builtin_prefetch(y + PANEL + j, 0, 2);
    }
}

INLINE void run_block(const struct rows *job, const struct block *block, struct tile *tile,
                      struct range range, bool prefetches)
{
    tile->a = block->a;
    for (size_t i = range.first, rows; i < range.end; i += rows, tile->a += rows * tile->a_row) {
        rows = next_rows(range.end - i, tile->a_row);
        tile->start = job->start == NULL ? NULL : job->start + i;
        for (size_t p = 0; p * PANEL < block->cols; p++) {
            tile->x = block->x + p * block->x_panel;
            tile->y = job->y + i * job->y_row + block->y_at[p];
            if (prefetches)
                prefetch_result(tile, rows);
            run_panel(tile, rows, block->cols - p * PANEL);
        }
    }
}

INLINE void set_terms(struct tile *tile, const struct rows *job, size_t first, size_t most)
{
    tile->terms = size_min(job->terms - first, most);
    tile->resumes = job->resumes || first > 0;
    tile->merges = first + tile->terms == job->terms ? job->merges : 0;
}

INLINE void init_tile(struct tile *tile, const struct rows *job)
{
    tile->a_at = tile->at = NULL;
    tile->a_row = job->a_row;
    tile->a_term = job->a_term;
    tile->x_row = job->x_row;
    tile->y_row = job->y_row;
    tile->y_level = job->y_level;
    tile->cols = VEC;
    tile->ahead = (uintptr_t)tile;
    tile->ahead_step = 0;
    tile->lines = job->lines;
    tile->line_count = job->line_count;
}

static void fill_offsets(size_t *at, size_t count, size_t step)
{
    for (size_t t = 0; t < count; t++)
        at[t] = t * step;
}

/* The terms of a transposed matrix are far apart and can all fall into one cache set, so it is
 * packed.  Few columns do not hide that copy; there the tiles prefetch the next rows to pack. */
static void run_transposed(const struct rows *job, struct block block, struct tile tile)
{
    _Alignas(64) float packed[PACKED_TERMS * PACKED_ROWS];
    const bool is_narrow = block.cols <= COMPACT_FLOATS;
    const float *a = block.a;
    size_t group = PACKED_ROWS;

    if (is_narrow)
        group /= PREFETCH_PASSES;
    tile.a_term = PACKED_ROWS;
    for (size_t i = 0; i < job->rows; i += group) {
        const size_t later = i + PACKED_ROWS;

        if (i % PACKED_ROWS == 0) {
            tiles_best()->copy(&(struct copy){packed, PACKED_ROWS, a + i, job->a_term, tile.terms,
                                              size_min(job->rows - i, PACKED_ROWS)});
        }
        if (is_narrow) {
            const size_t next =
                later < job->rows ? later : later - job->rows + tile.terms * job->a_term;

            tile.ahead = (uintptr_t)a + next * sizeof *a;
            tile.ahead_step = job->a_term * sizeof *a;
        }
        block.a = packed + i % PACKED_ROWS;
        run_block(job, &block, &tile, (struct range){i, size_min(i + group, job->rows)},
                  !is_narrow);
    }
}

/* ---------- x in place ---------- */

/* Weights that are used once come from memory.  The tiles prefetch them in address order, as fast
 * as they use them up: one tile ahead, or one block of terms if a is transposed. */
static void stream_a(struct tile *tile, const struct rows *job, const struct block *block)
{
    const size_t lead = job->a_term == 1 ? ROWS * job->a_row : tile->terms * job->a_term;

    tile->ahead = (uintptr_t)block->a + lead * sizeof(float);
    tile->ahead_step =
        STEPS * next_rows(job->rows, job->a_row) * sizeof(float) / div_ceil(block->cols, PANEL);
}

static void multiply_direct(const struct rows *job, size_t x_first, size_t y_first)
{
    const size_t cols = job->at == NULL ? COMPACT_FLOATS : DIRECT_COLS;
    const bool packs_a = job->at == NULL && job->a_row == 1 && job->a_term >= PAGE_FLOATS;
    size_t terms = DIRECT_TERMS, even[DIRECT_TERMS];
    struct block block;
    struct tile tile;

    init_tile(&tile, job);
    if (packs_a)
        terms = PAGED_TERMS;
    else if (job->at == NULL && job->x_row <= COMPACT_FLOATS)
        terms = job->a_term > COMPACT_FLOATS ? STRIDED_TERMS : job->terms + 1;
    if (job->at != NULL && job->a_at == NULL)
        fill_offsets(even, size_min(terms, job->terms), job->a_term);
    if (job->next_x != NULL) {
        tile.ahead = (uintptr_t)job->next_x;
        tile.ahead_step = STEPS * PANEL * sizeof(float) / div_ceil(job->rows, ROWS);
    }
    block.x_panel = PANEL;
    for (size_t j = 0; j < job->cols; j += cols) {
        block.cols = size_min(job->cols - j, cols);
        for (size_t p = 0; p < COMPACT_FLOATS / PANEL; p++)
            block.y_at[p] = y_first + j + p * PANEL;
        for (size_t t = 0; t == 0 || t < job->terms; t += terms) {
            set_terms(&tile, job, t, terms);
            block.a = job->a + (job->a_at == NULL ? t * job->a_term : 0);
            block.x = job->x + x_first + j + (job->at == NULL ? t * job->x_row : 0);
            if (job->at != NULL) {
                tile.at = job->at + t;
                tile.a_at = job->a_at == NULL ? even : job->a_at + t;
            } else if (job->streams) {
                stream_a(&tile, job, &block);
            }
            if (packs_a)
                run_transposed(job, block, tile);
            else
                run_block(job, &block, &tile, (struct range){0, job->rows}, false);
        }
    }
}

/* ---------- x packed ---------- */

/* Columns that are contiguous both in x and in a panel: at most a vector. */
struct piece {
    size_t from, to, count;
};

/* Columns are counted across runs.  Also fills block->y_at.  Returns the number of pieces. */
static size_t find_pieces(const struct rows *job, size_t first, struct block *block,
                          struct piece *pieces)
{
    size_t run = first / job->cols, col = first % job->cols, count = 0;

    for (size_t j = 0, len; j < block->cols; j += len) {
        len = size_min(VEC - j % VEC, job->cols - col);
        if (j % PANEL == 0)
            block->y_at[j / PANEL] = run * job->y_run + col;
        pieces[count++] =
            (struct piece){run * job->x_run + col, j / PANEL * PANEL_FLOATS + j % PANEL, len};
        col += len;
        if (col == job->cols) {
            col = 0;
            run++;
        }
    }
    return count;
}

INLINE const float *x_of_term(const struct rows *job, size_t t)
{
    return job->x + (job->at == NULL ? t * job->x_row : job->at[t]);
}

static void pack_x(const struct rows *job, struct range terms, const struct piece *pieces,
                   size_t count, float *to)
{
    for (size_t t = terms.first; t < terms.end; t++, to += PANEL) {
        const float *x = x_of_term(job, t), *later = x_of_term(job, size_min(t + 3, terms.end - 1));

        for (const struct piece *p = pieces; p < pieces + count; p++) {
            __builtin_prefetch(later + p->from, 0, 2);
            vec_store(to + p->to, p->count == VEC ? vec_load(x + p->from)
                                                  : vec_load_first(x + p->from, p->count));
        }
    }
}

static __attribute__((noinline)) void multiply_packed(const struct rows *job, size_t all_cols)
{
    _Alignas(64) float panels[PACKED_COLS / PANEL * PANEL_FLOATS];
    const size_t cols = even_block(all_cols, PACKED_COLS, PANEL);
    const size_t terms = even_block(job->terms, PACKED_TERMS, LANES);
    struct block block = {.x = panels, .x_panel = PANEL_FLOATS};
    struct piece pieces[PACKED_COLS];
    size_t even[PACKED_TERMS];
    struct tile tile;

    assert(all_cols == job->cols || job->y_run == job->cols || job->cols % PANEL == 0);
    init_tile(&tile, job);
    tile.x_row = PANEL;
    if (job->a_at != NULL) {
        fill_offsets(even, terms, PANEL);
        tile.at = even;
    }
    for (size_t j = 0; j < all_cols; j += cols) {
        block.cols = size_min(all_cols - j, cols);
        const size_t count = find_pieces(job, j, &block, pieces);

        for (size_t t = 0; t < job->terms; t += terms) {
            set_terms(&tile, job, t, terms);
            pack_x(job, (struct range){t, t + tile.terms}, pieces, count, panels);
            block.a = job->a + (job->a_at == NULL ? t * job->a_term : 0);
            tile.a_at = job->a_at == NULL ? NULL : job->a_at + t;
            if (job->a_at == NULL && job->a_row == 1 && job->a_term > COMPACT_FLOATS)
                run_transposed(job, block, tile);
            else
                run_block(job, &block, &tile, (struct range){0, job->rows}, true);
        }
    }
}

static bool should_pack(const struct rows *job)
{
    if (job->terms == 0 || job->rows <= 24)
        return false;
    if (job->at == NULL)
        return job->x_row > COMPACT_FLOATS;
    /* In place, every DIRECT_COLS columns read all of a, and short runs leave vectors empty. */
    return job->rows > 96 || job->cols % DIRECT_COLS != 0;
}

/* ---------- a single row ---------- */

/* Where some vectors of the row begin. */
struct vectors {
    const float *x[SINGLE_WIDE];
    float *y[SINGLE_WIDE];
};

#define EACH_VECTOR                                                                                \
    UNROLL                                                                                         \
    for (size_t v = 0; v < SINGLE_WIDE; v++)

INLINE void run_vectors(const struct rows *job, const struct vectors *vectors)
{
    vec sum[SINGLE_WIDE];

    EACH_VECTOR sum[v] = vec_all(job->start == NULL ? 0.0f : *job->start);
    for (size_t t = 0; t < job->terms; t++) {
        const vec factor = vec_all(job->a[job->a_at == NULL ? t * job->a_term : job->a_at[t]]);

        EACH_VECTOR sum[v] = fma_in_place(factor, vec_load(vectors->x[v] + job->at[t]), sum[v]);
    }
    EACH_VECTOR vec_store(vectors->y[v], sum[v]);
}

/* A depthwise convolution has no other rows to hide the latency of a multiply-add, so a tile takes
 * more vectors, across the runs.  The last vector of a run overlaps the one before it, and the last
 * tile repeats a vector.  Both compute some results twice. */
static void multiply_single(const struct rows *shared)
{
    const struct rows job = *shared;
    const size_t last = job.cols - VEC;
    const float *x = job.x;
    float *y = job.y;

    for (size_t runs = size_max(job.runs, 1), col = 0; runs > 0;) {
        struct vectors vectors;

        EACH_VECTOR
        {
            vectors.x[v] = x + size_min(col, last);
            vectors.y[v] = y + size_min(col, last);
            if (col < last) {
                col += VEC;
            } else if (runs > 1) {
                runs--;
                col = 0;
                x += job.x_run;
                y += job.y_run;
            } else {
                runs = 0;
            }
        }
        run_vectors(&job, &vectors);
    }
}

static bool is_single(const struct rows *job)
{
    return job->rows == 1 && job->at != NULL && job->cols >= VEC && !job->resumes &&
           job->merges == 0;
}

/* ---------- any ---------- */

void FOR_ISA(rows)(const struct rows *job)
{
    const size_t runs = size_max(job->runs, 1);

    if (is_single(job)) {
        multiply_single(job);
        return;
    }
    if (should_pack(job)) {
        multiply_packed(job, runs * job->cols);
        return;
    }
    for (size_t run = 0; run < runs; run++)
        multiply_direct(job, run * job->x_run, run * job->y_run);
}
