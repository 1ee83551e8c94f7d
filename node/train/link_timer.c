/* SPDX-License-Identifier: MIT */
#include <node/train/link_timer.h>

#include <cluster/proto/probe.h>

bool link_timer_start(struct link_timer *timer, const struct message *head)
{
    if (head->first == 0 || head->count == 0 || head->count > TRAINING_PROBES_MAX)
        return false;
    *timer = (struct link_timer){.partner_id = head->first, .len = head->count * PROBE_LEN_MAX};
    return true;
}

static void answer(struct link_timer *timer, struct uplink *uplink, uint64_t taken_ns)
{
    const uint64_t rtt_ns = taken_ns > 0 ? step_conn_stats(uplink->ep, timer->conn).rtt_min_ns : 0;

    uplink_send(uplink, (struct message){.kind = MSG_LINK_TIMED, .step = rtt_ns, .aux = taken_ns});
    *timer = (struct link_timer){.partner_id = 0};
}

void link_timer_on_echo(struct link_timer *timer, struct peering *peering,
                        const struct input *input)
{
    const bool is_last = input->head.aux != 0;

    if (is_last && timer->has_sent && step_same_conn(input->conn, timer->conn))
        answer(timer, peering->uplink, peering->uplink->now - timer->sent_ns + 1);
}

static void send_probes(struct link_timer *timer, struct peering *peering)
{
    const uint32_t each = probe_len(timer->len);

    for (uint32_t sent = each; sent <= timer->len; sent += each) {
        const struct message head = {.kind = MSG_PROBE,
                                     .view = peering->uplink->view,
                                     .count = each,
                                     .aux = sent == timer->len};
        struct action *action = peering_send(peering, timer->conn, head);

        action->body = probe_padding();
        action->body_len = each;
    }
    timer->has_sent = true;
    timer->sent_ns = peering->uplink->now;
}

/* If the path changes, the round starts again on the new one. */
void link_timer_advance(struct link_timer *timer, struct peering *peering)
{
    timer->has_sent = timer->has_sent && peering_uses(peering, timer->partner_id, timer->conn);
    if (timer->partner_id == 0 || timer->has_sent)
        return;
    const enum peering_path path = peering_path_to(peering, timer->partner_id, &timer->conn);

    if (path == PATH_DIRECT)
        send_probes(timer, peering);
    else if (path == PATH_NONE)
        answer(timer, peering->uplink, 0);
}

bool link_timer_on_probe(struct uplink *uplink, const struct input *input)
{
    const struct message *probe = &input->head;
    const struct message head = {
        .kind = MSG_PROBED, .run_id = probe->run_id, .view = probe->view, .aux = probe->aux};

    if (probe->count > PROBE_LEN_MAX)
        return false;
    struct action *echo = actions_send(uplink->out, input->conn, head);

    echo->body = probe_padding();
    echo->body_len = probe->count;
    return true;
}
