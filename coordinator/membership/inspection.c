/* SPDX-License-Identifier: MIT */
#include <coordinator/membership/inspection.h>

#include <cluster/proto/probe.h>
#include <cluster/runtime/echo.h>

static const uint64_t duration_max_ns = 120 * UINT64_C(1000000000);

bool inspection_begin(struct members *members, struct member *peer, const struct input *input,
                      bool job_is_running)
{
    const uint32_t nodes = members_in(members, MEMBER_JOINING) + members_in(members, MEMBER_READY);
    struct message answer = {
        .kind = MSG_INSPECTED,
        .inspected = {.protocol = MESSAGE_PROTOCOL, .is_full = nodes >= COORD_NODES_MAX}};
    char addr[RDT_ADDR_TEXT_MAX];
    uint8_t body[BODY_REFUSE_MAX];

    if (peer->state != MEMBER_CONNECTED || peer->dropped)
        return false;
    if (input->head.inspect.protocol == MESSAGE_PROTOCOL &&
        members_in(members, MEMBER_INSPECTING) < INSPECTIONS_MAX)
        answer.inspected.allowed_probes = job_is_running ? PROBE_BULK_BUSY : PROBE_BULK_IDLE;
    rdt_addr_format(&peer->peer, addr);
    actions_copy_body(members->out, member_send(members, peer, answer), body,
                      body_refuse_encode(addr, body));
    if (answer.inspected.allowed_probes == 0) {
        member_dismiss(members, peer);
        return false;
    }
    actions_event(members->out, EVENT_DOCTOR, "peer=%s", addr);
    peer->state = MEMBER_INSPECTING;
    peer->until_ns = members->now + duration_max_ns;
    peer->probes_left = 2 * answer.inspected.allowed_probes + PROBE_OTHERS;
    return true;
}

void inspection_on_message(struct members *members, struct member *peer, const struct input *input)
{
    if (peer->dropped || input->head.kind != MSG_PROBE || peer->probes_left == 0 ||
        input->head.probe.answer_bytes > PROBE_LEN_MAX || input->body_len > PROBE_LEN_MAX) {
        member_drop(members, peer, MEMBER_CLOSED);
        return;
    }
    const struct rdt_stats stats = step_conn_stats(members->ep, peer->conn);
    struct message head = echo_answer(&stats);

    head.probed.datagram_bytes =
        (uint32_t)stats.datagram_bytes + (stats.drops_batches ? PROBED_DROPS_BATCHES : 0);
    head.probed.mtu_attempts = (uint32_t)(stats.mtu_probes + stats.mtu_falls);
    head.probed.datagrams_sent = stats.datagrams_sent;
    head.probed.datagrams_received = stats.datagrams_received;
    struct action *answer = member_send(members, peer, head);

    answer->body = probe_padding();
    answer->body_len = input->head.probe.answer_bytes;
    peer->probes_left--;
}
