/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_rates.h>

#include <math.h>

static const double unlimited_bps = 1.25e9;
static const double trial_share = 0.02; /* of the remaining run */
static const double alike = 4;          /* factor by which probes of one link may differ */
static const double short_trial_ns = 5e8;

static void insert_uplink(struct link_rates *rates, double rate_bps)
{
    for (size_t i = 0; i < sizeof rates->uplink_bps / sizeof *rates->uplink_bps; i++) {
        const double lower = fmin(rates->uplink_bps[i], rate_bps);

        rates->uplink_bps[i] = fmax(rates->uplink_bps[i], rate_bps);
        rate_bps = lower;
    }
}

void link_rates_survey(struct link_rates *rates, struct roster *roster, double remaining_ns)
{
    rates->fastest_bps = 0;
    memset(rates->uplink_bps, 0, sizeof rates->uplink_bps);
    rates->budget_ns = trial_share * remaining_ns;
    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->request == 0)
            rates->fastest_bps = fmax(rates->fastest_bps, (double)node->measured.rate_bps);
        insert_uplink(rates, node->measured.uplink_bps);
    }
}

/* Behind a slow link of the coordinator all nodes look alike, except one on its own machine. */
static bool may_be_limited_by_coordinator(const struct link_rates *rates, double uplink_bps)
{
    const double *highest = rates->uplink_bps;

    if (alike * highest[1] >= highest[0])
        return alike * uplink_bps >= highest[0];
    return alike * highest[2] >= highest[1] && alike * uplink_bps >= highest[1];
}

static bool is_worth_a_trial(const struct link_rates *rates, double uplink_bps)
{
    const double cost_ns = 1e9 * TRIAL_STEPS * 2 * rates->vector_bytes / uplink_bps;

    if (may_be_limited_by_coordinator(rates, uplink_bps))
        return rates->fastest_bps > 0 || cost_ns <= rates->budget_ns;
    return cost_ns <= fmin(rates->budget_ns, short_trial_ns);
}

double link_rates_of(const struct link_rates *rates, const struct roster_node *node)
{
    const struct measurements *measured = &node->measured;

    if (rates->vector_bytes < RATE_BYTES_MIN)
        return unlimited_bps;
    /* On a shared medium it has had only its part, and would get more in a pair. */
    if (measured->rate_bps > 0)
        return (double)measured->rate_bps *
               (rates->medium_bps > 0 ? measured->rate_ranks / 2.0 : 1);
    if (measured->uplink_bps > 0 && !is_worth_a_trial(rates, measured->uplink_bps))
        return measured->uplink_bps;
    return rates->fastest_bps > 0 ? rates->fastest_bps : unlimited_bps;
}

/* A sender's rate is constant on a switch, and falls with the number of senders on a shared medium.
 * The threshold is the geometric mean of the two. */
static bool is_shared(struct rate_sample a, struct rate_sample b)
{
    const struct rate_sample small = a.ranks < b.ranks ? a : b, large = a.ranks < b.ranks ? b : a;

    return small.ranks < large.ranks &&
           large.rate_bps < small.rate_bps * sqrt((double)small.ranks / large.ranks);
}

static void note_rate(struct roster_node *node, uint32_t ranks)
{
    struct measurements *measured = &node->measured;
    const uint64_t rate_bps = node->status.rate_bps;
    const bool continues = measured->rate_bps > 0 && measured->rate_ranks == ranks;

    if (rate_bps == 0)
        return;
    measured->rate_bps = continues ? measured->rate_bps / 2 + rate_bps / 2 : rate_bps;
    measured->rate_ranks = ranks;
    node->member->plan.rate_bps = measured->rate_bps;
}

void link_rates_observe(struct link_rates *rates, struct roster *roster,
                        const struct step_plan *plan)
{
    struct rate_sample sample = {.ranks = plan->size};
    struct rate_sample echo = {.ranks = 2}; /* in which both ends send, as in a pair */
    double sum_bps = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++) {
        struct roster_node *node = roster_by_id(roster, plan->ranks[rank].id);

        if (!node)
            return;
        note_rate(node, plan->size);
        sum_bps += (double)node->measured.rate_bps;
        sample.rate_bps = fmax(sample.rate_bps, (double)node->measured.rate_bps);
        echo.rate_bps = fmax(echo.rate_bps, node->measured.uplink_bps);
    }
    /* The ranks of a star do not send at the same time. */
    if (plan->size == 1 || plan->schedule == ROUTE_STAR || rates->vector_bytes < RATE_BYTES_MIN)
        return;
    if (rates->last.ranks != sample.ranks)
        rates->other = rates->last;
    rates->last = sample;
    rates->medium_bps =
        is_shared(sample, rates->other.ranks > 0 ? rates->other : echo) ? sum_bps : 0;
}
