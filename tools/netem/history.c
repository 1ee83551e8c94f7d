/* SPDX-License-Identifier: MIT */
#include "history.h"

#include <inttypes.h>
#include <stdbool.h>

static void merge(struct history_bin *into, const struct history_bin *bin)
{
    const bool is_unlimited = bin->capacity_bytes > UINT64_MAX - into->capacity_bytes;

    into->length_ns += bin->length_ns;
    into->capacity_bytes = is_unlimited ? UINT64_MAX : into->capacity_bytes + bin->capacity_bytes;
    into->delivered_bytes += bin->delivered_bytes;
    if (bin->queue_delay_ns > into->queue_delay_ns)
        into->queue_delay_ns = bin->queue_delay_ns;
}

void history_add(struct history *history, const struct history_bin *sample)
{
    if (history->sample_count >> history->merge_count == HISTORY_BINS_MAX) {
        for (int i = 1; i < HISTORY_BINS_MAX; i++) {
            merge(&history->bins[i / 2], &history->bins[i]);
            history->bins[i] = (struct history_bin){0};
        }
        history->merge_count++;
    }
    merge(&history->bins[history->sample_count >> history->merge_count], sample);
    history->sample_count++;
}

void history_write(const struct history *history, FILE *to, int node, const char *direction)
{
    for (const struct history_bin *bin = history->bins; bin < history->bins + HISTORY_BINS_MAX;
         bin++) {
        if (bin->length_ns > 0)
            fprintf(to, "%d %s %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", node, direction,
                    bin->length_ns, bin->capacity_bytes, bin->delivered_bytes, bin->queue_delay_ns);
    }
}
