/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_TRACE_CLOCK_H
#define RDT_CORE_TRACE_CLOCK_H

/* Dates and times of day in a trace. */

#include "text.h"

#include <stdint.h>

/* Starts zeroed. */
struct trace_clock {
    bool has_begun;
    int64_t first_s, latest_s;
};

/* Reads "2024-01-31T10:00:00.5+01:00", in which the date, the fraction and the zone are optional.
 * The result counts from the first cell's whole second.  Times without a date may pass midnight. */
bool trace_clock_read(struct trace_clock *clock, struct text cell, double *out_ns);

#endif
