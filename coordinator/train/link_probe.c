/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_probe.h>

#include <cluster/proto/probe.h>
#include <coordinator/train/link_rates.h>

#include <math.h>

static const uint64_t refresh_ns = 2000000000;

enum { LEN_MIN = 2 * PROBE_LEN_MAX, LEN_MAX = 32 * PROBE_LEN_MAX, REFRESH_DOUBLINGS = 5 };

static uint32_t probed_nodes(struct roster *roster)
{
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        count += node->request == MSG_PROBE && node->probe.echo.state != ECHO_CLOSING;
    return count;
}

static struct echo_path path_to(const struct roster *roster, const struct roster_node *node)
{
    return (struct echo_path){.now_ns = roster->members->now,
                              .stats = step_conn_stats(roster->members->ep, node->member->conn),
                              .len_max = LEN_MAX};
}

static void send_round(struct roster *roster, struct roster_node *node, bool in_background)
{
    for (struct message head; echo_next_probe(&node->probe.echo, &head);) {
        struct action *action = head.probe.is_last != 0 ? roster_ask(roster, node, head)
                                                        : roster_send(roster, node, head);

        action->body = probe_padding();
        action->body_len = head.probe.answer_bytes;
    }
    if (in_background)
        roster_stop_waiting(roster, node);
    if (node->probe.echo.state == ECHO_ASKED)
        node->probe.crowd = probed_nodes(roster);
}

void link_probe_start(struct roster *roster, struct roster_node *node, bool in_background)
{
    if (!node->probe.is_wanted || node->request != 0)
        return;
    const struct echo_path path = path_to(roster, node);

    echo_start(&node->probe.echo, &path, LEN_MIN);
    send_round(roster, node, in_background);
}

bool link_probe_on_echo(struct roster *roster, struct roster_node *node, const struct message *head)
{
    struct link_probe *probe = &node->probe;

    if (node->request != MSG_PROBE)
        return false;
    struct echo_path path = path_to(roster, node);

    /* Nodes that are probed together may be sharing the coordinator's link. */
    if (head->probed.is_last != 0 && probe->echo.state != ECHO_CLOSING)
        probe->crowd = (uint32_t)fmax(probe->crowd, probed_nodes(roster));
    path.len_max /= probe->crowd;
    echo_on_answer(&probe->echo, &path, head);
    if (probe->echo.unsent_count > 0)
        send_round(roster, node, node->background);
    if (probe->echo.state != ECHO_DONE)
        return true;
    struct measurements *measured = &node->measured;
    const double bytes_per_s = probe->crowd * echo_bytes_per_s(&probe->echo, path.stats.rtt_min_ns);
    const bool has_collapsed = LINKS_ALIKE * bytes_per_s < measured->uplink_bps;

    /* A node that has trained is rated by that, unless it may now be on a different link. */
    node->peer_probe.is_wanted = measured->rate_bps == 0 || has_collapsed;
    measured->uplink_bps = bytes_per_s;
    probe->is_wanted = false;
    probe->finished++;
    roster_clear_request(roster, node);
    return true;
}

static bool is_due(const struct roster *roster, const struct roster_node *node,
                   const struct position *position)
{
    const struct link_probe *probe = &node->probe;
    const uint32_t doublings =
        probe->finished < REFRESH_DOUBLINGS ? probe->finished : REFRESH_DOUBLINGS;

    if (probe->finished == 0 || node->request != 0 || roster->rows[node->row].is_rank ||
        roster_holds(node, position))
        return false;
    return roster->members->now - probe->echo.started_ns >= refresh_ns << doublings;
}

/* A probe delays the ranks' messages, so many nodes on standby must not keep the link busy. */
void link_probe_refresh(struct roster *roster, const struct position *position)
{
    struct roster_node *oldest = NULL;

    if (probed_nodes(roster) > 0)
        return;
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        const uint64_t started_ns = node->probe.echo.started_ns;

        if (node->probe.finished > 1 && roster->members->now - started_ns < refresh_ns)
            return;
        if (is_due(roster, node, position) &&
            (!oldest || started_ns < oldest->probe.echo.started_ns))
            oldest = node;
    }
    if (!oldest)
        return;
    oldest->probe.is_wanted = true;
    link_probe_start(roster, oldest, true);
}
