/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/ops/dense.h>

#include <blocks/band_sum.h>
#include <blocks/device_tile.h>
#include <blocks/elements.h>
#include <cluster/util/numbers.h>
#include <coordinator/dispatch/ops/cutting.h>

#include <math.h>
#include <stdlib.h>

double dense_returned_len(const struct block *whole, struct tiling tiling)
{
    const double across = (double)ceil_div(whole->n, tiling.n);
    const double share = whole->symmetric ? (1 + 1 / across) / 2 : 1;

    return share * (double)tiling_segments(whole, tiling) * (double)block_len(whole, BLOCK_C);
}

size_t dense_due_len(const struct operation *operation, const struct block *tile)
{
    (void)operation;
    return block_len(tile, BLOCK_C);
}

double dense_region_tiles(const struct operation *operation, const struct block *tile, double len)
{
    (void)operation;
    return floor(len / (double)block_len(tile, BLOCK_C));
}

static const char *compute_slice(struct tile_io *io, const struct tile *tile, uint64_t idx, void *c,
                                 double *sums)
{
    struct tile slice = tile_slice(tile, io->operation->tiling, idx);
    struct block_data data = {.c = c};
    const char *error = tile_io_load_stored(io, &slice, &data);

    if (error)
        return error;
    return band_sum_compute(sums, io->context, &slice, &data) ? NULL : operation_no_memory;
}

const char *dense_compute_slice(struct tile_io *io, const struct tile *tile, uint64_t idx, void *c)
{
    return compute_slice(io, tile, idx, c, NULL);
}

static bool load_for_device(void *io, enum block_side side, struct tile *slice,
                            struct block_data *data)
{
    return !tile_io_load_operand(io, side, slice, data);
}

/* `slice_terms` and `range_terms` may be 0 for all.  false: the CPU must compute the whole tile. It
 * meets any error of the operands again. */
static bool compute_on_device(struct tile_io *io, const struct tile *tile, uint64_t slice_terms,
                              uint64_t range_terms, void *c)
{
    const struct operation *operation = io->operation;
    const struct device_operands operands = {
        .owners = {operation->device_owners[BLOCK_A], operation->device_owners[BLOCK_B]},
        .data.c = c,
        .range_terms = range_terms,
        .load = load_for_device,
        .context = io};
    const struct tiling tiling = {.slice = slice_terms};
    const struct block first = tile_slice(tile, tiling, 0).block;
    const size_t len =
        block_len(&first, BLOCK_A) + block_len(&first, BLOCK_B) + block_len(&first, BLOCK_C);
    const bool is_large = len > cut_device_panel_len(operation->device_budget);
    struct device_panels *if_large = is_large ? matrix_device_panels(io->context->device) : NULL;
    struct device_tile on_device = {.sum = NULL};
    bool is_added = true;

    device_panels_begin_large(if_large);
    for (uint64_t i = 0; i < tile_slices(tile, tiling) && is_added; i++) {
        const struct tile slice = tile_slice(tile, tiling, i);

        is_added = !operation->cancelled &&
                   device_tile_add(&on_device, io->context->device, &slice, &operands);
    }
    device_tile_close(&on_device);
    device_panels_end_large(if_large);
    return is_added;
}

static const char *compute_slices(struct tile_io *io, const struct tile *tile, void *c)
{
    const struct operation *operation = io->operation;

    if (tile->block.is_ordered &&
        compute_on_device(
            io, tile,
            cut_device_terms(&operation->block, operation->tiling, operation->device_budget), 0, c))
        return NULL;
    const uint64_t slices = tile_slices(tile, operation->tiling);
    double *sums;
    const char *error = band_sum_open(&sums, &tile->block, slices) ? NULL : operation_no_memory;

    for (uint64_t i = 0; i < slices && !error; i++)
        error = compute_slice(io, tile, i, c, sums);
    free(sums);
    return error;
}

const char *dense_compute(struct tile_io *io, struct scratch *result, uint64_t idx)
{
    struct tile tile = operation_tile(io->operation, idx);
    void *destination = tile_io_destination(io, &tile);
    const char *error;

    if (destination) {
        error = compute_slices(io, &tile, destination);
        if (!error && tile.block.mirrored)
            elements_transpose(&tile.panels[BLOCK_C], destination, tile.block.f64,
                               (uint8_t *)destination + tile.mirror.offset, tile.mirror.stride);
        return error ? error : tile_io_report_stored(io, idx);
    }
    void *packed = scratch_reserve(result, panel_len(&tile.panels[BLOCK_C]));
    if (!packed)
        return operation_no_memory;
    tile.panels[BLOCK_C] = panel_packed(&tile.panels[BLOCK_C]);
    error = compute_slices(io, &tile, packed);
    return error ? error : tile_io_store(io, idx, packed);
}

/* Lengthens the tile's inner dimension to `k`. */
static void extend(struct tile *tile, uint64_t k)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        if (tile->block.transposed[side] == (side == BLOCK_B))
            tile->panels[side].row_len = k * block_stored_item(&tile->block, side);
        else
            tile->panels[side].rows = k;
    }
    tile->block.k = k;
}

const char *dense_compute_segments(struct tile_io *io, struct scratch *result, uint64_t first,
                                   uint64_t count)
{
    const struct operation *operation = io->operation;
    const uint64_t step = operation->blocks / tiling_segments(&operation->block, operation->tiling);
    struct tile joined = operation_tile(operation, first);
    const struct tile last = operation_tile(operation, first + (count - 1) * step);
    const size_t len = block_len(&joined.block, BLOCK_C);
    uint8_t *sums = scratch_reserve(result, count * len);
    const char *error = NULL;

    extend(&joined, (count - 1) * operation->tiling.segment + last.block.k);
    joined.panels[BLOCK_C] = (struct panel){0, count, len, len};
    io->tiles_ahead = count - 1;
    const bool is_done = sums && compute_on_device(io, &joined, 0, operation->tiling.segment, sums);

    for (uint64_t i = 0; i < count && !error; i++) {
        const uint64_t idx = first + i * step;

        io->tiles_ahead = count - 1 - i;
        error = is_done ? tile_io_store(io, idx, sums + i * len) : dense_compute(io, result, idx);
    }
    return error;
}

const char *dense_store(struct tile_io *io, struct local_task *task)
{
    return tile_io_store(io, task->idx, task->bytes);
}
