/* SPDX-License-Identifier: MIT */
#include <cluster/member/peering.h>

static const uint64_t handshake_ns = 10000000000;

enum { WINDOW_LEN_MIN = 16 << 20 }; /* whole buckets are sent while the backward pass continues */

static_assert((int)PEERING_CONNECTIONS_MAX <= PEERS_LINKS_MAX, "every connection has a link");

static uint8_t *new_message(void *context, const struct peers_message *message)
{
    struct uplink *uplink = context;
    struct message head = {.kind =
                               message->tag == PEERS_TAG_HELLO ? MSG_PEER_HELLO : MSG_PEER_READY};
    struct action *action;

    if (message->to)
        head = (struct message){.kind = MSG_CHUNK, .first = message->to->id};
    action = uplink_send(uplink, head);
    action->conn = message->conn;
    action->user = message->to;
    return actions_new_body(uplink->out, action, message->len);
}

static void abort_connection(void *context, struct rdt_conn conn, bool flush)
{
    const struct uplink *uplink = context;

    assert(!flush);
    actions_add(uplink->out, ACT_ABORT)->conn = conn;
}

static uint64_t rtt_of(void *context, struct rdt_conn conn)
{
    const struct uplink *uplink = context;

    return step_conn_stats(uplink->ep, conn).rtt_min_ns;
}

void peering_init(struct peering *peering, struct uplink *uplink)
{
    struct peers *peers = &peering->peers;

    peering->uplink = uplink;
    peers->transport = (struct peers_transport){new_message, abort_connection, rtt_of, uplink};
    peers->handshake_ns = handshake_ns;
    peers->window.min_len = WINDOW_LEN_MIN;
    peers->deadline_ns = UINT64_MAX;
}

/* The time, the node's id and its connection to the coordinator all change between calls. */
static struct peers *current(struct peering *peering)
{
    const struct uplink *uplink = peering->uplink;
    struct peers *peers = &peering->peers;

    peers->self =
        (struct identity){.version = MESSAGE_PROTOCOL, .id = uplink->id, .run_id = uplink->run_id};
    peers->hub = uplink->conn;
    peers->hub_addr = uplink->addr;
    peers->now_ns = uplink->now;
    return peers;
}

void peering_set_view(struct peering *peering, const struct view_peer *list, uint32_t count)
{
    struct peers *peers = current(peering);
    struct peers_member members[ROUTE_FULL_MAX] = {{0}};

    for (uint32_t i = 0; i < count; i++)
        members[i] = (struct peers_member){list[i].rank, list[i].id};
    peers_set_view(peers, members, count);
    for (uint32_t i = 0; i < count; i++)
        peers_set_address(peers, &peers->list[i], PEER_OBSERVED, list[i].addr);
}

void peering_close_all(struct peering *peering)
{
    peers_close_all(current(peering), false);
    peers_set_view(&peering->peers, NULL, 0);
}

bool peering_is_settled(struct peering *peering)
{
    return peers_are_settled(current(peering));
}

void peering_on_time(struct peering *peering)
{
    for (struct rdt_addr addr; peers_next_dial(current(peering), &addr);)
        actions_add(peering->uplink->out, ACT_CONNECT)->peer = addr;
}

static void on_connected(struct peering *peering, const struct input *input)
{
    struct peers *peers = &peering->peers;
    struct peer *dialled = input->incoming ? NULL : peers_by_address(peers, &input->peer);

    if (input->incoming || dialled)
        peers_on_connected(peers, input->conn, &input->peer, dialled);
    else /* the peer is no longer in the view */
        abort_connection(peering->uplink, input->conn, false);
}

static bool on_message(struct peers *peers, struct peer_link *link, const struct input *input)
{
    const enum message_kind kind = input->head.kind;
    const bool has_joined = peers->self.id != 0;
    struct hello hello;

    if (kind == MSG_CHUNK || kind == MSG_PEER_READY)
        return peers_on_message(peers, link, kind == MSG_CHUNK ? PEERS_TAG_USER : PEERS_TAG_READY);
    if (kind != MSG_PEER_HELLO || !has_joined ||
        peers_on_hello(peers, link, &hello, input->body, input->body_len) != HELLO_OK)
        peers_close_link(peers, link, false);
    return false;
}

bool peering_on_input(struct peering *peering, const struct input *input)
{
    struct peers *peers = current(peering);
    struct peer_link *link = peers_link(peers, input->conn);

    if (input->kind == IN_CONNECTED) {
        on_connected(peering, input);
    } else if (link && input->kind == IN_CLOSED) {
        const struct peer_link closed = peers_on_closed(peers, link);

        if (closed.is_verified && closed.peer)
            uplink_send(peering->uplink,
                        (struct message){.kind = MSG_FAULT, .first = FAULT_LINK, .aux = closed.id});
    } else if (link) {
        return on_message(peers, link, input);
    }
    return false;
}

uint8_t *peering_message(void *context, uint32_t rank, size_t len)
{
    struct peers *peers = current(context);
    struct peer *peer = peers_by_rank(peers, rank);

    return peer ? peers_send(peers, peer, PEERS_TAG_USER, len) : NULL;
}

bool peering_has_capacity(void *context)
{
    return peers_has_capacity(current(context));
}

void peering_on_released(struct peering *peering, const struct input *input)
{
    const bool is_of_view = input->head.view == peering->uplink->view;

    peers_on_released(current(peering), is_of_view ? input->user : NULL, input->head.body_len);
}

void peering_report(struct peering *peering, struct status *status)
{
    struct peers *peers = current(peering);

    status->rate_bps = peers_take_rate(peers, &status->exchange_bytes);
    status->links_count = peers->count;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer_link *link = peers->list[i].link;

        status->links[i].id = peers->list[i].id;
        if (link)
            status->links[i].rtt_us = (uint32_t)(rtt_of(peering->uplink, link->conn) / 1000 + 1);
    }
}
