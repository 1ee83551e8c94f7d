/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/tile_group.h>

#include <cluster/proto/ops/op.h>
#include <cluster/util/numbers.h>
#include <coordinator/dispatch/ops/cutting.h>
#include <coordinator/dispatch/ops/dense.h>

#include <math.h>

enum {
    SIDE_BY_SIDE_MAX = 512,    /* their runs have a megabyte, and longer ones are read no faster */
    RESULTS_LEN_MAX = 4 << 20, /* of the tiles that advance together */
    QUICK_LEN = 32 << 20,      /* of the large operand; it takes far longer than starting a task */
    WIDE_LEN = 256 << 20,      /* likewise; reading ahead passes the end of its rows by an eighth */
    WIDE_GROUPS_PER_THREAD = 4,
    /* Tiles that advance together are saved together.  So that a stop loses little, their group has
     * at most this much of the large operand, or else at most this part of all tiles. */
    UNSAVED_LEN_MAX = 1 << 30,
    UNSAVED_PARTS = 8
};

bool tile_group_is_thin(const struct block *block)
{
    const uint64_t vectors = block->m < block->n ? block->m : block->n;

    return shape_op_of(block)->has_slices && !block->symmetric && vectors <= TILE_GROUP_THIN_MAX;
}

/* Whether consecutive tiles have neighbouring parts of the large operand's runs. */
static bool lie_side_by_side(const struct operation *operation)
{
    return !operation_runs_along_inner(operation, tile_group_large_side(&operation->block));
}

static bool is_on_device(const struct operation *operation)
{
    return operation->block.is_ordered && operation->block.has_device;
}

uint64_t tile_group_step(const struct operation *operation)
{
    const uint64_t segments = tiling_segments(&operation->block, operation->tiling);
    const bool is_side_by_side = lie_side_by_side(operation) && !is_on_device(operation);

    return segments == 1 || is_side_by_side ? 1 : operation->blocks / segments;
}

/* The tiles from `first` to the last one in its direction. */
static uint64_t count_left(const struct operation *operation, uint64_t first)
{
    const uint64_t segments = tiling_segments(&operation->block, operation->tiling);
    const uint64_t per_matrix = tiling_per_matrix(&operation->block, operation->tiling);

    if (segments == 1 || lie_side_by_side(operation))
        return per_matrix - first % per_matrix;
    return segments - first / tile_group_step(operation);
}

static double most_side_by_side(const struct operation *operation, const struct tile *tile)
{
    const struct panel *large = &tile->panels[tile_group_large_side(&operation->block)];
    const double for_results = RESULTS_LEN_MAX / (double)block_len(&tile->block, BLOCK_C);
    const double for_saving =
        fmax(UNSAVED_LEN_MAX / (double)panel_len(large), (double)operation->blocks / UNSAVED_PARTS);

    return fmin(SIDE_BY_SIDE_MAX, fmin(for_results, for_saving));
}

/* The disk reads ahead of each row.  Where a group ends within the rows, that is in vain for a file
 * that is larger than memory, so such groups are wide unless the threads need more of them. */
static double most_in_turn(const struct operation *operation, const struct tile *tile, double share)
{
    const double len = (double)panel_len(&tile->panels[tile_group_large_side(&operation->block)]);

    if (tiling_segments(&operation->block, operation->tiling) == 1)
        return QUICK_LEN / len;
    return fmax(QUICK_LEN / len, fmin(WIDE_LEN / len, share / WIDE_GROUPS_PER_THREAD));
}

/* Groups start at the same segments each time, so that a cached matrix has the same panels. */
static uint64_t limit_on_device(const struct operation *operation, uint64_t first)
{
    const uint64_t segments = tiling_segments(&operation->block, operation->tiling);
    const uint64_t terms =
        cut_device_terms(&operation->block, operation->tiling, operation->device_budget);

    if (segments == 1 || terms < operation->tiling.segment)
        return 1;
    const uint64_t joined =
        terms >= operation->block.k ? segments : terms / operation->tiling.segment;
    const uint64_t segment = first / tile_group_step(operation);
    return min(joined - segment % joined, segments - segment);
}

uint64_t tile_group_limit(const struct operation *operation, uint64_t first, uint32_t threads)
{
    const struct block *block = &operation->block;
    const struct tiling tiling = operation->tiling;
    const enum block_side side = tile_group_large_side(block);
    const bool has_all_vectors = side == BLOCK_A ? tiling.n == block->n : tiling.m == block->m;

    if (is_on_device(operation))
        return limit_on_device(operation, first);
    if (!tile_group_is_thin(block) || !has_all_vectors || tiling.batch > 1 || operation->band_tiles)
        return 1;
    const struct tile tile = operation_tile(operation, 0);
    const double share = (double)operation->blocks / threads;
    const double wanted = lie_side_by_side(operation) ? most_side_by_side(operation, &tile)
                                                      : most_in_turn(operation, &tile, share);
    const double most = fmax(1, floor(fmin(wanted, share)));
    const double left = (double)count_left(operation, first);

    /* The tiles that are left form equal groups. */
    return (uint64_t)ceil(left / ceil(left / most));
}

uint64_t tile_group_take(struct operation *operation, uint64_t first, uint32_t threads,
                         uint32_t holder)
{
    const uint64_t limit = tile_group_limit(operation, first, threads);
    uint64_t count = 1;

    for (; count < limit; count++) {
        const uint64_t idx = first + count * tile_group_step(operation);

        if (!tasks_is_free(&operation->tasks, idx))
            break;
        tasks_hold(&operation->tasks, holder, idx);
    }
    return count - 1;
}

uint64_t tile_group_slices_in_turn(const struct operation *operation, const struct tile *tile)
{
    const enum block_side side = tile_group_large_side(&operation->block);

    if (!tile_group_is_thin(&operation->block) || !operation->io[side].context ||
        operation->kept[side] || lie_side_by_side(operation))
        return 1;
    const struct tile slice = tile_slice(tile, operation->tiling, 0);
    const uint64_t fitting = STRIP_LEN_MAX / panel_len(&slice.panels[side]);

    return fitting > 1 ? fitting : 1;
}

/* `results` has `result_len` bytes for each tile. */
static const char *compute_side_by_side(struct tile_io *io, uint64_t first, uint64_t count,
                                        uint8_t *results, size_t result_len)
{
    const struct operation *operation = io->operation;
    const struct tile leftmost = operation_tile(operation, first);
    const uint64_t slices = tile_slices(&leftmost, operation->tiling);
    const char *error = NULL;

    for (uint64_t slice = 0; slice < slices && !error; slice++) {
        for (uint64_t i = 0; i < count && !error; i++) {
            struct tile tile = operation_tile(operation, first + i);

            tile.panels[BLOCK_C] = panel_packed(&tile.panels[BLOCK_C]);
            io->tiles_ahead = count - 1 - i;
            error = dense_compute_slice(io, &tile, slice, results + i * result_len);
        }
    }
    for (uint64_t i = 0; i < count && !error; i++)
        error = tile_io_store(io, first + i, results + i * result_len);
    return error;
}

const char *tile_group_compute(struct tile_io *io, struct scratch *result, uint64_t first,
                               uint64_t count)
{
    const char *error = NULL;

    if (is_on_device(io->operation))
        return dense_compute_segments(io, result, first, count);
    if (!lie_side_by_side(io->operation)) {
        for (uint64_t i = 0; i < count && !error; i++) {
            io->tiles_ahead = count - 1 - i;
            error = dense_compute(io, result, first + i * tile_group_step(io->operation));
        }
        return error;
    }
    /* Each result is aligned as that of a single tile is, since BLAS may choose its code by it. */
    const struct tile widest = operation_tile(io->operation, first);
    struct scratch_layout layout = {.memory = NULL};
    scratch_take(&layout, panel_len(&widest.panels[BLOCK_C]), 1);
    uint8_t *results = scratch_reserve(result, count * layout.len);

    return results ? compute_side_by_side(io, first, count, results, layout.len)
                   : operation_no_memory;
}
