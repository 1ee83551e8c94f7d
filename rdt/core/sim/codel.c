/* SPDX-License-Identifier: MIT */
#include "codel.h"

enum { MEMORY_INTERVALS = 16 }; /* for so long, the last drop rate is the best estimate */

/* Newton's method, because librdt does not link libm.  It descends to the root of value >= 1. */
static double square_root(double value)
{
    double root = value;

    for (;;) {
        const double next = (root + value / root) / 2;

        if (next >= root)
            return root;
        root = next;
    }
}

static void start_dropping(struct codel *codel, const struct codel_config *config, uint64_t now_ns)
{
    const uint32_t delta = codel->count - codel->last_count;
    const bool is_recent = now_ns < codel->drop_next_ns + MEMORY_INTERVALS * config->interval_ns;

    codel->is_dropping = true;
    codel->count = delta > 1 && is_recent ? delta : 1;
    codel->last_count = codel->count;
    codel->drop_next_ns = now_ns;
}

bool codel_on_dequeue(struct codel *codel, const struct codel_config *config,
                      const struct codel_sample *sample)
{
    const uint64_t now_ns = sample->dequeue_ns;

    if (sample->sojourn_ns < config->target_ns || !sample->has_backlog) {
        codel->first_above_ns = 0;
        codel->is_dropping = false;
        return false;
    }
    if (codel->first_above_ns == 0)
        codel->first_above_ns = now_ns + config->interval_ns;
    if (now_ns < (codel->is_dropping ? codel->drop_next_ns : codel->first_above_ns))
        return false;
    if (!codel->is_dropping)
        start_dropping(codel, config, now_ns);
    else if (codel->count < UINT32_MAX)
        codel->count++;
    codel->drop_next_ns += (uint64_t)((double)config->interval_ns / square_root(codel->count));
    return true;
}
