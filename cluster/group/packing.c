/* SPDX-License-Identifier: MIT */
#include <cluster/group/packing.h>

#include <string.h>

/* An endpoint's statistics visit all its connections, which is too slow for every chunk. */
enum { REVIEW_PERIOD_NS = 5000000 };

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

/* The connections share this member's link and its thread, so their joint rate counts. */
uint64_t packing_rate(struct packing *packing, const struct rdt_endpoint *ep, uint64_t now_ns)
{
    if (!packing->is_allowed || !ep)
        return 0;
    if (now_ns >= packing->review_ns) {
        struct rdt_stats stats = {.size = sizeof stats};

        rdt_endpoint_stats(ep, &stats);
        packing->rate_bytes_per_s = stats.delivery_bytes_per_s;
        packing->review_ns = now_ns + REVIEW_PERIOD_NS;
    }
    return packing->rate_bytes_per_s;
}
