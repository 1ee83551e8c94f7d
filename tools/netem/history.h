/* SPDX-License-Identifier: MIT */
#ifndef NETEM_HISTORY_H
#define NETEM_HISTORY_H

/*
 * What one direction of a link did over time, in bounded memory: when the bins run out, neighbours
 * are merged, and later bins take twice as many samples.
 */

#include <stdint.h>
#include <stdio.h>

enum { HISTORY_BINS_MAX = 400 };

struct history_bin {
    uint64_t length_ns;
    uint64_t capacity_bytes; /* UINT64_MAX: unlimited */
    uint64_t delivered_bytes;
    uint64_t queue_delay_ns; /* the longest of its samples */
};

/* Starts zeroed. */
struct history {
    struct history_bin bins[HISTORY_BINS_MAX];
    uint64_t sample_count;
    int merge_count;
};

void history_add(struct history *history, const struct history_bin *sample);

/* Writes a line for each bin: the node, the direction, and the bin's fields in their order. */
void history_write(const struct history *history, FILE *to, int node, const char *direction);

#endif
