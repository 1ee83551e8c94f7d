/* SPDX-License-Identifier: MIT */
#include "recorder.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    REGION_ALIGNMENT = 64,
    /* Scratch is used again only after this much, so that small layers do not wait for it. */
    SCRATCH_SPREAD = 16 << 20,
    /* An edge that others imply is dropped if it spans at most so many launches. */
    REDUCTION_WINDOW = 1024
};

/* quotient() takes numbers below this, so a kernel may divide any offset within a region. */
static const uint64_t dividends_end = UINT64_C(1) << 31;

struct access {
    struct region region;
    uint32_t launch;
    bool writes;
};

enum wait_state { WAIT_NONE, WAIT_NEEDED, WAIT_IMPLIED };

struct list {
    void *items;
    size_t count, capacity;
};

struct recorder {
    const struct nn_device *device;
    bool has_failed;
    uint64_t taken; /* the end of recorder_take's regions */

    /* In floats from `taken` on. */
    uint64_t scratch_first, scratch_end; /* of the op at hand */
    uint64_t scratch_largest, scratch_total;

    struct list launches;
    struct list first_edges; /* size_t: where each launch's edges begin */
    struct list edges;       /* uint32_t */
    struct list accesses;    /* that no later write has covered, then those of the next launch */
    size_t settled;          /* accesses of earlier launches */
};

struct recorder *recorder_new(uint64_t first, const struct nn_device *device)
{
    struct recorder *recorder = calloc(1, sizeof *recorder);

    assert(first > 0);
    assert(first % REGION_ALIGNMENT == 0);
    if (recorder != NULL)
        *recorder = (struct recorder){.device = device, .taken = first};
    return recorder;
}

void recorder_free(struct recorder *recorder)
{
    if (recorder == NULL)
        return;
    free(recorder->launches.items);
    free(recorder->first_edges.items);
    free(recorder->edges.items);
    free(recorder->accesses.items);
    free(recorder);
}

const struct nn_device *recorder_device(const struct recorder *recorder)
{
    return recorder->device;
}

struct region region_take(uint64_t *end, uint64_t count)
{
    const struct region region = {count > 0 ? *end : 0, count};

    *end += (count + REGION_ALIGNMENT - 1) / REGION_ALIGNMENT * REGION_ALIGNMENT;
    return region;
}

struct region recorder_take(struct recorder *recorder, uint64_t count)
{
    assert(recorder->scratch_total == 0);
    return region_take(&recorder->taken, count);
}

struct region recorder_scratch(struct recorder *recorder, uint64_t count)
{
    uint64_t end = recorder->taken + recorder->scratch_end;
    const struct region region = region_take(&end, count);

    recorder->scratch_total += end - recorder->taken - recorder->scratch_end;
    recorder->scratch_end = end - recorder->taken;
    if (recorder->scratch_end - recorder->scratch_first > recorder->scratch_largest)
        recorder->scratch_largest = recorder->scratch_end - recorder->scratch_first;
    return region;
}

void recorder_end_scratch(struct recorder *recorder)
{
    if (recorder->scratch_end > SCRATCH_SPREAD)
        recorder->scratch_end = 0;
    recorder->scratch_first = recorder->scratch_end;
}

static void append(struct recorder *recorder, struct list *list, const void *item, size_t len)
{
    if (list->count == list->capacity) {
        const size_t capacity = list->capacity == 0 ? 64 : 2 * list->capacity;
        void *items = realloc(list->items, capacity * len);

        if (items == NULL) {
            recorder->has_failed = true;
            return;
        }
        list->items = items;
        list->capacity = capacity;
    }
    memcpy((char *)list->items + list->count++ * len, item, len);
}

static place note_access(struct recorder *recorder, struct region region, bool writes)
{
    const struct access access = {region, (uint32_t)recorder->launches.count, writes};

    if (region.count == 0)
        return 0;
    recorder->has_failed |= region.count >= dividends_end;
    append(recorder, &recorder->accesses, &access, sizeof access);
    return (place)region.at;
}

place recorder_reads(struct recorder *recorder, struct region region)
{
    return note_access(recorder, region, false);
}

place recorder_writes(struct recorder *recorder, struct region region)
{
    return note_access(recorder, region, true);
}

static bool overlap(struct region a, struct region b)
{
    return a.at < b.at + b.count && b.at < a.at + a.count;
}

static bool covers(struct region outer, struct region inner)
{
    return outer.at <= inner.at && inner.at + inner.count <= outer.at + outer.count;
}

static void add_edge(struct recorder *recorder, uint32_t from)
{
    const size_t *first_edges = recorder->first_edges.items;
    const uint32_t *edges = recorder->edges.items;

    for (size_t i = first_edges[recorder->launches.count]; i < recorder->edges.count; i++) {
        if (edges[i] == from)
            return;
    }
    append(recorder, &recorder->edges, &from, sizeof from);
}

/* Marks the launches that conflict with the next one, by their distance from it.  An access that
 * the next launch overwrites is forgotten, since whoever waits for that launch waits for it too. */
static void find_conflicts(struct recorder *recorder, uint8_t waits[REDUCTION_WINDOW])
{
    struct access *accesses = recorder->accesses.items;
    size_t kept = 0;

    for (size_t i = 0; i < recorder->accesses.count; i++) {
        const struct access old = accesses[i];
        bool conflicts = false, is_covered = false;

        for (size_t k = recorder->settled; i < recorder->settled && k < recorder->accesses.count;
             k++) {
            conflicts |=
                (old.writes || accesses[k].writes) && overlap(old.region, accesses[k].region);
            is_covered |= accesses[k].writes && covers(accesses[k].region, old.region);
        }
        const size_t distance = recorder->launches.count - old.launch;

        if (conflicts && distance < REDUCTION_WINDOW)
            waits[distance] = WAIT_NEEDED;
        else if (conflicts)
            add_edge(recorder, old.launch);
        if (!is_covered)
            accesses[kept++] = old;
    }
    recorder->settled = recorder->accesses.count = kept;
}

/* Every edge costs the device time, so only those remain that no path implies. */
static void add_edges(struct recorder *recorder)
{
    const size_t next = recorder->launches.count;
    const size_t *first_edges = recorder->first_edges.items;
    uint8_t waits[REDUCTION_WINDOW] = {WAIT_NONE};

    find_conflicts(recorder, waits);
    for (size_t distance = 1; distance < REDUCTION_WINDOW && distance <= next; distance++) {
        const size_t launch = next - distance;

        if (waits[distance] == WAIT_NONE)
            continue;
        if (waits[distance] == WAIT_NEEDED)
            add_edge(recorder, (uint32_t)launch);
        for (size_t i = first_edges[launch]; i < first_edges[launch + 1]; i++) {
            const size_t further = next - ((const uint32_t *)recorder->edges.items)[i];

            if (further < REDUCTION_WINDOW)
                waits[further] = WAIT_IMPLIED;
        }
    }
}

void recorder_launch(struct recorder *recorder, const char *kernel, struct grid grid,
                     const void *job, size_t job_len)
{
    struct launch launch = {
        .threads = grid.threads, .shared_floats = grid.shared_floats, .job_len = (uint32_t)job_len};
    const size_t first_edge = recorder->edges.count;

    assert(strlen(kernel) < KERNEL_NAME_MAX);
    assert(job_len <= KERNEL_JOB_MAX);
    assert(grid.shared_floats <= KERNEL_SHARED_MAX);
    for (int k = 0; k < 3; k++) {
        recorder->has_failed |= grid.blocks[k] > (k == 0 ? INT32_MAX : KERNEL_GRID_SIDE_MAX);
        launch.grid[k] = grid.blocks[k] == 0 ? 1 : (uint32_t)grid.blocks[k];
    }
    append(recorder, &recorder->first_edges, &first_edge, sizeof first_edge);
    if (recorder->has_failed)
        return;
    add_edges(recorder);
    memcpy(launch.kernel, kernel, strlen(kernel) + 1);
    memcpy(launch.job, job, job_len);
    launch.after_count = (uint32_t)(recorder->edges.count - first_edge);
    append(recorder, &recorder->launches, &launch, sizeof launch);
}

int recorder_finish(struct recorder *recorder, struct recording *out)
{
    struct launch *launches = recorder->launches.items;
    const size_t *first_edges = recorder->first_edges.items;
    /* Unlike the highest place in use, this bound never rises when the regions shrink. */
    const uint64_t spread = SCRATCH_SPREAD + recorder->scratch_largest;
    const uint64_t end =
        recorder->taken + (recorder->scratch_total < spread ? recorder->scratch_total : spread);

    if (recorder->has_failed || end > UINT32_MAX)
        return NN_ENOMEM;
    for (size_t i = 0; i < recorder->launches.count; i++) {
        if (launches[i].after_count > 0)
            launches[i].after = (const uint32_t *)recorder->edges.items + first_edges[i];
    }
    *out = (struct recording){launches, (uint32_t)recorder->launches.count, end};
    return 0;
}

/* Granlund and Montgomery, Division by invariant integers using multiplication, section 4. */
struct divisor divisor_of(uint64_t by)
{
    uint32_t shift = 0;

    assert(by > 0);
    if (by >= dividends_end) /* recorder_finish refuses such a pass */
        return (struct divisor){0};
    while ((UINT64_C(1) << shift) < by)
        shift++;
    return (struct divisor){(uint32_t)by, (uint32_t)(((dividends_end << shift) + by - 1) / by),
                            shift};
}
