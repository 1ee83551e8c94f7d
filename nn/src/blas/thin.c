/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: there are two kernels.  A *tile* keeps a few rows of C in registers, and adds an element
 * of A times a row of B to each.  It needs several columns to fill its vectors.  With fewer, *dots*
 * run their vectors along the rows of A, and add the lanes at the end.  If A is the small operand
 * and B's columns are contiguous, or the reverse, they compute the transposed product B'A'.
 * A single row of C is too little work for a tile, so it takes whole rows of B instead.
 */
#include "thin.h"

#include "../base/sizes.h"
#include "nn/internal/ordered.h"
#include "ordered.h"
#include "thin_lanes.h"

#include <assert.h>

enum {
    LINE_LEN = 64,
    LINE = LINE_LEN / sizeof(real),
    ROWS_MAX = 8,
    WIDE = REGISTERS / 8, /* the vectors in a row of a tile, or in a group of dots */
    COLUMNS = WIDE * VEC,
    PANEL_ELEMENTS = 256 * COLUMNS, /* of B, which tiles or dots use again and again */
    TERMS_MAX = 512,                /* in one chain of additions */
    STREAMED_TERMS = 8,             /* rows of a large B that are read side by side */
    ROW_COLUMNS_MIN = 1024,         /* the CPU's own prefetching follows such rows */
    BAND_ROWS = 512,                /* of A, which stay in the cache for all columns */
    COPY_ROWS_MIN = 24,             /* with so many, an aligned copy of the panel pays */
    UNROLLED_TERMS = 4,
    DOT_ROWS = 4,
    DOT_VECTORS_MAX = VEC / 2,
    DOT_TERMS_PER_VECTOR = 8, /* shorter dots spend their time adding the lanes */
    DOT_AHEAD_LEN_MIN = 4096,
    TRANSPOSED_ELEMENTS = 512 * THIN_VECTORS_MAX
};

/* Element (i, j) is at [i * row + j * column]. */
struct strides {
    size_t row, column;
};

struct product {
    size_t m, n, k;
    const real *a, *b;
    real *c;
    struct strides of_a, of_b, of_c;
    bool adds, is_symmetric;
};

/* Known at compile time. */
struct shape {
    size_t rows, wide;
    bool is_full; /* the last vector has all its lanes; false: that is unknown */
};

/* ---------- tiles ---------- */

struct tile {
    const real *a, *b;
    real *c;
    struct strides of_a;
    size_t b_row, c_row, terms;
    size_t last_lanes; /* of the last vector in a row */
    bool adds;
    /* For each LINE terms, it prefetches one line for each row.  These are in bytes. */
    uintptr_t ahead, ahead_row, ahead_step;
};

INLINE void store_tile(const struct tile *tile, vec sums[ROWS_MAX][WIDE], struct shape shape)
{
    const lane_mask mask = first_lanes(tile->last_lanes);
    const bool adds = tile->adds, is_full = tile->last_lanes == VEC;
    const size_t c_row = tile->c_row;
    real *c = tile->c;

    UNROLL
    for (size_t i = 0; i < shape.rows; i++, c += c_row) {
        UNROLL
        for (size_t v = 0; v < shape.wide; v++) {
            real *to = c + v * VEC;

            if (v + 1 < shape.wide || is_full)
                vec_store(to, adds ? sums[i][v] + vec_load(to) : sums[i][v]);
            else
                vec_store_some(to, mask, adds ? sums[i][v] + vec_load_some(to, mask) : sums[i][v]);
        }
    }
}

INLINE void add_term(const struct tile *tile, const real *a, const real *b,
                     vec sums[ROWS_MAX][WIDE], struct shape shape)
{
    const real *last = b + (shape.wide - 1) * VEC;
    vec row[WIDE];

    UNROLL
    for (size_t v = 0; v + 1 < shape.wide; v++)
        row[v] = vec_load(b + v * VEC);
    row[shape.wide - 1] =
        shape.is_full ? vec_load(last) : vec_load_some(last, first_lanes(tile->last_lanes));
    UNROLL
    for (size_t i = 0; i < shape.rows; i++) {
        const vec factor = vec_all(a[i * tile->of_a.row]);

        UNROLL
        for (size_t v = 0; v < shape.wide; v++)
            sums[i][v] = vec_fma(factor, row[v], sums[i][v]);
    }
}

/* Adds the next `count` terms, and moves both operands past them. */
INLINE void add_terms(const struct tile *tile, const real **a, const real **b, size_t count,
                      vec sums[ROWS_MAX][WIDE], struct shape shape)
{
    UNROLL
    for (size_t t = 0; t < count; t++) {
        __asm__("" : "+r"(*a)); /* gcc would keep a pointer for each row, and spill some */
        add_term(tile, *a, *b, sums, shape);
        *a += tile->of_a.column;
        *b += tile->b_row;
    }
}

INLINE void run_tile(const struct tile *tile, struct shape shape)
{
    const real *a = tile->a, *b = tile->b;
    uintptr_t ahead = tile->ahead;
    vec sums[ROWS_MAX][WIDE];

    UNROLL
    for (size_t i = 0; i < shape.rows; i++) {
        UNROLL
        for (size_t v = 0; v < shape.wide; v++)
            sums[i][v] = vec_all(0);
    }
    for (size_t i = 0; shape.is_full && i < shape.rows; i++) {
        prefetch_near((uintptr_t)(tile->c + i * tile->c_row));
        prefetch_near((uintptr_t)(tile->c + i * tile->c_row + COLUMNS - 1));
    }
    for (size_t first = 0; first < tile->terms; first += LINE, ahead += tile->ahead_step) {
        size_t left = size_min(LINE, tile->terms - first);

        UNROLL
        for (size_t i = 0; i < shape.rows; i++)
            prefetch(ahead + i * tile->ahead_row);
        for (; shape.is_full && left >= UNROLLED_TERMS; left -= UNROLLED_TERMS)
            add_terms(tile, &a, &b, UNROLLED_TERMS, sums, shape);
        for (; left > 0; left--)
            add_terms(tile, &a, &b, 1, sums, shape);
    }
    __asm__("" : "+r"(tile)); /* no address in C occupies a register during the loop */
    store_tile(tile, sums, shape);
}

typedef void tile_fn(const struct tile *tile);

/* The sums take three quarters of the registers at most. */
#define FITS(rows, wide) ((wide) <= WIDE && (rows) * (wide) <= REGISTERS * 3 / 4)
#define TILE(rows, wide)                                                                           \
    static void tile_##rows##_##wide(const struct tile *tile)                                      \
    {                                                                                              \
        if (FITS(rows, wide))                                                                      \
            run_tile(tile, (struct shape){rows, wide, false});                                     \
    }
#define TILES(rows)                                                                                \
    TILE(rows, 1)                                                                                  \
    TILE(rows, 2)                                                                                  \
    TILE(rows, 3)                                                                                  \
    TILE(rows, 4)                                                                                  \
    static tile_fn *const tiles_##rows[] = {tile_##rows##_1, tile_##rows##_2, tile_##rows##_3,     \
                                            tile_##rows##_4}

TILES(1);
TILES(2);
TILES(3);
TILES(4);
TILES(6);
TILES(8);

/* Nearly all tiles of a large product have this shape. */
static void full_tile(const struct tile *tile)
{
    run_tile(tile, (struct shape){6, WIDE, true});
}

/* By rows, and then by vectors less one. */
static tile_fn *const *const tiles[] = {
    [1] = tiles_1, [2] = tiles_2, [3] = tiles_3, [4] = tiles_4, [6] = tiles_6, [8] = tiles_8};

/* It avoids a low last tile, whose few sums would wait for each other. */
static size_t next_rows(size_t left, size_t wide)
{
    if (left >= 8 && FITS(8, wide))
        return 8;
    if (left >= 6 && left != 8)
        return 6;
    return size_min(left, 4);
}

/* A range of rows, columns and terms of the product. */
struct part {
    size_t top, rows, left, columns, first, terms;
};

static void copy_panel(const struct product *product, const struct part *part, size_t width,
                       real *panel)
{
    const struct strides of_b = product->of_b;
    const real *b = product->b + part->first * of_b.row + part->left * of_b.column;
    const size_t last = width - VEC, later = part->terms * of_b.row * sizeof(real);
    const lane_mask mask = first_lanes(part->columns - last);

    if (of_b.column != 1) {
        for (size_t j = 0; j < part->columns; j++)
            for (size_t t = 0; t < part->terms; t++)
                panel[t * width + j] = b[t * of_b.row + j * of_b.column];
        return;
    }
    for (size_t t = 0; t < part->terms; t++, b += of_b.row, panel += width) {
        for (size_t j = 0; j < width; j += LINE)
            prefetch((uintptr_t)(b + j) + later);
        for (size_t j = 0; j < last; j += VEC)
            vec_store(panel + j, vec_load(b + j));
        vec_store(panel + last, vec_load_some(b + last, mask));
    }
}

/* If A has contiguous rows, a tile prefetches later ones.  Otherwise the tiles of a panel together
 * prefetch the next terms of A. */
static void set_prefetch(struct tile *tile, size_t row, size_t rows)
{
    const size_t a_row = tile->of_a.row * sizeof(real), a_term = tile->of_a.column * sizeof(real);

    if (tile->of_a.column == 1) {
        const size_t rows_ahead = tile->terms * sizeof(real) >= 1024 ? ROWS_MAX : 4 * ROWS_MAX;

        tile->ahead = (uintptr_t)tile->a + rows_ahead * a_row;
        tile->ahead_row = a_row;
        tile->ahead_step = LINE_LEN;
    } else {
        const uintptr_t start = (uintptr_t)(tile->a - row) + tile->terms * a_term;

        tile->ahead = start + row * div_ceil(tile->terms, LINE) * LINE_LEN;
        tile->ahead_row = LINE_LEN;
        tile->ahead_step = rows * LINE_LEN;
    }
}

/* Of the B that few rows are multiplied by: the same columns of the next terms. */
INLINE void prefetch_terms(const struct tile *tile, size_t columns)
{
    const size_t b_row = tile->b_row * sizeof(real);
    uintptr_t row = (uintptr_t)tile->b + tile->terms * b_row;

    for (size_t t = 0; t < tile->terms; t++, row += b_row)
        for (size_t j = 0; j < columns; j += LINE)
            prefetch(row + j * sizeof(real));
}

INLINE void multiply_panel(const struct product *product, const struct part *part, real *panel)
{
    const size_t wide = div_ceil(part->columns, VEC);
    const real *a = product->a + part->first * product->of_a.column;
    struct tile tile = {.b = product->b + part->first * product->of_b.row + part->left,
                        .of_a = product->of_a,
                        .b_row = product->of_b.row,
                        .c_row = product->of_c.row,
                        .terms = part->terms,
                        .last_lanes = part->columns - (wide - 1) * VEC,
                        .adds = product->adds || part->first > 0};
    const bool is_packed = product->k == part->terms && tile.b_row == wide * VEC &&
                           (uintptr_t)tile.b % sizeof(vec) == 0;
    size_t end = part->top + part->rows;

    if (product->is_symmetric)
        end = size_min(end, part->left + part->columns);
    if (product->of_b.column != 1 || (part->rows >= COPY_ROWS_MIN && !is_packed)) {
        copy_panel(product, part, wide * VEC, panel);
        tile.b = panel;
        tile.b_row = wide * VEC;
    } else if (product->k > part->terms) {
        prefetch_terms(&tile, part->columns);
    }
    for (size_t i = part->top, rows; i < end; i += rows) {
        rows = next_rows(end - i, wide);
        tile.a = a + i * product->of_a.row;
        tile.c = product->c + i * product->of_c.row + part->left;
        set_prefetch(&tile, i, rows);
        (rows == 6 && part->columns == COLUMNS ? full_tile : tiles[rows][wide - 1])(&tile);
    }
}

/* Adds these rows of B, each times its element of A, to the only row of C.  It rounds as a tile
 * does. */
INLINE void add_rows(struct product product, size_t first, size_t terms)
{
    const size_t whole = product.n - product.n % VEC, b_row = product.of_b.row;
    const lane_mask mask = first_lanes(product.n % VEC);
    const bool adds = product.adds || first > 0;
    const real *b = product.b + first * b_row;
    vec factors[STREAMED_TERMS];

    UNROLL
    for (size_t t = 0; t < STREAMED_TERMS; t++)
        factors[t] = vec_all(t < terms ? product.a[(first + t) * product.of_a.column] : 0);
    for (size_t j = 0; j < whole; j += VEC) {
        vec sum = vec_all(0);

        UNROLL
        for (size_t t = 0; t < STREAMED_TERMS; t++) {
            if (t < terms)
                sum = vec_fma(factors[t], vec_load(b + t * b_row + j), sum);
        }
        vec_store(product.c + j, adds ? sum + vec_load(product.c + j) : sum);
    }
    if (whole == product.n)
        return;
    real *last = product.c + whole;
    vec sum = vec_all(0);

    for (size_t t = 0; t < terms; t++)
        sum = vec_fma(factors[t], vec_load_some(b + t * b_row + whole, mask), sum);
    vec_store_some(last, mask, adds ? sum + vec_load_some(last, mask) : sum);
}

static void multiply_row(const struct product *product)
{
    size_t first = 0;

    for (; first + STREAMED_TERMS <= product->k; first += STREAMED_TERMS)
        add_rows(*product, first, STREAMED_TERMS);
    if (first < product->k)
        add_rows(*product, first, product->k - first);
}

/* The rows of C must be contiguous.  Each chain of additions has this many terms. */
static void multiply_chains(const struct product *product, real *panel, size_t terms)
{
    struct part part;

    for (part.top = 0; part.top < product->m; part.top += BAND_ROWS) {
        part.rows = size_min(BAND_ROWS, product->m - part.top);
        for (part.first = 0; part.first < product->k; part.first += terms) {
            part.terms = size_min(terms, product->k - part.first);
            for (part.left = 0; part.left < product->n; part.left += COLUMNS) {
                part.columns = size_min(COLUMNS, product->n - part.left);
                multiply_panel(product, &part, panel);
            }
        }
    }
}

static void multiply_tiles(const struct product *product, real *panel)
{
    const bool streams_b = product->m <= THIN_VECTORS_MAX;
    const size_t usual_terms = product->n <= COLUMNS / 2 ? TERMS_MAX : PANEL_ELEMENTS / COLUMNS;

    assert(product->k > 0); /* the first term overwrites C */
    if (product->m == 1 && product->n >= ROW_COLUMNS_MIN && product->of_b.column == 1)
        multiply_row(product);
    else
        multiply_chains(product, panel, streams_b ? STREAMED_TERMS : usual_terms);
}

static void multiply_ordered(const struct product *product, real *panel)
{
    static_assert(NN_CHAIN_TERMS * COLUMNS <= PANEL_ELEMENTS, "the panel holds a chain");

    multiply_chains(product, panel, NN_CHAIN_TERMS);
}

/* For a C of at most THIN_VECTORS_MAX rows whose columns are contiguous instead. */
static void multiply_tiles_transposed(const struct product *product, real *panel)
{
    _Alignas(LINE_LEN) real sums[TRANSPOSED_ELEMENTS];
    const size_t columns = TRANSPOSED_ELEMENTS / product->m / COLUMNS * COLUMNS;
    struct product piece = *product;

    piece.c = sums;
    piece.of_c = (struct strides){columns, 1};
    piece.adds = piece.is_symmetric = false;
    for (size_t left = 0; left < product->n; left += columns) {
        piece.n = size_min(columns, product->n - left);
        piece.b = product->b + left * product->of_b.column;
        multiply_tiles(&piece, panel);
        for (size_t i = 0; i < piece.m; i++) {
            for (size_t j = 0; j < piece.n; j++) {
                real *to = product->c + i * product->of_c.row + (left + j) * product->of_c.column;

                *to = sums[i * columns + j] + (product->adds ? *to : 0);
            }
        }
    }
}

/* ---------- dots ---------- */

/* Here and below, the rows of A and the columns of B are contiguous. */
INLINE void add_products(const struct product *product, size_t at, lane_mask mask, vec *sums,
                         struct shape shape)
{
    const size_t group_len = shape.rows * product->of_a.row * sizeof(real);
    vec columns[WIDE];

    UNROLL
    for (size_t j = 0; j < shape.wide; j++)
        columns[j] = vec_load_some(product->b + j * product->of_b.column + at, mask);
    UNROLL
    for (size_t i = 0; i < shape.rows; i++) {
        const real *row = product->a + i * product->of_a.row + at;
        const vec terms = vec_load_some(row, mask);

        if (shape.rows > 1)
            prefetch_near((uintptr_t)row + size_max(group_len, DOT_AHEAD_LEN_MIN));
        UNROLL
        for (size_t j = 0; j < shape.wide; j++)
            sums[i * shape.wide + j] = vec_fma(terms, columns[j], sums[i * shape.wide + j]);
    }
}

/* The lanes are the group's elements of C from `first` on, row by row. */
INLINE void store_dots(const struct product *product, vec dots, size_t first, size_t lanes,
                       struct shape shape)
{
    const struct strides of_c = product->of_c;

    if (of_c.row == shape.wide && (shape.wide == 1 || of_c.column == 1)) {
        const lane_mask mask = first_lanes(lanes);
        real *to = product->c + first;

        vec_store_some(to, mask, dots + (product->adds ? vec_load_some(to, mask) : vec_all(0)));
        return;
    }
    UNROLL
    for (size_t lane = 0; lane < lanes; lane++) {
        const size_t i = (first + lane) / shape.wide, j = (first + lane) % shape.wide;
        real *to = product->c + i * of_c.row + j * of_c.column;

        *to = dots[lane] + (product->adds ? *to : 0);
    }
}

INLINE void run_dots(const struct product *product, struct shape shape)
{
    const size_t rest = product->k % VEC, count = shape.rows * shape.wide;
    vec sums[DOT_ROWS * WIDE]; /* (rows, wide) */

    UNROLL
    for (size_t i = 0; i < count; i++)
        sums[i] = vec_all(0);
    for (size_t at = 0; at < product->k - rest; at += VEC)
        add_products(product, at, first_lanes(VEC), sums, shape);
    if (rest > 0)
        add_products(product, product->k - rest, first_lanes(rest), sums, shape);
    UNROLL
    for (size_t first = 0; first < count; first += VEC) {
        const size_t lanes = size_min(VEC, count - first);

        store_dots(product, vec_sums(sums + first, lanes), first, lanes, shape);
    }
}

/* Computes this many rows of C. */
INLINE void run_dot_rows(struct product group, size_t rows)
{
    size_t left = group.n;

    for (; left >= WIDE; left -= WIDE) {
        run_dots(&group, (struct shape){rows, WIDE, false});
        group.b += WIDE * group.of_b.column;
        group.c += WIDE * group.of_c.column;
    }
    if (left == 1)
        run_dots(&group, (struct shape){rows, 1, false});
    else if (WIDE > 2 && left == 2)
        run_dots(&group, (struct shape){rows, 2, false});
    else if (WIDE > 3 && left == 3)
        run_dots(&group, (struct shape){rows, 3, false});
}

static void run_all_dots(struct product rest)
{
    for (size_t rows; rest.m > 0; rest.m -= rows) {
        rows = rest.m >= DOT_ROWS ? DOT_ROWS : 1;
        if (rows == DOT_ROWS)
            run_dot_rows(rest, DOT_ROWS);
        else
            run_dot_rows(rest, 1);
        rest.a += rows * rest.of_a.row;
        rest.c += rows * rest.of_c.row;
    }
}

/* For at most THIN_VECTORS_MAX columns, and an A with contiguous rows. */
static void multiply_dots(const struct product *product, real *panel)
{
    const size_t terms = size_min(PANEL_ELEMENTS / product->n / LINE * LINE, TERMS_MAX * VEC);
    struct product piece = *product;

    for (size_t first = 0; first < product->k; first += terms, piece.adds = true) {
        const real *b = product->b + first * product->of_b.row;

        piece.k = size_min(terms, product->k - first);
        piece.a = product->a + first;
        piece.b = b;
        if (product->of_b.row != 1) {
            piece.b = panel;
            piece.of_b = (struct strides){1, div_ceil(piece.k, LINE) * LINE};
            for (size_t j = 0; j < piece.n; j++)
                for (size_t t = 0; t < piece.k; t++)
                    panel[j * piece.of_b.column + t] =
                        b[t * product->of_b.row + j * product->of_b.column];
        }
        run_all_dots(piece);
    }
}

/* ---------- the choice ---------- */

static struct strides strides_of(size_t stride, bool is_transposed)
{
    return is_transposed ? (struct strides){1, stride} : (struct strides){stride, 1};
}

static struct product product_of(const struct nn_products *products, bool swaps)
{
    const struct nn_gemm *gemm = &products->first;
    const struct strides of_a = strides_of(gemm->lda, gemm->transpose_a != swaps);
    const struct strides of_b = strides_of(gemm->ldb, gemm->transpose_b != swaps);

    return (struct product){.m = swaps ? gemm->n : gemm->m,
                            .n = swaps ? gemm->m : gemm->n,
                            .k = gemm->k,
                            .a = swaps ? gemm->b : gemm->a,
                            .b = swaps ? gemm->a : gemm->b,
                            .c = gemm->c,
                            .of_a = swaps ? of_b : of_a,
                            .of_b = swaps ? of_a : of_b,
                            .of_c = strides_of(gemm->ldc, swaps),
                            .adds = products->adds,
                            .is_symmetric = products->is_symmetric};
}

struct method {
    void (*multiply)(const struct product *product, real *panel);
    bool swaps; /* it computes B'A' */
};

static bool suits_dots(size_t vectors, size_t vectors_max, size_t terms)
{
    return vectors <= vectors_max && terms >= DOT_TERMS_PER_VECTOR * vectors;
}

static struct method method_for(const struct nn_gemm *gemm)
{
    const bool has_few_columns = gemm->n <= THIN_VECTORS_MAX && gemm->n <= gemm->m;

    if (gemm->n <= gemm->m && !gemm->transpose_a && suits_dots(gemm->n, DOT_VECTORS_MAX, gemm->k))
        return (struct method){multiply_dots, false};
    if (gemm->m <= gemm->n && gemm->transpose_b && suits_dots(gemm->m, THIN_VECTORS_MAX, gemm->k))
        return (struct method){multiply_dots, true};
    if (has_few_columns && gemm->transpose_a && gemm->m > THIN_VECTORS_MAX)
        return (struct method){multiply_tiles_transposed, true};
    return (struct method){multiply_tiles, false};
}

INLINE void multiply_all(const struct nn_products *products, struct method method)
{
    _Alignas(LINE_LEN) real panel[PANEL_ELEMENTS];
    const size_t a_step = (method.swaps ? products->b_step : products->a_step) / sizeof(real);
    const size_t b_step = (method.swaps ? products->a_step : products->b_step) / sizeof(real);
    struct product product = product_of(products, method.swaps);

    for (size_t i = 0; i < products->count; i++) {
        method.multiply(&product, panel);
        product.a += a_step;
        product.b += b_step;
        product.c += products->c_step / sizeof(real);
    }
}

void THIN(const struct nn_products *products)
{
    multiply_all(products, method_for(&products->first));
}

void ORDERED(const struct nn_products *products)
{
    multiply_all(products, (struct method){multiply_ordered, false});
}
