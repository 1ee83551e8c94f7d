/* SPDX-License-Identifier: MIT */
#include <cluster/group/packing.h>

#include <string.h>

/* An endpoint's statistics visit all its connections, which is too slow for every chunk. */
enum { REVIEW_PERIOD_NS = 5000000 };

enum {
    /* This spares a gigabit link the pauses.  It must be below what a slow core sends while it
     * packs, which is 1.5 to 2.3 Gbit/s at 2 GHz. */
    HIGH_RATE_BYTES_PER_S = 1250000000 / 8,
    PAUSE_NS = 30000000, /* of time spent sending, as is the period */
    PAUSE_PERIOD_NS = 1000000000
};

bool packing_parse(bool *is_allowed, const char *setting, bool has_key)
{
    if (!setting || !setting[0] || strcmp(setting, "auto") == 0) {
        /* Encryption does not hide lengths, and packed lengths depend on the values. */
        *is_allowed = !has_key;
        return true;
    }
    if (strcmp(setting, "on") != 0 && strcmp(setting, "off") != 0)
        return false;
    *is_allowed = strcmp(setting, "on") == 0;
    return true;
}

void packing_on_stats(struct packing *packing, const struct rdt_stats *stats)
{
    const uint64_t rate = stats->delivery_bytes_per_s;
    const uint64_t paused_ns = stats->delivery_ns - packing->pause_delivery_ns;
    const bool is_high = rate > HIGH_RATE_BYTES_PER_S;

    if (packing->is_paused && paused_ns >= PAUSE_NS) {
        const uint64_t len = stats->payload_delivered - packing->pause_delivered_len;

        packing->unpacked_bytes_per_s = (uint64_t)(1e9 * (double)len / (double)paused_ns);
        packing->is_paused = false;
    } else if (is_high && stats->delivery_ns >= packing->next_pause_ns) {
        packing->pause_delivered_len = stats->payload_delivered;
        packing->pause_delivery_ns = stats->delivery_ns;
        packing->next_pause_ns = stats->delivery_ns + PAUSE_PERIOD_NS;
        packing->is_paused = true;
    }
    if (packing->is_paused)
        packing->rate_bytes_per_s = 0;
    else if (is_high && packing->unpacked_bytes_per_s > rate)
        packing->rate_bytes_per_s = packing->unpacked_bytes_per_s;
    else
        packing->rate_bytes_per_s = rate;
}

/* The connections share this member's link and its thread, so their joint rate counts. */
uint64_t packing_rate(struct packing *packing, const struct rdt_endpoint *ep, uint64_t now_ns)
{
    if (!packing->is_allowed || !ep)
        return 0;
    if (now_ns >= packing->review_ns) {
        struct rdt_stats stats = {.size = sizeof stats};

        rdt_endpoint_stats(ep, &stats);
        packing_on_stats(packing, &stats);
        packing->review_ns = now_ns + REVIEW_PERIOD_NS;
    }
    return packing->rate_bytes_per_s;
}
