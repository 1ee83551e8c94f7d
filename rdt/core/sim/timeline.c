/* SPDX-License-Identifier: MIT */
#include "timeline.h"

#include <assert.h>
#include <stdlib.h>

enum { ROWS_FIRST = 64 };

bool timeline_append(struct timeline *timeline, uint64_t start_ns, double value)
{
    assert(timeline->count > 0 || start_ns == 0);
    if (timeline->count == timeline->cap) {
        const size_t cap = timeline->cap > 0 ? 2 * timeline->cap : ROWS_FIRST;
        struct timeline_row *rows = realloc(timeline->rows, cap * sizeof *rows);

        if (!rows)
            return false;
        timeline->rows = rows;
        timeline->cap = cap;
    }
    timeline->rows[timeline->count++] = (struct timeline_row){.start_ns = start_ns, .value = value};
    return true;
}

static double row_ns(const struct timeline *timeline, const struct timeline_row *row)
{
    const bool is_last = row + 1 == timeline->rows + timeline->count;

    return (double)((is_last ? timeline->period_ns : row[1].start_ns) - row->start_ns);
}

static double row_bytes(const struct timeline *capacity, const struct timeline_row *row)
{
    const bool is_last = row + 1 == capacity->rows + capacity->count;

    return (double)((is_last ? capacity->period_bytes : row[1].bytes_before) - row->bytes_before);
}

void timelines_finish(struct timelines *all, uint64_t period_ns)
{
    struct timeline *capacity = &all->capacity;
    double sum = 0.5; /* so that truncation rounds */

    assert(period_ns > 0);
    capacity->period_ns = all->delay_ns.period_ns = all->loss.period_ns = period_ns;
    for (size_t i = 0; i < capacity->count; i++) {
        struct timeline_row *row = &capacity->rows[i];

        row->bytes_before = (uint64_t)sum;
        sum += capacity->is_instant ? row->value : row->value * row_ns(capacity, row) / 8e9;
    }
    capacity->period_bytes = (uint64_t)sum;
}

void timelines_free(struct timelines *all)
{
    free(all->capacity.rows);
    free(all->delay_ns.rows);
    free(all->loss.rows);
}

enum search_key { BY_TIME, BY_BYTES };

/* The last row whose start_ns or bytes_before is at most `limit`. */
static const struct timeline_row *find_row(const struct timeline *timeline, enum search_key key,
                                           uint64_t limit)
{
    size_t low = 0;
    size_t high = timeline->count;

    while (high - low > 1) {
        const size_t middle = low + (high - low) / 2;
        const struct timeline_row *row = &timeline->rows[middle];

        if ((key == BY_TIME ? row->start_ns : row->bytes_before) <= limit)
            low = middle;
        else
            high = middle;
    }
    return &timeline->rows[low];
}

double timeline_value(const struct timeline *timeline, uint64_t time_ns)
{
    if (timeline->count == 0)
        return 0;
    return find_row(timeline, BY_TIME, time_ns % timeline->period_ns)->value;
}

double timeline_mean_bits_per_s(const struct timeline *capacity)
{
    return (double)capacity->period_bytes * 8e9 / (double)capacity->period_ns;
}

uint64_t timeline_bytes_before(const struct timeline *capacity, uint64_t time_ns)
{
    if (time_ns == 0)
        return 0;
    const uint64_t loops = (time_ns - 1) / capacity->period_ns;
    const uint64_t rest_ns = time_ns - loops * capacity->period_ns; /* 1 to period_ns */
    const struct timeline_row *row = find_row(capacity, BY_TIME, rest_ns - 1);
    double bytes = row_bytes(capacity, row);

    if (!capacity->is_instant)
        bytes = bytes * (double)(rest_ns - row->start_ns) / row_ns(capacity, row);
    return loops * capacity->period_bytes + row->bytes_before + (uint64_t)(bytes + 0.5);
}

uint64_t timeline_time_of(const struct timeline *capacity, uint64_t bytes)
{
    if (bytes == 0)
        return 0;
    const uint64_t loops = (bytes - 1) / capacity->period_bytes;
    const uint64_t rest = bytes - loops * capacity->period_bytes; /* 1 to period_bytes */
    const struct timeline_row *row = find_row(capacity, BY_BYTES, rest - 1);
    const double share = (double)(rest - row->bytes_before) / row_bytes(capacity, row);
    const double within_ns = capacity->is_instant ? 0 : share * row_ns(capacity, row);

    if (loops >= TIMELINE_FAR_NS / capacity->period_ns)
        return TIMELINE_FAR_NS;
    return loops * capacity->period_ns + row->start_ns + (uint64_t)(within_ns + 0.5);
}
