/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_TIMELINE_H
#define RDT_CORE_TIMELINE_H

/*
 * A value that changes in steps and repeats with a period: a link's capacity, delay or loss.  A
 * zeroed timeline is empty.  Append its rows, the first at time 0, and finish it before any query.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* 146 years.  Results are clamped to it, so that adding a clock's value cannot overflow. */
#define TIMELINE_FAR_NS (UINT64_C(1) << 62)

struct timeline_row {
    uint64_t start_ns;
    double value;
    uint64_t bytes_before; /* of a capacity: what the earlier rows carry */
};

struct timeline {
    struct timeline_row *rows;
    size_t count;
    size_t cap;
    uint64_t period_ns;
    uint64_t period_bytes; /* of a capacity */
    bool is_instant; /* a capacity's values are bytes that may leave at start_ns, not bits/s */
};

/* A recorded or generated link.  Any of the three may be empty. */
struct timelines {
    struct timeline capacity;
    struct timeline delay_ns;
    struct timeline loss;
};

/* Times must not decrease.  Returns false if there is no memory. */
bool timeline_append(struct timeline *timeline, uint64_t start_ns, double value);

/* Sets the period of all three, and sums the capacity. */
void timelines_finish(struct timelines *all, uint64_t period_ns);
void timelines_free(struct timelines *all);

/* 0 if the timeline is empty. */
double timeline_value(const struct timeline *timeline, uint64_t time_ns);

double timeline_mean_bits_per_s(const struct timeline *capacity);

/* The bytes carried in [0, time_ns). */
uint64_t timeline_bytes_before(const struct timeline *capacity, uint64_t time_ns);

/* The inverse: when byte number `bytes`, counted from 1, has left.  Needs period_bytes > 0. */
uint64_t timeline_time_of(const struct timeline *capacity, uint64_t bytes);

#endif
