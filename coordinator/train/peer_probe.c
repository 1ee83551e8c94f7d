/* SPDX-License-Identifier: MIT */
#include <coordinator/train/peer_probe.h>

#include <math.h>

/* A survey takes up to 0.6 s, which is 1 % of such a run. */
static const double long_run_ns = 6e10;

/* In such a run, nodes that wait for their samples on poor links cannot repay a survey. */
static const double short_run_ns = 2e10;

/* A link to the coordinator that is worse than either would mislead the first plan too much. */
static const double poor_bytes_per_s = 6e6, poor_rtt_ns = 1e7;

enum {
    BACKGROUND_PROBES_MAX = 8,
    SURVEY_PROBES_MAX = 2 /* of each node */
};

static double uplink_rtt_ns(const struct roster *roster, const struct roster_node *node)
{
    return (double)step_conn_stats(roster->members->ep, node->member->conn).rtt_min_ns;
}

static uint32_t probes_in_flight(struct roster *roster)
{
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        count += node->request == MSG_TIME_LINK;
    return count;
}

static void begin(struct roster *roster, struct roster_node *node,
                  const struct roster_node *partner, bool in_background)
{
    const double relayed_rtt_ns = uplink_rtt_ns(roster, node) + uplink_rtt_ns(roster, partner);
    const struct message head = {.kind = MSG_TIME_LINK,
                                 .time_link = {.partner_id = partner->member->id,
                                               .relayed_rtt_ns = (uint64_t)relayed_rtt_ns}};

    roster_introduce(roster, node, partner);
    roster_ask(roster, node, head);
    if (in_background)
        roster_stop_waiting(roster, node);
    node->peer_probe.partner_id = partner->member->id;
    node->peer_probe.started_ns = roster->members->now;
}

/* ---------- before the first plan ---------- */

/* A node with a slow result may only have had a slow partner, so it gets a second probe. */
static bool needs_survey(const struct roster_node *node, double best_bytes_per_s)
{
    const bool is_slow = node->measured.path.partner_id != 0 &&
                         LINKS_ALIKE * link_rates_known(node) < best_bytes_per_s;

    return node->peer_probe.is_wanted || (is_slow && node->peer_probe.finished < SURVEY_PROBES_MAX);
}

/* A node on the coordinator's machine shares its link, so it would hide a faster one of its
 * partner. */
static double merit(const struct link_rates *rates, const struct roster_node *node)
{
    return link_rates_is_local(rates, node) ? 0 : link_rates_known(node);
}

/* Takes the best connected idle node that is not yet in a pair.  NULL: there is none. */
static struct roster_node *take_best(struct roster *roster, const struct link_rates *rates,
                                     bool *is_paired, bool only_needy, double best_bytes_per_s)
{
    struct roster_node *best = NULL;

    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->request != 0 || is_paired[node->member->idx] ||
            (only_needy && !needs_survey(node, best_bytes_per_s)))
            continue;
        if (!best || merit(rates, node) > merit(rates, best))
            best = node;
    }
    if (best)
        is_paired[best->member->idx] = true;
    return best;
}

bool peer_probe_survey(struct roster *roster, const struct link_rates *rates, double alone_ns)
{
    bool is_paired[MEMBERS_MAX] = {false};
    uint32_t nodes = 0, poor = 0, with_samples = 0;
    double best_bytes_per_s = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        nodes++;
        with_samples += roster->rows[node->row].has_samples;
        poor += node->measured.uplink_bps < poor_bytes_per_s ||
                uplink_rtt_ns(roster, node) > poor_rtt_ns;
        best_bytes_per_s = fmax(best_bytes_per_s, node->measured.path.rate_bytes_per_s);
    }
    if (alone_ns < short_run_ns && with_samples < 2)
        return false;
    if (alone_ns / nodes < long_run_ns && 2 * poor < nodes)
        return false;
    for (bool has_started = false;; has_started = true) {
        struct roster_node *node = take_best(roster, rates, is_paired, true, best_bytes_per_s);
        struct roster_node *partner = take_best(roster, rates, is_paired, false, 0);

        if (!node || !partner)
            return has_started;
        begin(roster, node, partner, false);
        partner->peer_probe.finished += partner->peer_probe.is_wanted;
        partner->peer_probe.is_wanted = false;
    }
}

/* ---------- while the group trains ---------- */

static struct roster_node *best_partner(struct roster *roster, const struct roster_node *node,
                                        bool among_ranks)
{
    struct roster_node *best = NULL;

    for (struct roster_node *other = NULL; (other = roster_next(roster, other));) {
        if (other != node && roster->rows[other->row].is_rank == among_ranks &&
            (!best || link_rates_known(other) > link_rates_known(best)))
            best = other;
    }
    return best;
}

/* The ranks may be the ones on slow links, so every second probe prefers a different node. */
static struct roster_node *partner_for(struct roster *roster, const struct roster_node *node)
{
    const bool prefers_rank = node->peer_probe.finished % 2 == 0;
    struct roster_node *partner = best_partner(roster, node, prefers_rank);

    return partner ? partner : best_partner(roster, node, !prefers_rank);
}

void peer_probe_start(struct roster *roster, struct roster_node *node)
{
    if (!node->peer_probe.is_wanted || node->request != 0 || roster->rows[node->row].is_rank ||
        probes_in_flight(roster) >= BACKGROUND_PROBES_MAX)
        return;
    const struct roster_node *partner = partner_for(roster, node);

    if (partner)
        begin(roster, node, partner, true);
}

/* ---------- results ---------- */

/* A lower rate counts against a node if the other end is known to be much faster, or if this is
 * the path by which the node was rated. */
static void note_path(struct roster_node *node, struct peer_path path, double other_bytes_per_s)
{
    struct measurements *measured = &node->measured;
    const double best_bytes_per_s =
        fmax(measured->path.rate_bytes_per_s, (double)measured->rate_bps);
    const bool is_bottleneck = LINKS_ALIKE * path.rate_bytes_per_s < other_bytes_per_s;
    const bool is_first =
        measured->path.partner_id == 0 && LINKS_ALIKE * path.rate_bytes_per_s > best_bytes_per_s;

    if (is_bottleneck && LINKS_ALIKE * path.rate_bytes_per_s < best_bytes_per_s)
        measured->rate_bps = 0; /* it has moved to a different link */
    if (is_bottleneck || is_first || path.partner_id == measured->path.partner_id ||
        path.rate_bytes_per_s > best_bytes_per_s)
        measured->path = path;
}

/* The probes that ran during the last round of this one, which is about its second half. */
static uint32_t crowd_of(struct roster *roster, const struct peer_probe *probe)
{
    const uint64_t middle_ns = probe->started_ns + (roster->members->now - probe->started_ns) / 2;
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        count += node->request == MSG_TIME_LINK || (node->peer_probe.started_ns <= middle_ns &&
                                                    middle_ns < node->peer_probe.ended_ns);
    return count;
}

static struct peer_path path_of(struct roster *roster, const struct roster_node *node,
                                const struct roster_node *partner, const struct message *result)
{
    const double own = node->measured.uplink_bps, other = partner->measured.uplink_bps;
    const double uplink_bytes_per_s = own > 0 && other > 0 ? fmin(own, other) : fmax(own, other);
    struct peer_path path = {.partner_id = partner->member->id,
                             .is_direct = result->link_timed.rate_bytes_per_s > 0};

    if (!path.is_direct) {
        path.rate_bytes_per_s = uplink_bytes_per_s;
        path.rtt_ns = uplink_rtt_ns(roster, node) + uplink_rtt_ns(roster, partner);
        return path;
    }
    /* Probes that run together may share a medium, so a pair alone may be that many times faster.
     * That is believed as far as their links to the coordinator have shown it. */
    const double crowd = crowd_of(roster, &node->peer_probe);
    const double timed_bytes_per_s = (double)result->link_timed.rate_bytes_per_s;

    path.rate_bytes_per_s =
        fmax(timed_bytes_per_s, fmin(crowd * timed_bytes_per_s, uplink_bytes_per_s));
    path.rtt_ns = (double)result->link_timed.rtt_ns;
    return path;
}

bool peer_probe_on_result(struct roster *roster, struct roster_node *node,
                          const struct message *head)
{
    struct peer_probe *probe = &node->peer_probe;
    struct roster_node *partner = roster_by_id(roster, probe->partner_id);

    if (node->request != MSG_TIME_LINK)
        return false;
    probe->ended_ns = roster->members->now;
    if (partner) {
        struct peer_path path = path_of(roster, node, partner, head);

        note_path(node, path, link_rates_known(partner));
        path.partner_id = node->member->id;
        note_path(partner, path, 0);
        probe->is_wanted = false;
        probe->finished++;
    }
    roster_clear_request(roster, node);
    return true;
}
