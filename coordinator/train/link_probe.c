/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_probe.h>

#include <cluster/proto/probe.h>

#include <math.h>

/* A round is the last if it takes this long beyond the round trips of slow start, or in all. */
static const double round_ns = 8e7, round_max_ns = 4e8;
static const uint64_t refresh_ns = 2000000000;
static const double collapse = 4; /* a rate that falls by this factor means a different link */

enum {
    GROWTH = 4,
    LEN_MIN = 4 * PROBE_LEN_MAX,
    LEN_MAX = 1 << 20,
    ROUND_RTTS = 6,
    REFRESH_DOUBLINGS = 5
};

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
    for (uint32_t sent = PROBE_LEN_MAX; sent <= len; sent += PROBE_LEN_MAX) {
        const struct message head = {.kind = MSG_PROBE, .count = PROBE_LEN_MAX, .aux = sent == len};
        struct action *action =
            sent == len ? roster_ask(roster, node, head) : roster_send(roster, node, head);

        action->body = probe_padding();
        action->body_len = PROBE_LEN_MAX;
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

    /* Only the last round counts: a shaper lets a short burst pass at any rate. */
    const double rate_bps = 1e9 * len / fmax(taken_ns - rtt_ns, taken_ns / 8);

    if (taken_ns < fmin(round_ns + ROUND_RTTS * rtt_ns, round_max_ns) && len * GROWTH <= LEN_MAX) {
        send_round(roster, node, probe->len * GROWTH, node->background);
        return true;
    }
    if (collapse * rate_bps < node->measured.uplink_bps)
        node->measured.rate_bps = 0;
    node->measured.uplink_bps = rate_bps;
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
