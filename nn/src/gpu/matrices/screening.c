/* SPDX-License-Identifier: MIT */
/* The lane's pinned memory and its memory on the device have the same layout. */
#include "nn/internal/screening.h"

#include "../../base/sizes.h"
#include "../kernels/screen_jobs.h"
#include "lane.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum {
    CHUNK_LEN = SCREEN_CHUNK_FLOATS * sizeof(float),
    ALIGNMENT = 256,
    HITS_MAX = 1 << 20,
    HIT_SPAN_TILES = 8 /* they repay a block's wait for its first chunks */
};

static_assert(sizeof(struct nn_screen_terms) == SCREEN_TERMS_FLOATS * sizeof(float), "as floats");
static_assert(sizeof(struct nn_screen_hit) == SCREEN_HIT_FLOATS * sizeof(float), "as floats");
static_assert(NN_SCREEN_GROUP_ROWS_MIN * SCREEN_SPAN_GROUPS == SCREEN_TILE, "a span has a tile");
static_assert(NN_SCREEN_BAND_MAX * NN_SCREEN_GROUPS_MAX <= HITS_MAX * SCREEN_HIT_FLOATS,
              "the maxima fit in place of the hits");

/* In bytes. */
struct layout {
    size_t rows[2], terms[2];
    size_t counters; /* the number of hits, and the checksums */
    size_t results, end;
};

static size_t take(struct layout *layout, size_t len)
{
    const size_t at = layout->end;

    layout->end += div_ceil(len, ALIGNMENT) * ALIGNMENT;
    return at;
}

static size_t row_len_of(struct nn_screen_shape shape)
{
    return div_ceil(shape.width, CHUNK_LEN) * CHUNK_LEN;
}

/* A small screen has room for all its pairs, and so for the maxima of rows in a whole tile. */
static size_t capacity_of(struct nn_screen_shape shape)
{
    const size_t pairs = (shape.counts[0] + SCREEN_TILE) * (shape.counts[1] + SCREEN_TILE);

    return pairs < HITS_MAX ? pairs : HITS_MAX;
}

static struct layout layout_of(struct nn_screen_shape shape)
{
    struct layout layout = {.end = ALIGNMENT}; /* the place 0 means "none" */

    for (size_t side = 0; side < 2; side++) {
        const bool is_shared = side == 1 && shape.is_symmetric;
        const size_t count = shape.counts[side];
        const size_t terms_len = (count + SCREEN_TILE) * sizeof(struct nn_screen_terms);

        layout.rows[side] = is_shared ? layout.rows[0] : take(&layout, count * row_len_of(shape));
        layout.terms[side] = is_shared ? layout.terms[0] : take(&layout, terms_len);
    }
    layout.counters = take(&layout, (1 + NN_SCREEN_BAND_MAX) * sizeof(uint32_t));
    layout.results = take(&layout, capacity_of(shape) * sizeof(struct nn_screen_hit));
    return layout;
}

size_t nn_screen_len(struct nn_screen_shape shape)
{
    return layout_of(shape).end;
}

int nn_screen_open(struct nn_screen *out, struct nn_lane *lane, struct nn_screen_shape shape)
{
    const struct layout layout = layout_of(shape);
    const int err = lane_reserve(lane, layout.end, layout.end);

    assert(layout.end / sizeof(float) <= UINT32_MAX);
    if (err)
        return err;
    int8_t *host = lane->host.bytes;
    *out = (struct nn_screen){
        .lane = lane,
        .shape = shape,
        .row_len = row_len_of(shape),
        .rows = {host + layout.rows[0], host + layout.rows[1]},
        .terms = {(void *)(host + layout.terms[0]), (void *)(host + layout.terms[1])},
        .counters = (void *)(host + layout.counters),
        .results = host + layout.results};
    return NN_OK;
}

/* ---------- copies and launches ---------- */

static size_t offset_of(const struct nn_screen *screen, const void *host)
{
    return (size_t)((const char *)host - (const char *)screen->lane->host.bytes);
}

static place place_of(const struct nn_screen *screen, const void *host)
{
    return (place)(offset_of(screen, host) / sizeof(float));
}

static int upload(const struct nn_screen *screen, void *host, size_t len)
{
    const struct device_copy copy = {screen->lane->memory, offset_of(screen, host), host, len};

    return screen->lane->queue->driver->upload(screen->lane->queue, &copy);
}

/* It waits for the bytes. */
static int download(const struct nn_screen *screen, void *host, size_t len)
{
    const struct device_copy copy = {screen->lane->memory, offset_of(screen, host), host, len};
    const int err = screen->lane->queue->driver->download(screen->lane->queue, &copy);

    return err ? err : nn_lane_finish(screen->lane);
}

int nn_screen_send_rows(const struct nn_screen *screen)
{
    const size_t sides = screen->shape.is_symmetric ? 1 : 2;
    int err = NN_OK;

    for (size_t side = 0; side < sides && err == 0; side++)
        if (!screen->kept_rows[side])
            err = upload(screen, screen->rows[side], screen->shape.counts[side] * screen->row_len);
    return err ? err : nn_lane_finish(screen->lane);
}

static struct device_memory *kept_rows_of(const struct nn_screen *screen, size_t side)
{
    return screen->kept_rows[screen->shape.is_symmetric ? 0 : side];
}

static struct screen_side side_of(const struct nn_screen *screen,
                                  const struct nn_screen_band bands[2], size_t side)
{
    const struct nn_screen_band band = bands[side];
    const place start = kept_rows_of(screen, side) ? 0 : place_of(screen, screen->rows[side]);

    assert(band.count > 0);
    assert(band.first + band.count <= screen->shape.counts[side]);
    return (struct screen_side){.rows =
                                    start + (place)(band.first * screen->row_len / sizeof(float)),
                                .terms = place_of(screen, screen->terms[side] + band.first),
                                .first = (uint32_t)band.first,
                                .count = (uint32_t)band.count,
                                .has_limits = band.has_limits};
}

/* The kernel's A is this side. */
static struct screen_job job_of(const struct nn_screen *screen,
                                const struct nn_screen_band bands[2], size_t side, bool checks)
{
    const place counters = place_of(screen, screen->counters);

    assert(bands[side].count <= NN_SCREEN_BAND_MAX);
    return (struct screen_job){
        .a = side_of(screen, bands, side),
        .b = side_of(screen, bands, !side),
        .chunks = (uint32_t)(screen->row_len / CHUNK_LEN),
        .stages = driver_stages(screen->lane->queue, SCREEN_STAGES, SCREEN_STAGE_FLOATS),
        .results = place_of(screen, screen->results),
        .hit_count = counters,
        .checksums = checks ? counters + 1 : 0};
}

/* The job's A is the side `first`.  It waits for the kernel, and fetches the counters. */
static int run(const struct nn_screen *screen, const struct nn_screen_band bands[2], size_t first,
               const char *kernel, const struct screen_job *job)
{
    struct launch launch = {.grid = {(uint32_t)div_ceil(job->a.count, SCREEN_TILE), job->spans, 1},
                            .threads = SCREEN_THREADS,
                            .shared_floats = job->stages * SCREEN_STAGE_FLOATS,
                            .job_len = sizeof *job};
    const size_t counters_len = (1 + (job->checksums ? job->a.count : 0)) * sizeof(uint32_t);
    struct nn_lane *lane = screen->lane;

    snprintf(launch.kernel, sizeof launch.kernel, "%s", kernel);
    memcpy(launch.job, job, sizeof *job);
    memset(screen->counters, 0, counters_len);
    int err = upload(screen, screen->counters, counters_len);
    for (size_t side = 0; side < 2 && err == 0; side++) {
        struct device_memory *kept = kept_rows_of(screen, side);

        launch.inputs[side != first] = kept ? kept : lane->memory;
        if (!bands[side].is_sent)
            err = upload(screen, screen->terms[side] + bands[side].first,
                         bands[side].count * sizeof(struct nn_screen_terms));
    }
    if (err == 0)
        err = lane->queue->driver->launch(lane->queue, lane->memory, &launch);
    return err ? err : download(screen, screen->counters, counters_len);
}

/* ---------- hits and maxima ---------- */

static uint32_t as_unsigned(int8_t level)
{
    return (uint32_t)level;
}

/* The sum of a row's weighted products is its product with the weighted sum of the other rows.
 * Both are exact modulo 2^32.  This works on one chunk of the rows, and subtracts its part. */
static void subtract_checksums(const struct nn_screen *screen, const struct screen_job *job,
                               size_t side, size_t offset, uint32_t *checksums)
{
    const size_t b_end = job->b.first + job->b.count;
    uint32_t sums[CHUNK_LEN] = {0};
    size_t in_b = job->b.first;

    for (size_t row = 0; row < job->a.count; row++) {
        const size_t in_a = job->a.first + row;
        const int8_t *a = screen->rows[side] + in_a * screen->row_len + offset;
        uint32_t product = 0;

        for (; in_b < b_end && (!job->is_symmetric || in_b < in_a); in_b++) {
            const int8_t *b = screen->rows[!side] + in_b * screen->row_len + offset;

            for (size_t i = 0; i < CHUNK_LEN; i++)
                sums[i] += (2 * (uint32_t)in_b + 1) * as_unsigned(b[i]);
        }
        for (size_t i = 0; i < CHUNK_LEN; i++)
            product += sums[i] * as_unsigned(a[i]);
        checksums[row] -= product;
    }
}

/* The job's A is this side. */
static bool has_right_checksums(const struct nn_screen *screen, const struct screen_job *job,
                                size_t side)
{
    uint32_t *checksums = screen->counters + 1, rest = 0;

    for (size_t offset = 0; offset < screen->row_len; offset += CHUNK_LEN)
        subtract_checksums(screen, job, side, offset, checksums);
    for (size_t row = 0; row < job->a.count; row++)
        rest |= checksums[row];
    return rest == 0;
}

/* The caller indexes its arrays with them. */
static bool are_within(const struct nn_screen_hits *hits, const struct nn_screen_band bands[2])
{
    bool is_outside = false;

    for (size_t i = 0; i < hits->count; i++)
        for (size_t side = 0; side < 2; side++)
            is_outside |= hits->all[i].rows[side] - bands[side].first >= bands[side].count;
    return !is_outside;
}

int nn_screen_hits(const struct nn_screen *screen, const struct nn_screen_band bands[2],
                   bool checks, struct nn_screen_hits *out)
{
    struct screen_job job = job_of(screen, bands, 0, checks);

    job.spans = (uint32_t)div_ceil(job.b.count, HIT_SPAN_TILES * SCREEN_TILE);
    job.is_symmetric = screen->shape.is_symmetric;
    job.capacity = (uint32_t)capacity_of(screen->shape);
    int err = run(screen, bands, 0, "screen_hits", &job);
    if (err)
        return err;
    const bool has_overflowed = screen->counters[0] > job.capacity;
    *out = (struct nn_screen_hits){.all = screen->results,
                                   .count = has_overflowed ? 0 : screen->counters[0],
                                   .has_overflowed = has_overflowed,
                                   .has_failed_check = checks && !has_overflowed &&
                                                       !has_right_checksums(screen, &job, 0)};
    if (out->count > 0)
        err = download(screen, screen->results, out->count * sizeof *out->all);
    if (err == 0 && !are_within(out, bands))
        return lane_fail(screen->lane, "has reported a pair of rows that it was not given");
    return err;
}

int nn_screen_maxima(const struct nn_screen *screen, const struct nn_screen_band bands[2],
                     size_t side, size_t wanted_groups, bool checks, struct nn_screen_maxima *out)
{
    struct screen_job job = job_of(screen, bands, side, checks);
    const size_t wanted_spans = div_ceil(wanted_groups, SCREEN_SPAN_GROUPS);
    const size_t tiles = div_ceil(job.b.count, SCREEN_TILE);

    assert(wanted_groups > 0 && wanted_groups <= NN_SCREEN_GROUPS_MAX);
    job.spans = (uint32_t)(wanted_spans < tiles ? wanted_spans : tiles);
    const int err = run(screen, bands, side, "screen_maxima", &job);
    if (err)
        return err;
    *out = (struct nn_screen_maxima){.all = screen->results,
                                     .groups = (size_t)job.spans * SCREEN_SPAN_GROUPS,
                                     .has_failed_check =
                                         checks && !has_right_checksums(screen, &job, side)};
    return download(screen, out->all, job.a.count * out->groups * sizeof(float));
}
