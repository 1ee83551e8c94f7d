/* SPDX-License-Identifier: MIT */
#include <train/fold.h>

#include <nn/parallel.h>

#include <assert.h>
#include <string.h>

/*
 * DESIGN: a left child always has a power of two of leaves, so summing in tree order works like a
 * binary counter.  After n leaves a stack holds one partial sum for each bit set in n; after the
 * last leaf it is added up from the top.  Between groups the bottom of the stack is kept in the
 * subtree's vector and the rest in the carries.  Only one subtree is unfinished at a time, so all
 * use the same carries.
 */

enum {
    STRIP_ROWS = 6,
    TILE_ROWS = 8 * STRIP_ROWS,
    TILE_COLS = 128,
    TILE_FLOATS = TILE_ROWS * TILE_COLS
};

static_assert(TREE_LEAVES_MAX <= 1 << (FOLD_DEPTH_MAX - 1), "one sum waits at each level");

/* A tile and its position in a vector. */
struct window {
    struct nn_tile tile;
    size_t first, stride;
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static uint32_t depth_after(uint32_t leaves)
{
    return (uint32_t)__builtin_popcount(leaves);
}

uint32_t fold_carries(const struct fold *fold, uint32_t leaf)
{
    for (size_t i = 0; i < fold->parts_count; i++) {
        const struct span part = fold->parts[i];

        if (leaf > part.first && leaf < part.first + part.count)
            return depth_after(leaf - part.first) - 1;
    }
    return 0;
}

size_t fold_stack_size(uint32_t leaves)
{
    size_t depth = 1;

    for (; leaves > 1; leaves /= 2)
        depth++;
    return depth * TILE_FLOATS;
}

static float *vector_of(const struct fold *fold, size_t part, size_t level)
{
    return level == 0 ? fold->sums[part] : fold->carries[level - 1];
}

static void copy_tile(const struct nn_tile *tile, float *to, size_t to_stride, const float *from,
                      size_t from_stride)
{
    for (size_t i = 0; i < tile->rows; i++)
        memcpy(to + i * to_stride, from + i * from_stride, tile->cols * sizeof *to);
}

static void fold_tile(const struct fold *fold, size_t part, const struct window *window,
                      float *stack)
{
    const struct nn_tile *tile = &window->tile;
    const struct span span = fold->parts[part], group = fold->group;
    const uint32_t first = span.first > group.first ? span.first : group.first;
    const size_t end = smaller(span.first + span.count, group.first + group.count);
    size_t depth = depth_after(first - span.first);

    if (first >= end)
        return;
    for (size_t level = 0; level < depth; level++)
        copy_tile(tile, stack + level * TILE_FLOATS, tile->cols,
                  vector_of(fold, part, level) + window->first, window->stride);
    for (uint32_t leaf = first; leaf < end; leaf++) {
        const uint32_t done = leaf + 1 - span.first;
        const size_t keep = done == span.count ? 1 : depth_after(done);

        nn_packed_merge(fold->packed[leaf - group.first], tile, stack + depth * TILE_FLOATS,
                        depth + 1 - keep, TILE_FLOATS);
        depth = keep;
    }
    for (size_t level = 0; level < depth; level++)
        copy_tile(tile, vector_of(fold, part, level) + window->first, window->stride,
                  stack + level * TILE_FLOATS, tile->cols);
}

/* The rows of a tensor that are in the range; there may be none. */
static struct window rows_in_range(const struct fold *fold, uint32_t idx)
{
    const struct nn_tensor tensor = nn_model_tensor(fold->model, idx);
    const size_t cols = nn_tensor_cols(&tensor);
    const size_t first = tensor.offset > fold->range.first ? tensor.offset : fold->range.first;
    const size_t end = smaller(tensor.offset + tensor.count, fold->range.first + fold->range.count);
    const size_t count = first < end ? end - first : 0;

    assert(count % cols == 0);
    return (struct window){.tile = {.tensor = idx,
                                    .row = (first - tensor.offset) / cols,
                                    .rows = count / cols,
                                    .cols = cols},
                           .first = first,
                           .stride = cols};
}

static struct window tile_at(struct window window, size_t row, size_t rows, size_t col)
{
    window.first += row * window.stride + col;
    window.tile.row += row;
    window.tile.col += col;
    window.tile.rows = rows;
    window.tile.cols = smaller(window.tile.cols - col, TILE_COLS);
    return window;
}

/* The first row of a tensor's window that starts at or after this place in the vector.  It is
 * rounded up to whole strips, which the kernels compute fastest. */
static size_t row_from(const struct window *window, size_t place)
{
    const size_t strip_floats = STRIP_ROWS * window->stride;
    const size_t floats_before = place > window->first ? place - window->first : 0;
    const size_t strips = (floats_before + strip_floats - 1) / strip_floats;

    return smaller(strips * STRIP_ROWS, window->tile.rows);
}

void fold_run(const struct fold *fold, uint32_t part, uint32_t parts, float *stack)
{
    const size_t first = fold->range.first + fold->range.count * part / parts;
    const size_t end = fold->range.first + fold->range.count * (part + 1) / parts;

    for (uint32_t i = 0; i < nn_model_tensors(fold->model); i++) {
        const struct window whole = rows_in_range(fold, i);
        const size_t end_row = row_from(&whole, end);

        for (size_t row = row_from(&whole, first); row < end_row; row += TILE_ROWS) {
            for (size_t col = 0; col < whole.tile.cols; col += TILE_COLS) {
                const struct window window =
                    tile_at(whole, row, smaller(end_row - row, TILE_ROWS), col);

                for (size_t subtree = 0; subtree < fold->parts_count; subtree++)
                    fold_tile(fold, subtree, &window, stack);
            }
        }
    }
}
