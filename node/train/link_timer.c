/* SPDX-License-Identifier: MIT */
#include <node/train/link_timer.h>

#include <cluster/proto/probe.h>

enum { LEN_MAX = 64 * PROBE_LEN_MAX };

bool link_timer_start(struct link_timer *timer, const struct message *head)
{
    *timer = (struct link_timer){.partner_id = head->time_link.partner_id,
                                 .relayed_rtt_ns = head->time_link.relayed_rtt_ns};
    return head->time_link.partner_id != 0;
}

static void answer(struct link_timer *timer, struct uplink *uplink)
{
    struct message head = {.kind = MSG_LINK_TIMED};

    if (timer->echo.state == ECHO_DONE) {
        head.link_timed.rtt_ns = step_conn_stats(uplink->ep, timer->conn).rtt_min_ns;
        head.link_timed.rate_bytes_per_s =
            (uint64_t)echo_bytes_per_s(&timer->echo, head.link_timed.rtt_ns);
    }
    uplink_send(uplink, head);
    *timer = (struct link_timer){.partner_id = 0};
}

/* A connection that opened during other probes has too long a round trip, which would prolong this
 * one.  The path through the coordinator serves as a bound. */
static struct echo_path path_of(const struct link_timer *timer, const struct uplink *uplink)
{
    struct echo_path path = {uplink->now, step_conn_stats(uplink->ep, timer->conn), LEN_MAX};

    if (path.stats.rtt_min_ns > timer->relayed_rtt_ns)
        path.stats.rtt_min_ns = timer->relayed_rtt_ns;
    return path;
}

static void send_probes(struct link_timer *timer, struct peering *peering)
{
    for (struct message head; echo_next_probe(&timer->echo, &head);) {
        head.view = peering->uplink->view;
        struct action *action = peering_send(peering, timer->conn, head);

        action->body = probe_padding();
        action->body_len = head.probe.answer_bytes;
    }
}

void link_timer_on_echo(struct link_timer *timer, struct peering *peering,
                        const struct input *input)
{
    if (!timer->has_sent || !step_same_conn(input->conn, timer->conn))
        return;
    const struct echo_path path = path_of(timer, peering->uplink);

    echo_on_answer(&timer->echo, &path, &input->head);
    if (timer->echo.state == ECHO_DONE)
        answer(timer, peering->uplink);
    else
        send_probes(timer, peering);
}

static void start_echo(struct link_timer *timer, struct peering *peering)
{
    const struct echo_path path = path_of(timer, peering->uplink);

    echo_start(&timer->echo, &path, PROBE_LEN_MAX);
    send_probes(timer, peering);
    timer->has_sent = true;
}

/* If the path changes, the echo starts again on the new one. */
void link_timer_advance(struct link_timer *timer, struct peering *peering)
{
    timer->has_sent = timer->has_sent && peering_uses(peering, timer->partner_id, timer->conn);
    if (timer->partner_id == 0 || timer->has_sent)
        return;
    const enum peering_path path = peering_path_to(peering, timer->partner_id, &timer->conn);

    if (path == PATH_DIRECT)
        start_echo(timer, peering);
    else if (path == PATH_NONE)
        answer(timer, peering->uplink);
}

bool link_timer_on_probe(struct uplink *uplink, const struct input *input)
{
    const struct message *request = &input->head;
    const struct rdt_stats stats = step_conn_stats(uplink->ep, input->conn);
    struct message head = echo_answer(&stats);

    if (request->probe.answer_bytes > PROBE_LEN_MAX)
        return false;
    head.run_id = request->run_id;
    head.view = request->view;
    head.probed.is_last = request->probe.is_last;
    struct action *echo = actions_send(uplink->out, input->conn, head);

    echo->body = probe_padding();
    echo->body_len = request->probe.answer_bytes;
    return true;
}
