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

/* The RFC's control_law(). */
static void schedule_drop(struct codel *codel, const struct codel_config *config)
{
    codel->drop_next_ns += (uint64_t)((double)config->interval_ns / square_root(codel->count));
}

/* The RFC's dodequeue(): whether the delay has been at or above the target for an interval. */
static bool may_drop(struct codel *codel, const struct codel_config *config,
                     const struct codel_sample *sample)
{
    if (sample->sojourn_ns < config->target_ns || !sample->has_backlog) {
        codel->first_above_ns = 0;
        return false;
    }
    if (codel->first_above_ns == 0)
        codel->first_above_ns = sample->dequeue_ns + config->interval_ns;
    return sample->dequeue_ns >= codel->first_above_ns;
}

static void start_dropping(struct codel *codel, const struct codel_config *config, uint64_t now_ns)
{
    const uint32_t delta = codel->count - codel->last_count;
    const bool is_recent = now_ns < codel->drop_next_ns + MEMORY_INTERVALS * config->interval_ns;

    codel->is_dropping = true;
    codel->count = delta > 1 && is_recent ? delta : 1;
    codel->last_count = codel->count;
    codel->drop_next_ns = now_ns;
    schedule_drop(codel, config);
}

enum codel_verdict codel_on_dequeue(struct codel *codel, const struct codel_config *config,
                                    const struct codel_sample *sample)
{
    const bool is_above = may_drop(codel, config, sample);
    const bool marks = config->marks_ecn && sample->is_ecn_capable;
    const bool follows_drop = codel->has_just_dropped;

    codel->has_just_dropped = false;
    /* The datagram behind the first drop of a dropping state is sent in any case. */
    if (follows_drop && codel->count == codel->last_count)
        return CODEL_PASS;
    if (!is_above) {
        codel->is_dropping = false;
        return CODEL_PASS;
    }
    /* A later drop schedules the next one only now that the delay is known to be still high. */
    if (follows_drop)
        schedule_drop(codel, config);
    if (!codel->is_dropping) {
        start_dropping(codel, config, sample->dequeue_ns);
    } else if (sample->dequeue_ns >= codel->drop_next_ns) {
        codel->count += codel->count < UINT32_MAX;
        if (marks)
            schedule_drop(codel, config);
    } else {
        return CODEL_PASS;
    }
    codel->has_just_dropped = !marks;
    return marks ? CODEL_MARK : CODEL_DROP;
}
