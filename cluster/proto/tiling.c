/* SPDX-License-Identifier: MIT */
#include <cluster/proto/tiling.h>

#include <string.h>

enum { ALIGNMENT = 16, ALIGNED_FROM = 256, TILE_COST_MIN = 1 << 24 };

static uint64_t ceil_div(uint64_t a, uint64_t b)
{
    return (a + b - 1) / b;
}

static uint64_t min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t tiling_count(const struct block *whole, struct tiling tiling)
{
    return ceil_div(whole->batch, tiling.batch) * ceil_div(whole->m, tiling.m) *
           ceil_div(whole->n, tiling.n);
}

/* `first` is the tile's first row for A, and its first column for B. */
static struct panel operand_panel(const struct block *whole, const struct block *part,
                                  enum block_side side, uint64_t matrix, uint64_t first)
{
    const size_t item = block_item(whole), k = whole->k, len = block_len(whole, side);
    const size_t all = side == BLOCK_A ? whole->m : whole->n;
    const size_t some = side == BLOCK_A ? part->m : part->n;
    const size_t batch = whole->broadcast[side] ? 1 : part->batch;
    const size_t start = whole->broadcast[side] ? 0 : matrix * all * k * item;

    if (whole->op == (side == BLOCK_A ? BLOCK_COMBINE : BLOCK_INFER))
        return (struct panel){0, 1, len, len};
    if (whole->transposed[side] == (side == BLOCK_B))
        return (struct panel){start + first * k * item, batch * some, k * item, k * item};
    return (struct panel){start + first * item, batch * k, some * item, all * item};
}

struct tile tiling_at(const struct block *whole, struct tiling tiling, uint64_t idx)
{
    const uint64_t down = ceil_div(whole->m, tiling.m), across = ceil_div(whole->n, tiling.n);
    const uint64_t row = idx % down * tiling.m, column = idx / down % across * tiling.n;
    const uint64_t matrix = idx / down / across * tiling.batch;
    const size_t item = block_item(whole);
    struct block part = *whole;

    part.batch = min(tiling.batch, whole->batch - matrix);
    part.m = min(tiling.m, whole->m - row);
    part.n = min(tiling.n, whole->n - column);
    return (struct tile){part,
                         whole->op == BLOCK_COMBINE ? column : row,
                         (whole->op == BLOCK_COMBINE ? column + part.n : row + part.m) - 1,
                         {operand_panel(whole, &part, BLOCK_A, matrix, row),
                          operand_panel(whole, &part, BLOCK_B, matrix, column),
                          {((matrix * whole->m + row) * whole->n + column) * item,
                           part.batch * part.m, part.n * item, whole->n * item}}};
}

static uint64_t part_of(uint64_t all, uint64_t parts)
{
    const uint64_t part = ceil_div(all, parts);

    return part < ALIGNED_FROM ? part : min(all, ceil_div(part, ALIGNMENT) * ALIGNMENT);
}

struct tiling tiling_grid(const struct block *whole, uint64_t rows, uint64_t columns)
{
    return (struct tiling){1, part_of(whole->m, rows), part_of(whole->n, columns)};
}

struct tiling tiling_even(const struct block *whole, uint64_t parts)
{
    const double worth = 1 + block_cost(whole) / TILE_COST_MIN;
    uint64_t columns = 1;

    if ((double)parts > worth)
        parts = (uint64_t)worth;
    if (whole->batch >= parts)
        return (struct tiling){ceil_div(whole->batch, parts), whole->m, whole->n};
    parts = ceil_div(parts, whole->batch);
    /* BLAS repacks A once per column of tiles and B once per row. */
    for (uint64_t i = 2; i <= min(parts, whole->n) && whole->op != BLOCK_INFER; i++) {
        if (parts % i == 0 &&
            i * whole->m + parts / i * whole->n < columns * whole->m + parts / columns * whole->n)
            columns = i;
    }
    return tiling_grid(whole, parts / columns, columns);
}

const uint8_t *tile_row(const struct tile *tile, const struct block_data *data,
                        enum block_side side, size_t row)
{
    const struct panel *panel = &tile->panels[side];
    const uint8_t *base = side == BLOCK_C ? data->c : data->operands[side];

    if (side == BLOCK_B && data->terms)
        return (const uint8_t *)data->terms[row] + panel->offset;
    return base + panel->offset + row * panel->stride;
}

/* How many of `len` bytes from `at` on lie together. */
static size_t run_len(const struct panel *panel, const struct block_data *data, size_t at,
                      size_t len)
{
    if (panel->row_len == panel->stride && !data->terms)
        return len;
    return min(len, panel->row_len - at % panel->row_len);
}

void tile_read(const struct tile *tile, const struct block_data *data, enum block_side side,
               size_t at, uint8_t *out, size_t len)
{
    const struct panel *panel = &tile->panels[side];

    for (size_t run; len > 0; at += run, out += run, len -= run) {
        run = run_len(panel, data, at, len);
        memcpy(out, tile_row(tile, data, side, at / panel->row_len) + at % panel->row_len, run);
    }
}

void tile_write(const struct tile *tile, const struct block_data *data, size_t at,
                const uint8_t *bytes, size_t len)
{
    const struct panel *panel = &tile->panels[BLOCK_C];
    uint8_t *c = (uint8_t *)data->c + panel->offset;

    for (size_t run; len > 0; at += run, bytes += run, len -= run) {
        run = run_len(panel, data, at, len);
        memcpy(c + at / panel->row_len * panel->stride + at % panel->row_len, bytes, run);
    }
}
