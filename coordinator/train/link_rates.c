/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_rates.h>

#include <coordinator/job/plan_layout.h>

#include <math.h>

static const double unlimited_bps = 1.25e9;
static const double probe_error = 2; /* factor by which a probe between nodes may be too low */
static const double short_trial_ns = 5e8;

static double shown_to_nodes(const struct roster_node *node)
{
    return fmax(node->measured.path.rate_bytes_per_s, (double)node->measured.rate_bps);
}

double link_rates_known(const struct roster_node *node)
{
    return shown_to_nodes(node) > 0 ? shown_to_nodes(node) : node->measured.uplink_bps;
}

double link_rates_direct(const struct roster_node *from, const struct roster_node *to)
{
    const struct peer_path *path = &to->measured.path;

    if (path->partner_id != 0 && !path->is_direct)
        return 0;
    if (path->partner_id == from->member->id || shown_to_nodes(from) <= 0)
        return shown_to_nodes(to);
    return fmin(shown_to_nodes(from), shown_to_nodes(to));
}

void link_rates_survey(struct link_rates *rates, struct roster *roster, double budget_ns)
{
    double highest_bytes_per_s = 0, second_uplink = 0;

    rates->fastest_bps = rates->uplink_bps = rates->known_bytes_per_s = 0;
    rates->budget_ns = budget_ns;
    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        const double known = link_rates_known(node);

        if (node->request == 0)
            rates->fastest_bps = fmax(rates->fastest_bps, (double)node->measured.rate_bps);
        second_uplink = fmax(second_uplink, fmin(node->measured.uplink_bps, rates->uplink_bps));
        rates->uplink_bps = fmax(rates->uplink_bps, node->measured.uplink_bps);
        rates->known_bytes_per_s = fmax(rates->known_bytes_per_s, fmin(known, highest_bytes_per_s));
        highest_bytes_per_s = fmax(highest_bytes_per_s, known);
    }
    const bool has_local = second_uplink > 0 && LINKS_ALIKE * second_uplink < rates->uplink_bps;

    rates->remote_uplink_bytes_per_s = has_local ? second_uplink : rates->uplink_bps;
}

/* A probe is short, and may have shared its link, so it tends to be too low. */
static double rate_before_training(const struct link_rates *rates, const struct roster_node *node)
{
    const double probed = link_rates_known(node);
    const double hoped = fmax(rates->fastest_bps > 0 ? rates->fastest_bps : unlimited_bps,
                              node->measured.path.rate_bytes_per_s);
    const double trial_ns = probed > 0 ? 1e9 * TRIAL_STEPS * 2 * rates->vector_bytes / probed : 0;
    const bool is_like_others = LINKS_ALIKE * probed >= rates->known_bytes_per_s;
    const bool has_path = node->measured.path.partner_id != 0 && probed > 0;

    if (trial_ns <= fmin(rates->budget_ns, short_trial_ns))
        return has_path ? fmin(hoped, LINKS_ALIKE * probed) : hoped;
    if (is_like_others && (rates->fastest_bps > 0 || trial_ns <= rates->budget_ns))
        return has_path ? fmin(hoped, probe_error * probed) : hoped;
    return probed;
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
    return rate_before_training(rates, node);
}

bool link_rates_is_local(const struct link_rates *rates, const struct roster_node *node)
{
    return node->measured.uplink_bps > LINKS_ALIKE * rates->remote_uplink_bytes_per_s;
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
    node->peer_probe.is_wanted = false;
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
        echo.rate_bps = fmax(echo.rate_bps, node->measured.path.partner_id != 0
                                                ? node->measured.path.rate_bytes_per_s
                                                : node->measured.uplink_bps);
    }
    /* The ranks of a star do not send at the same time. */
    if (plan->size == 1 || plan->schedule == ROUTE_STAR || rates->vector_bytes < RATE_BYTES_MIN)
        return;
    /* The link of a host or a zone would look like a medium, but it does not limit all plans. */
    if (!plan_layout_is_flat(plan->ranks, plan->size))
        return;
    if (rates->last.ranks != sample.ranks)
        rates->other = rates->last;
    rates->last = sample;
    rates->medium_bps =
        is_shared(sample, rates->other.ranks > 0 ? rates->other : echo) ? sum_bps : 0;
}
