/* SPDX-License-Identifier: MIT */
/* A block reads some values of some rows along the rows, and writes them along the columns. */
#include "common.h"
#include "gather_jobs.h"

enum { WARP = 32, WARPS = GATHER_THREADS / WARP, LINE = GATHER_VALUES + 1 };

INLINE float normalized(const struct gather_job job, double value)
{
    return (float)((value * job.scale - job.mean) / job.deviation);
}

/* Which stored value an input is, or job.inputs if it comes from outside the image. */
INLINE uint32_t origin_of(const struct gather_job job, const struct sample_source source,
                          uint32_t input)
{
    if (source.flips == 0 && source.down == 0 && source.right == 0)
        return input;
    const uint32_t line = quotient(input, job.width), channel = quotient(line, job.height);
    const uint32_t y = line - channel * job.height.by - (uint32_t)source.down;
    const uint32_t x = input - line * job.width.by - (uint32_t)source.right;

    if (y >= job.height.by || x >= job.width.by)
        return job.inputs;
    return (channel * job.height.by + y) * job.width.by + (source.flips ? job.width.by - 1 - x : x);
}

/* The inputs are followed by the answers.  `table` has every byte, normalized. */
INLINE float value_of(GLOBAL const float *memory, SHARED const float *table,
                      const struct gather_job job, const struct sample_source source, uint32_t idx)
{
    GLOBAL const float *row = memory + source.row;

    if (source.kind == ROW_NONE || idx >= job.inputs + job.answer_count)
        return 0.0f;
    if (idx >= job.inputs)
        return row[(source.kind == ROW_BYTES ? (job.inputs + 3) / 4 : job.inputs) + idx -
                   job.inputs];
    const uint32_t origin = origin_of(job, source, idx);

    if (origin == job.inputs)
        return job.blank;
    if (source.kind == ROW_BYTES)
        return table[((GLOBAL const uint8_t *)row)[origin]];
    return source.kind == ROW_FLOATS ? normalized(job, (double)row[origin]) : row[origin];
}

KERNEL(gather, gather_job, GATHER_THREADS, 2)
{
    GLOBAL const struct sample_source *sources =
        (GLOBAL const struct sample_source *)(GLOBAL const void *)(memory + job.sources);
    const uint32_t value_tile = quotient(BLOCK_X, job.column_tiles),
                   top = value_tile * GATHER_VALUES;
    const uint32_t left = (BLOCK_X - value_tile * job.column_tiles.by) * GATHER_COLUMNS;
    const uint32_t lane = THREAD % WARP, warp = THREAD / WARP;
    SHARED float *tile = shared + GATHER_THREADS;

    shared[THREAD] = normalized(job, (double)THREAD);
    BARRIER();
    ROLLED
    for (uint32_t column = warp; column < GATHER_COLUMNS; column += WARPS) {
        const struct sample_source source = sources[least(left + column, job.columns - 1)];
        float values[GATHER_VALUES / WARP];

        EACH_INDEX (k, GATHER_VALUES / WARP)
            values[k] = value_of(memory, shared, job, source, top + k * WARP + lane);
        EACH_INDEX (k, GATHER_VALUES / WARP)
            tile[column * LINE + k * WARP + lane] = values[k];
    }
    BARRIER();
    EACH_INDEX (k, GATHER_VALUES / WARPS) {
        const uint32_t value = k * WARPS + warp, idx = top + value;
        const place row = idx < job.inputs ? job.x + idx * job.columns
                                           : job.answers + (idx - job.inputs) * job.columns;

        if (left + lane < job.columns && idx < job.inputs + job.answer_count)
            memory[row + left + lane] = tile[lane * LINE + value];
    }
}
