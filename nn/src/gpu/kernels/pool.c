/* SPDX-License-Identifier: MIT */
/*
 * Pools with any window.  Backward, each input collects from the windows that cover it, in their
 * order, so overlapping windows need no atomics.
 */
#include "activations.h"
#include "pool_jobs.h"

enum { MAX_POOL_LOADS = 4, MEAN_POOL_LOADS = 8 }; /* in flight for each thread */

struct pool_spot {
    uint32_t channel, row, col, column;
};

INLINE struct pool_spot pool_spot_of(uint32_t idx, struct divisor pixel_quads,
                                     struct divisor height, struct divisor width)
{
    const uint32_t pixel = quotient(idx, pixel_quads), line = quotient(pixel, width);
    const uint32_t channel = quotient(line, height);

    return (struct pool_spot){channel, line - channel * height.by, pixel - line * width.by,
                              4 * (idx - pixel * pixel_quads.by)};
}

struct pool_span {
    uint32_t first, end;
};

/* The inputs of one window. */
INLINE struct pool_span inputs_of_window(struct pool_axis axis, uint32_t output)
{
    const uint32_t first = output * axis.stride.by; /* counts the padding */

    return (struct pool_span){first - least(first, axis.pad),
                              least(first + axis.taps - axis.pad, axis.in.by)};
}

/* The windows that cover one input.  There may be none. */
INLINE struct pool_span windows_of_input(struct pool_axis axis, uint32_t input)
{
    const uint32_t at = input + axis.pad;
    const uint32_t first = at < axis.taps ? 0 : quotient(at - axis.taps, axis.stride) + 1;

    return (struct pool_span){first, least(quotient(at, axis.stride) + 1, axis.out.by)};
}

/* Goes through a rectangle of pixels row by row, so that loads from several rows are in flight. */
struct pool_walk {
    struct pool_span rows, cols;
    uint32_t width;
    uint32_t row, col;
};

INLINE struct pool_walk walk_of(struct pool_span rows, struct pool_span cols, uint32_t width)
{
    return (struct pool_walk){rows, cols, width, cols.first < cols.end ? rows.first : rows.end,
                              cols.first};
}

INLINE bool walk_has_pixel(const struct pool_walk *walk)
{
    return walk->row < walk->rows.end;
}

INLINE uint32_t walk_next(struct pool_walk *walk)
{
    const uint32_t pixel = walk->row * walk->width + walk->col;
    const bool ends_row = walk->col + 1 == walk->cols.end;

    walk->row += ends_row;
    walk->col = ends_row ? walk->cols.first : walk->col + 1;
    return pixel;
}

/* Where the spot's quad lies in the first pixel of its channel, in a tensor of that shape. */
INLINE uint32_t channel_offset(struct pool_spot spot, struct divisor height, struct divisor width,
                               uint32_t columns)
{
    return spot.channel * height.by * width.by * columns + spot.column;
}

/* The first of equals stays; a NaN beats all. */
INLINE void take_larger(float best[4], float chosen[4], const float x[4], float pixel)
{
    EACH_INDEX (i, 4) {
        /* NOLINTNEXTLINE(misc-redundant-expression): true for a NaN */
        const bool is_larger = x[i] > best[i] || x[i] != x[i];

        best[i] = is_larger ? x[i] : best[i];
        chosen[i] = is_larger ? pixel : chosen[i];
    }
}

KERNEL(max_pool_forward, pool_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, columns = 4 * job.pixel_quads.by;
    const struct pool_spot spot = pool_spot_of(idx, job.pixel_quads, job.rows.out, job.cols.out);
    const place from = job.x + channel_offset(spot, job.rows.in, job.cols.in, columns);
    struct pool_walk walk = walk_of(inputs_of_window(job.rows, spot.row),
                                    inputs_of_window(job.cols, spot.col), job.cols.in.by);
    const bool begins_in_padding = spot.row * job.rows.stride.by < job.rows.pad ||
                                   spot.col * job.cols.stride.by < job.cols.pad;
    float best[4], chosen[4];

    if (idx >= job.quads)
        return;
    /* A window of nothing but -infinity chooses its first tap, even if that is padding. */
    EACH_INDEX (i, 4) {
        best[i] = float_of(0xff800000u);
        chosen[i] = begins_in_padding ? -1.0f : (float)(walk.row * walk.width + walk.col);
    }
    ROLLED
    while (walk_has_pixel(&walk)) {
        float x[MAX_POOL_LOADS][4], pixels[MAX_POOL_LOADS];

        EACH_INDEX (k, MAX_POOL_LOADS) {
            const bool exists = walk_has_pixel(&walk);
            const uint32_t pixel = walk_next(&walk);

            pixels[k] = (float)pixel;
            EACH_INDEX (i, 4)
                x[k][i] = float_of(0xff800000u);
            if (exists)
                load4(x[k], memory + (from + pixel * columns));
        }
        EACH_INDEX (k, MAX_POOL_LOADS)
            take_larger(best, chosen, x[k], pixels[k]);
    }
    activate4(job.activation, best);
    store4(memory + (job.y + 4 * idx), best);
    if (job.chosen != 0)
        store4(memory + (job.chosen + 4 * idx), chosen);
}

KERNEL(max_pool_backward, pool_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, columns = 4 * job.pixel_quads.by;
    const struct pool_spot spot = pool_spot_of(idx, job.pixel_quads, job.rows.in, job.cols.in);
    const uint32_t offset = channel_offset(spot, job.rows.out, job.cols.out, columns);
    const float pixel = (float)(spot.row * job.cols.in.by + spot.col);
    struct pool_walk walk = walk_of(windows_of_input(job.rows, spot.row),
                                    windows_of_input(job.cols, spot.col), job.cols.out.by);
    float sum[4] = {0};

    if (idx >= job.quads)
        return;
    ROLLED
    while (walk_has_pixel(&walk)) {
        const uint32_t at = offset + walk_next(&walk) * columns;
        float dy[4], chosen[4];

        load4(dy, memory + (job.dy + at));
        load4(chosen, memory + (job.chosen + at));
        EACH_INDEX (i, 4)
            sum[i] += chosen[i] == pixel ? dy[i] : 0.0f;
    }
    store_gradient4(memory, job.dx, 4 * idx, sum);
}

/* sum = 0 + share x + share x ..., over the pixels of the walk. */
INLINE void add_shares(float sum[4], GLOBAL const float *from, struct pool_walk walk,
                       uint32_t columns, float share, const uint32_t loads)
{
    EACH_INDEX (i, 4)
        sum[i] = 0.0f;
    ROLLED
    while (walk_has_pixel(&walk)) {
        float x[MEAN_POOL_LOADS][4] = {{0}};
        bool exists[MEAN_POOL_LOADS];

        EACH_INDEX (k, loads) {
            exists[k] = walk_has_pixel(&walk);
            const uint32_t at = walk_next(&walk) * columns;

            if (exists[k])
                load4(x[k], from + at);
        }
        EACH_INDEX (k, loads) {
            EACH_INDEX (i, 4)
                sum[i] = exists[k] ? sum[i] + share * x[k][i] : sum[i];
        }
    }
}

KERNEL(mean_pool_forward, pool_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, columns = 4 * job.pixel_quads.by;
    const struct pool_spot spot = pool_spot_of(idx, job.pixel_quads, job.rows.out, job.cols.out);
    const place from = job.x + channel_offset(spot, job.rows.in, job.cols.in, columns);
    const struct pool_walk walk = walk_of(inputs_of_window(job.rows, spot.row),
                                          inputs_of_window(job.cols, spot.col), job.cols.in.by);
    float sum[4];

    if (idx >= job.quads)
        return;
    add_shares(sum, memory + from, walk, columns, job.share, MEAN_POOL_LOADS);
    store4(memory + (job.y + 4 * idx), sum);
}

KERNEL(mean_pool_backward, pool_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, columns = 4 * job.pixel_quads.by;
    const struct pool_spot spot = pool_spot_of(idx, job.pixel_quads, job.rows.in, job.cols.in);
    const place from = job.dy + channel_offset(spot, job.rows.out, job.cols.out, columns);
    const struct pool_walk walk = walk_of(windows_of_input(job.rows, spot.row),
                                          windows_of_input(job.cols, spot.col), job.cols.out.by);
    float sum[4];

    if (idx >= job.quads)
        return;
    add_shares(sum, memory + from, walk, columns, job.share, 1); /* most have one window */
    store_gradient4(memory, job.dx, 4 * idx, sum);
}
