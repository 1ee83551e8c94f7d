/* SPDX-License-Identifier: MIT */
/*
 * The transforms of F(4x4, 3x3), with a thread for each patch or kernel.  Columns are transformed
 * first on the way to the points, and rows first on the way back.
 */
#include "activations.h"
#include "common.h"
#include "conv_jobs.h"

#include "../../formulas/points.h"

enum { TILE = WINOGRAD_TILE, PATCH = WINOGRAD_PATCH, TAPS = 3 };

/* A thread's tile.  A last tile with one or two outputs starts a pixel early. */
struct tile {
    bool exists;
    uint32_t top, left;      /* these wrap around above and left of the image */
    uint32_t skip_y, skip_x; /* its first outputs, which belong to the tile before it */
    uint32_t pixel;          /* the offset of (top, left) in the image */
    place point;             /* the first */
    uint32_t point_stride;
};

INLINE struct tile tile_of(const struct tiles_job job)
{
    const uint32_t column = BLOCK_X * CONV_THREADS + THREAD;
    const uint32_t leaf = quotient(column, job.tile_columns.pitch);
    const uint32_t within = column - leaf * job.tile_columns.pitch.by;
    const struct divisor samples = leaf + 1 == job.columns.leaves ? job.samples[1] : job.samples[0];
    const uint32_t idx = quotient(within, samples), row = quotient(idx, job.tiles_across);
    const uint32_t top = row * TILE, left = (idx - row * job.tiles_across.by) * TILE;
    struct tile t;

    t.exists = leaf < job.columns.leaves && top < job.outputs[0];
    t.skip_y = job.outputs[0] - top <= 2;
    t.skip_x = job.outputs[1] - left <= 2;
    t.top = top - t.skip_y - job.pad[0];
    t.left = left - t.skip_x - job.pad[1];
    t.pixel = ((BLOCK_Y * job.size[0] + t.top) * job.size[1] + t.left) * job.columns.count +
              leaf * job.columns.pitch.by + within - idx * samples.by;
    t.point = job.points + BLOCK_Y * job.tile_columns.count + column;
    t.point_stride = job.channels * job.tile_columns.count;
    return t;
}

INLINE uint32_t pixel_of(const struct tiles_job job, const struct tile t, uint32_t i, uint32_t j)
{
    return t.pixel + (i * job.size[1] + j) * job.columns.count;
}

INLINE bool is_output(const struct tiles_job job, const struct tile t, uint32_t i, uint32_t j)
{
    return i >= t.skip_y && j >= t.skip_x && t.top + i < job.outputs[0] &&
           t.left + j < job.outputs[1];
}

INLINE void store_row(GLOBAL float *memory, place first, uint32_t stride, const float line[PATCH])
{
    EACH_INDEX (j, PATCH)
        memory[first + j * stride] = line[j];
}

INLINE void load_points(float points[PATCH][PATCH], GLOBAL const float *memory, place first,
                        uint32_t stride)
{
    EACH_INDEX (i, PATCH) {
        EACH_INDEX (j, PATCH)
            points[i][j] = memory[first + (i * PATCH + j) * stride];
    }
}

KERNEL(winograd_input, tiles_job, CONV_THREADS, 4)
{
    const struct tile t = tile_of(job);
    float half_done[PATCH * PATCH], line[PATCH];

    if (!t.exists)
        return;
    EACH_INDEX (j, PATCH) {
        EACH_INDEX (i, PATCH) {
            const bool is_inside = t.top + i < job.size[0] && t.left + j < job.size[1];

            line[i] = is_inside ? memory[job.image.at + pixel_of(job, t, i, j)] : 0.0f;
        }
        input_to_points(line, half_done + j, PATCH);
    }
    EACH_INDEX (i, PATCH) {
        input_to_points(half_done + i * PATCH, line, 1);
        store_row(memory, t.point + i * PATCH * t.point_stride, t.point_stride, line);
    }
}

KERNEL(winograd_output_gradient, tiles_job, CONV_THREADS, 4)
{
    const struct tile t = tile_of(job);
    float half_done[PATCH * TILE], line[PATCH];

    if (!t.exists)
        return;
    EACH_INDEX (j, TILE) {
        EACH_INDEX (i, TILE)
            line[i] =
                is_output(job, t, i, j) ? memory[job.image.at + pixel_of(job, t, i, j)] : 0.0f;
        output_to_points(line, half_done + j, TILE);
    }
    EACH_INDEX (i, PATCH) {
        output_to_points(half_done + i * TILE, line, 1);
        store_row(memory, t.point + i * PATCH * t.point_stride, t.point_stride, line);
    }
}

/* The tile's pixels of another image, or zeros. */
INLINE void load_outputs(float to[TILE * TILE], GLOBAL const float *memory,
                         const struct tiles_job job, const struct tile t, place image)
{
    EACH_INDEX (k, TILE * TILE) {
        const bool is_wanted = image != 0 && is_output(job, t, k / TILE, k % TILE);

        to[k] = is_wanted ? memory[image + pixel_of(job, t, k / TILE, k % TILE)] : 0.0f;
    }
}

/* It serves both ways: forward it has a bias and an activation, and backward a gradient's target.
 */
KERNEL(winograd_output, tiles_job, CONV_THREADS, 4)
{
    const struct tile t = tile_of(job);
    float points[PATCH][PATCH], half_done[TILE * PATCH], y[TILE * TILE];
    float earlier[TILE * TILE], gates[TILE * TILE];

    if (!t.exists)
        return;
    load_points(points, memory, t.point, t.point_stride);
    load_outputs(earlier, memory, job, t, job.image.adds ? job.image.at : 0);
    load_outputs(gates, memory, job, t, job.image.gate_outputs);
    const float bias = job.bias != 0 ? memory[job.bias + BLOCK_Y] : 0.0f;

    EACH_INDEX (i, PATCH)
        points_to_output(points[i], half_done + i, PATCH);
    EACH_INDEX (j, TILE)
        points_to_output(half_done + j * PATCH, y + j, TILE);
    EACH_INDEX (k, TILE * TILE) {
        if (job.bias != 0 || job.image.adds)
            y[k] += job.image.adds ? earlier[k] : bias;
    }
    EACH_INDEX (i, TILE) {
        activate4(job.activation, y + i * TILE);
        slope4(job.image.gate, y + i * TILE, gates + i * TILE);
    }
    EACH_INDEX (k, TILE * TILE) {
        if (is_output(job, t, k / TILE, k % TILE))
            memory[job.image.at + pixel_of(job, t, k / TILE, k % TILE)] = y[k];
    }
}

KERNEL(winograd_kernels, kernel_points_job, CONV_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * CONV_THREADS + THREAD;
    const uint32_t in = quotient(idx, job.line), out = idx - in * job.line.by;
    const uint32_t unit = job.is_backward ? in : out, channel = job.is_backward ? out : in;
    const uint32_t stride = (job.is_backward ? job.units : job.channels) * job.line.by;
    const place weights = job.weights + (unit * job.channels + channel) * TAPS * TAPS;
    float half_done[PATCH * TAPS], line[PATCH];

    if (unit >= job.units || channel >= job.channels)
        return;
    EACH_INDEX (j, TAPS) {
        EACH_INDEX (i, TAPS) {
            const uint32_t tap = i * TAPS + j;

            line[i] = memory[weights + (job.is_backward ? TAPS * TAPS - 1 - tap : tap)];
        }
        kernel_to_points(line, half_done + j, TAPS);
    }
    EACH_INDEX (i, PATCH) {
        kernel_to_points(half_done + i * TAPS, line, 1);
        store_row(memory, job.points + idx + i * PATCH * stride, stride, line);
    }
}

/* The taps leave through shared memory, so that neighbours write neighbouring values. */
KERNEL(winograd_kernel_gradient, kernel_gradient_job, CONV_THREADS, 4)
{
    const uint32_t pair = least(BLOCK_X * CONV_THREADS + THREAD, job.pairs - 1);
    const uint32_t floats = job.pairs * TAPS * TAPS;
    float points[PATCH][PATCH], half_done[TAPS * PATCH], taps[TAPS * TAPS];

    load_points(points, memory, job.sums + BLOCK_Y * job.pairs + pair, job.leaves * job.pairs);
    EACH_INDEX (i, PATCH)
        points_to_kernel(points[i], half_done + i, PATCH);
    EACH_INDEX (j, TAPS)
        points_to_kernel(half_done + j * PATCH, taps + j, TAPS);
    EACH_INDEX (k, TAPS * TAPS)
        shared[THREAD * TAPS * TAPS + k] = taps[k];
    BARRIER();
    EACH_INDEX (k, TAPS * TAPS) {
        const uint32_t offset = (BLOCK_X * TAPS * TAPS + k) * CONV_THREADS + THREAD;

        if (offset < floats)
            memory[job.gradients + BLOCK_Y * floats + offset] = shared[k * CONV_THREADS + THREAD];
    }
}
