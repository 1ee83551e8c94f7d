/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_probe.h>

#include <cluster/proto/probe.h>
#include <coordinator/train/link_rates.h>

#include <math.h>

/* A round is the last if it takes this long beyond the round trips of slow start, or in all. */
static const double round_ns = 8e7, round_max_ns = 4e8;
static const uint64_t refresh_ns = 2000000000;

enum {
    LEN_MIN = 2 * PROBE_LEN_MAX,
    LEN_MAX = 32 * PROBE_LEN_MAX,
    ROUND_RTTS = 6,
    REFRESH_DOUBLINGS = 5
};

bool probe_round_is_last(struct probe_round round, double len_max)
{
    return round.taken_ns >= fmin(round_ns + ROUND_RTTS * round.rtt_ns, round_max_ns) ||
           round.len * PROBE_GROWTH > len_max;
}

double probe_round_rate(struct probe_round round)
{
    return 1e9 * round.len / fmax(round.taken_ns - round.rtt_ns, round.taken_ns / 8);
}

static uint32_t probed_nodes(struct roster *roster)
{
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        count += node->request == MSG_PROBE;
    return count;
}

static void send_round(struct roster *roster, struct roster_node *node, uint32_t len,
                       bool in_background)
{
    const uint32_t each = probe_len(len);

    for (uint32_t sent = each; sent <= len; sent += each) {
        const struct message head = {.kind = MSG_PROBE, .count = each, .aux = sent == len};
        struct action *action =
            sent == len ? roster_ask(roster, node, head) : roster_send(roster, node, head);

        action->body = probe_padding();
        action->body_len = each;
    }
    if (in_background)
        roster_stop_waiting(roster, node);
    node->probe.len = len;
    node->probe.crowd = probed_nodes(roster);
    node->probe.started_ns = roster->members->now;
}

void link_probe_start(struct roster *roster, struct roster_node *node, bool in_background)
{
    if (!node->probe.is_wanted || node->request != 0)
        return;
    send_round(roster, node, LEN_MIN, in_background);
}

bool link_probe_on_echo(struct roster *roster, struct roster_node *node, const struct message *head)
{
    struct link_probe *probe = &node->probe;

    if (node->request != MSG_PROBE || head->aux == 0)
        return node->request == MSG_PROBE;
    const double rtt_ns =
        (double)step_conn_stats(roster->members->ep, node->member->conn).rtt_min_ns;
    const double taken_ns = fmax((double)(roster->members->now - probe->started_ns), 1);
    /* Nodes that are probed together may be sharing the coordinator's link. */
    const double len = probe->len * fmax(probe->crowd, probed_nodes(roster));
    const struct probe_round round = {len, taken_ns, rtt_ns};

    if (!probe_round_is_last(round, LEN_MAX)) {
        send_round(roster, node, probe->len * PROBE_GROWTH, node->background);
        return true;
    }
    struct measurements *measured = &node->measured;
    const double bytes_per_s = probe_round_rate(round);
    const bool has_collapsed = LINKS_ALIKE * bytes_per_s < measured->uplink_bps;

    /* A node that has trained is rated by that, unless it may now be on a different link. */
    node->peer_probe.is_wanted = measured->rate_bps == 0 || has_collapsed;
    measured->uplink_bps = bytes_per_s;
    probe->is_wanted = false;
    probe->finished++;
    roster_clear_request(roster, node);
    return true;
}

void link_probe_refresh(struct roster *roster, const struct position *position)
{
    if (probed_nodes(roster) > 0)
        return;
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        const struct link_probe *probe = &node->probe;
        const uint32_t doublings =
            probe->finished < REFRESH_DOUBLINGS ? probe->finished : REFRESH_DOUBLINGS;

        if (probe->finished == 0 || node->request != 0 || roster->rows[node->row].is_rank ||
            roster_holds(node, position) ||
            roster->members->now - probe->started_ns < refresh_ns << doublings)
            continue;
        node->probe.is_wanted = true;
        link_probe_start(roster, node, true);
        return;
    }
}
