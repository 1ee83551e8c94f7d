/* SPDX-License-Identifier: MIT */
/*
 * The kernel of dots_jobs.h for the tile that TILE names.  A file includes this once.
 *
 * A *step* is SUM_LANES floats of a row, padded with zeros as on the CPU.  A stage of the pipeline
 * has DEPTH steps, in a line for each unit and then in one for each weight.
 */
#include "common.h"
#include "dots_jobs.h"

#define TILE_CONSTANTS(name, own_rows, own_cols, down, across, depth, stages, blocks, lanes)       \
    enum {                                                                                         \
        OWN_ROWS = (own_rows),                                                                     \
        OWN_COLS = (own_cols),                                                                     \
        OWN_LANES = (lanes),                                                                       \
        DOWN = (down),                                                                             \
        ACROSS = (across),                                                                         \
        DEPTH = (depth),                                                                           \
        STAGES = (stages),                                                                         \
        BLOCKS = (blocks)                                                                          \
    };
TILE(TILE_CONSTANTS)

enum {
    THREADS = DOWN * ACROSS * SUM_LANES / OWN_LANES,
    ROWS = OWN_ROWS * DOWN,
    COLS = OWN_COLS * ACROSS,
    LINE = DOTS_LINE(DEPTH),
    STAGE_FLOATS = (ROWS + COLS) * LINE,
    LINE_QUADS = DEPTH * SUM_LANES / 4,
    LOADERS = THREADS / LINE_QUADS, /* lines that are fetched at once */
    ROW_LOADS = (ROWS + LOADERS - 1) / LOADERS,
    COL_LOADS = (COLS + LOADERS - 1) / LOADERS
};

/* What a thread fetches: always the same quad of the same lines. */
struct sources {
    struct divisor samples, row_steps;
    uint32_t steps;
    uint32_t next; /* the first float of its next quad, counted over all steps */
    GLOBAL const float *dy[ROW_LOADS];
    place x[COL_LOADS];
    uint32_t tap_y[COL_LOADS], tap_x[COL_LOADS]; /* less the padding, so they may wrap around */
    bool is_weight[COL_LOADS];
};

INLINE void find_sources(struct sources *s, GLOBAL const float *memory, const struct dots_job job,
                         uint32_t top, uint32_t left)
{
    const bool is_last = BLOCK_Y + 1 == job.columns.leaves;
    const uint32_t leaf = BLOCK_Y * job.columns.pitch.by, loader = THREAD / LINE_QUADS;

    s->samples = is_last ? job.samples[1] : job.samples[0];
    s->row_steps = is_last ? job.row_steps[1] : job.row_steps[0];
    s->steps = job.out[0] * s->row_steps.by;
    s->next = THREAD % LINE_QUADS * 4;
    EACH_INDEX (k, ROW_LOADS) {
        const uint32_t unit =
            BLOCK_Z * job.units + least(top + loader + k * LOADERS, job.units - 1);

        s->dy[k] = memory + (job.dy + unit * job.out[0] * job.out[1] * job.columns.count + leaf);
    }
    EACH_INDEX (k, COL_LOADS) {
        const uint32_t weight = left + loader + k * LOADERS, upper = quotient(weight, job.taps[1]);
        const uint32_t channel = quotient(upper, job.taps[0]);
        const uint32_t plane = (BLOCK_Z * job.channels + channel) * job.in[0];

        s->is_weight[k] = weight < job.weights;
        s->tap_y[k] = upper - channel * job.taps[0].by - job.pad[0];
        s->tap_x[k] = weight - upper * job.taps[1].by - job.pad[1];
        s->x[k] =
            job.x + ((plane + s->tap_y[k]) * job.in[1] + s->tap_x[k]) * job.columns.count + leaf;
    }
}

/* Is the thread's k-th line one of so many? */
INLINE bool has_line(uint32_t k, const uint32_t lines)
{
    return lines % LOADERS == 0 || THREAD / LINE_QUADS + k * LOADERS < lines;
}

/* Fetches `count` floats from float `within` of a step on, for each of the thread's lines. */
INLINE void load_floats(SHARED float *to, GLOBAL const float *memory, const struct dots_job job,
                        const struct sources *s, uint32_t within, const int count)
{
    const uint32_t step = within / SUM_LANES;
    const uint32_t y = quotient(step, s->row_steps), f = within - y * s->row_steps.by * SUM_LANES;
    const uint32_t x = quotient(f, s->samples), sample = f - x * s->samples.by;
    const bool exists = x < job.out[1];
    /* Floats that do not exist lie below the image for every tap. */
    const uint32_t in_y = exists ? y * job.stride[0] : job.in[0] + job.pad[0];
    const uint32_t in_x = x * job.stride[1];
    const uint32_t dy_offset = exists ? (y * job.out[1] + x) * job.columns.count + sample : 0;
    const uint32_t x_offset = (in_y * job.in[1] + in_x) * job.columns.count + sample;

    EACH_INDEX (k, ROW_LOADS) {
        if (has_line(k, ROWS))
            copy_floats_async(to + k * LOADERS * LINE, s->dy[k] + dy_offset, count, exists);
    }
    EACH_INDEX (k, COL_LOADS) {
        const bool is_real = in_y + s->tap_y[k] < job.in[0] && in_x + s->tap_x[k] < job.in[1];

        if (has_line(k, COLS) && s->is_weight[k]) {
            copy_floats_async(to + (ROWS + k * LOADERS) * LINE,
                              memory + (is_real ? s->x[k] + x_offset : 0), count, is_real);
        }
    }
}

/* Fetches the thread's quad of the next stage to `stage`, an offset in shared memory. */
INLINE void load_stage(SHARED float *shared, uint32_t stage, GLOBAL const float *memory,
                       const struct dots_job job, struct sources *s)
{
    const uint32_t within = s->next;
    const bool is_needed = within < s->steps * SUM_LANES;
    SHARED float *to = shared + (stage + THREAD / LINE_QUADS * LINE + THREAD % LINE_QUADS * 4);

    s->next += DEPTH * SUM_LANES;
    if (is_needed && s->samples.by % 4 == 0) {
        load_floats(to, memory, job, s, within, 4);
    } else if (is_needed) {
        ROLLED
        for (uint32_t e = 0; e < 4; e++)
            load_floats(to + e, memory, job, s, within + e, 1);
    }
    COPIES_COMMIT();
}

/* The lines behind the last weight are never fetched.  The first of them is that of the bias. */
INLINE void fill_ones(SHARED float *shared, const struct sources *s, uint32_t stages)
{
    const float ones[4] = {1.0f, 1.0f, 1.0f, 1.0f};

    EACH_INDEX (k, COL_LOADS) {
        const uint32_t line = THREAD / LINE_QUADS + k * LOADERS;

        if (line >= COLS || s->is_weight[k])
            continue;
        ROLLED
        for (uint32_t stage = 0; stage < stages; stage++) {
            store4_shared(shared + stage * STAGE_FLOATS + (ROWS + line) * LINE +
                              THREAD % LINE_QUADS * 4,
                          ones);
        }
    }
}

/* A thread's first row, column and lane. */
struct own {
    uint32_t down, across, lane;
};

/* Four neighbours with four lanes each form a square of sums.  They then read the same quads in
 * pairs, which shared memory serves as one. */
INLINE struct own own_of_thread(void)
{
    const uint32_t side = OWN_LANES == 4 ? 2 : 1, squares_across = ACROSS / side;
    const uint32_t square = THREAD / SUM_LANES, corner = THREAD % OWN_LANES;
    const struct own own = {square / squares_across * side + corner / side,
                            square % squares_across * side + corner % side,
                            THREAD % SUM_LANES - corner};

    return own;
}

INLINE void read_lanes(float to[4], SHARED const float *from)
{
    if (OWN_LANES == 4)
        load4_shared(to, from);
    else
        to[0] = *from;
}

/* `a` and `b` point to the step in the lines of the thread's first unit and weight. */
INLINE void add_step(float sums[OWN_ROWS][OWN_COLS][OWN_LANES], SHARED const float *a,
                     SHARED const float *b)
{
    float dy[OWN_ROWS][4], x[OWN_COLS][4];

    EACH_INDEX (i, OWN_ROWS)
        read_lanes(dy[i], a + i * DOWN * LINE);
    EACH_INDEX (j, OWN_COLS)
        read_lanes(x[j], b + j * ACROSS * LINE);
    EACH_INDEX (i, OWN_ROWS) {
        EACH_INDEX (j, OWN_COLS) {
            EACH_INDEX (k, OWN_LANES)
                sums[i][j][k] = FMA(dy[i][k], x[j][k], sums[i][j][k]);
        }
    }
}

/* Adds up the lanes of DOWN rows, from row `top` on, through shared memory. */
INLINE void store_rows(GLOBAL float *memory, SHARED float *shared, const struct dots_job job,
                       float sums[OWN_COLS][OWN_LANES], uint32_t top, uint32_t left)
{
    const struct own own = own_of_thread();
    const uint32_t row = top + THREAD / COLS, col = left + THREAD % COLS;
    const uint32_t unit = BLOCK_Z * job.units + row;

    BARRIER();
    EACH_INDEX (j, OWN_COLS) {
        const uint32_t sum = own.down * COLS + own.across + j * ACROSS;

        EACH_INDEX (k, OWN_LANES)
            shared[sum * (SUM_LANES + 1) + own.lane + k] = sums[j][k];
    }
    BARRIER();
    if (THREAD < DOWN * COLS && row < job.units && col < job.weights + job.has_bias) {
        const uint32_t offset =
            col < job.weights ? unit * job.weights + col : job.bias_offset + unit;

        memory[job.parts + BLOCK_Y * job.part_floats + offset] =
            sum_of_lanes(shared + THREAD * (SUM_LANES + 1));
    }
}

INLINE void add_dots(GLOBAL float *memory, SHARED float *shared, const struct dots_job job)
{
    const uint32_t col_tile = quotient(BLOCK_X, job.row_tiles);
    const uint32_t top = (BLOCK_X - col_tile * job.row_tiles.by) * ROWS, left = col_tile * COLS;
    const struct own own = own_of_thread();
    SHARED const float *first_a = shared + (own.down * LINE + own.lane);
    SHARED const float *first_b = shared + ((ROWS + own.across) * LINE + own.lane);
    const uint32_t last_stage = (job.stages - 1) * STAGE_FLOATS;
    float sums[OWN_ROWS][OWN_COLS][OWN_LANES] = {{{0.0f}}};
    struct sources s;

    find_sources(&s, memory, job, top, left);
    ROLLED
    for (uint32_t stage = 0; stage + 1 < job.stages; stage++)
        load_stage(shared, stage * STAGE_FLOATS, memory, job, &s);
    fill_ones(shared, &s, job.stages);
    ROLLED
    for (uint32_t first = 0, full = 0, empty = last_stage; first < s.steps; first += DEPTH) {
        SHARED const float *a = first_a + full, *b = first_b + full;

        COPIES_WAIT(STAGES - 2);
        BARRIER();
        load_stage(shared, empty, memory, job, &s);
        wait_for_single_stage(job.stages);
        if (first + DEPTH <= s.steps) {
            EACH_INDEX (step, DEPTH)
                add_step(sums, a + step * SUM_LANES, b + step * SUM_LANES);
        } else {
            ROLLED
            for (uint32_t step = 0; step < s.steps % DEPTH; step++)
                add_step(sums, a + step * SUM_LANES, b + step * SUM_LANES);
        }
        empty = full;
        full = full == last_stage ? 0 : full + STAGE_FLOATS;
    }
    EACH_INDEX (i, OWN_ROWS)
        store_rows(memory, shared, job, sums[i], top + i * DOWN, left);
}

#define TILE_KERNEL(name, own_rows, own_cols, down, across, depth, stages, blocks, lanes)          \
    KERNEL(dots_##name, dots_job, THREADS, BLOCKS)                                                 \
    {                                                                                              \
        add_dots(memory, shared, job);                                                             \
    }
TILE(TILE_KERNEL)
