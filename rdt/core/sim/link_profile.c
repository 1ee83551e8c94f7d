/* SPDX-License-Identifier: MIT */
#include "link_profile.h"

#include "../util/prng.h"

/*
 * DESIGN: the logarithm of the rate is the sum of a level that holds between handovers, a slow
 * autoregressive process, and noise that is new in every step.  Outages and handovers stop the link
 * and hold its queue.  Only the four basic operations are used, so a seed gives the same trace with
 * every C library.
 */

enum {
    MS = 1000000,
    STEP_MS = 100,
    PERIOD_MS = 600000,
};

struct link_profile {
    const char *name;
    const char *defaults;
    double level_deviation;
    double slow_deviation; /* of each step; the process has this / sqrt(1 - slow_kept^2) */
    double slow_kept;      /* 1 - STEP_MS / correlation time */
    double noise_deviation;
    double outages_per_minute;
    double outage_min_ms, outage_max_ms; /* Pareto's distribution of shape 1, cut off */
    uint64_t handover_period_ms;         /* 0: there are none */
    double handover_min_ms, handover_max_ms;
    double delay_spread_ms; /* up to this is added for each handover, and again for each step */
};

static const struct link_profile profiles[] = {
    {
        .name = "lte",
        .defaults = "rate=6mbit,delay=25ms",
        .slow_deviation = 0.115,
        .slow_kept = 0.986,
        .noise_deviation = 0.25,
        .outages_per_minute = 7,
        .outage_min_ms = 100,
        .outage_max_ms = 4000,
    },
    {
        .name = "starlink",
        .defaults = "rate=50mbit,delay=8ms",
        .level_deviation = 0.14,
        .slow_deviation = 0.036,
        .slow_kept = 0.95,
        .noise_deviation = 0.11,
        .handover_period_ms = 15000,
        .handover_min_ms = 50,
        .handover_max_ms = 135,
        .delay_spread_ms = 2.7,
    },
    {
        .name = "wifi-busy",
        .defaults = "rate=25mbit,delay=2ms,loss=0.2%,bunch=0:8ms",
        .slow_deviation = 0.12,
        .slow_kept = 0.987,
        .noise_deviation = 0.4,
        .outages_per_minute = 30,
        .outage_min_ms = 20,
        .outage_max_ms = 1000,
        .delay_spread_ms = 4,
    },
};

struct generator {
    const struct link_profile *profile;
    uint64_t random;
    double level;
    double level_delay_ms;
    double slow;
    uint64_t resume_ms; /* the end of the latest outage */
};

const struct link_profile *link_profile_find(struct text name)
{
    for (size_t i = 0; i < sizeof profiles / sizeof *profiles; i++) {
        if (equals(name, profiles[i].name))
            return &profiles[i];
    }
    return NULL;
}

const char *link_profile_defaults(const struct link_profile *profile)
{
    return profile->defaults;
}

static double uniform(struct generator *g, double low, double high)
{
    return low + (high - low) * (double)(prng_splitmix64(&g->random) >> 11) * 0x1p-53;
}

/* Close to normal: each of the three terms has a third of the variance. */
static double normal(struct generator *g, double deviation)
{
    double sum = 0;

    for (int i = 0; i < 3; i++)
        sum += uniform(g, -deviation, deviation);
    return sum;
}

/* (1 + x/4)^4 is close to exp(x), with a lighter tail. */
static double rough_exp(double x)
{
    const double root = 1 + x / 4;

    return root * root * root * root;
}

static void draw_outage(struct generator *g, uint64_t now_ms)
{
    const struct link_profile *p = g->profile;

    if (p->handover_period_ms > 0 && now_ms % p->handover_period_ms == 0) {
        g->level = normal(g, p->level_deviation);
        g->level_delay_ms = uniform(g, 0, p->delay_spread_ms);
        g->resume_ms = now_ms + (uint64_t)uniform(g, p->handover_min_ms, p->handover_max_ms);
    } else if (now_ms > g->resume_ms && uniform(g, 0, 60000) < p->outages_per_minute * STEP_MS) {
        const double inverse = uniform(g, 1 / p->outage_max_ms, 1 / p->outage_min_ms);

        g->resume_ms = now_ms + (uint64_t)(1 / inverse);
    }
}

static bool append_step(struct generator *g, uint64_t now_ms, struct timelines *out)
{
    const struct link_profile *p = g->profile;
    const double delay_ms = g->level_delay_ms + uniform(g, 0, p->delay_spread_ms);
    const double rate = 1e6 * rough_exp(g->level + g->slow + normal(g, p->noise_deviation));
    const bool is_stopped = g->resume_ms > now_ms;
    const bool resumes = is_stopped && g->resume_ms < now_ms + STEP_MS;

    if (p->delay_spread_ms > 0 && !timeline_append(&out->delay_ns, now_ms * MS, delay_ms * MS))
        return false;
    if (!timeline_append(&out->capacity, now_ms * MS, is_stopped ? 0 : rate))
        return false;
    return !resumes || timeline_append(&out->capacity, g->resume_ms * MS, rate);
}

bool link_profile_generate(const struct link_profile *profile, const struct rdt_link_config *config,
                           struct timelines *out)
{
    uint64_t seed = config->seed; /* hashed, so that the link's losses are a different stream */
    struct generator g = {.profile = profile, .random = prng_splitmix64(&seed)};

    for (uint64_t now_ms = 0; now_ms < PERIOD_MS; now_ms += STEP_MS) {
        g.slow = g.slow * profile->slow_kept + normal(&g, profile->slow_deviation);
        draw_outage(&g, now_ms);
        if (!append_step(&g, now_ms, out))
            return false;
    }
    timelines_finish(out, (uint64_t)PERIOD_MS * MS);
    const double scale = (double)config->rate_bps / timeline_mean_bits_per_s(&out->capacity);

    for (size_t i = 0; i < out->capacity.count; i++)
        out->capacity.rows[i].value *= scale;
    timelines_finish(out, (uint64_t)PERIOD_MS * MS);
    return true;
}
