/* SPDX-License-Identifier: MIT */
#include <cluster/member/peering.h>

static const uint64_t handshake_ns = 10000000000;
static const uint64_t absence_ns = MESSAGE_ABSENCE_MS * UINT64_C(1000000);
static const uint64_t quiet_ns = 1000000000; /* several keep-alives */
static const uint64_t watch_period_ns = 250000000;
static const uint64_t path_choice_ns = 3000000000; /* longer than a comparison of paths takes */

enum { WINDOW_LEN_MIN = 16 << 20 }; /* whole buckets are sent while the backward pass continues */

static_assert((int)PEERING_CONNECTIONS_MAX <= PEERS_LINKS_MAX, "every connection has a link");

enum { TAG_MEMORY = PEERS_TAG_USER + 1 };

static const enum message_kind kinds[] = {
    [PEERS_TAG_HELLO] = MSG_PEER_HELLO,   [PEERS_TAG_READY] = MSG_PEER_READY,
    [PEERS_TAG_PROBE] = MSG_PEER_PROBE,   [PEERS_TAG_PROBED] = MSG_PEER_PROBED,
    [PEERS_TAG_RETIRE] = MSG_PEER_RETIRE, [PEERS_TAG_USER] = MSG_CHUNK,
    [TAG_MEMORY] = MSG_PEER_MEMORY};

/* 0: peers do not send it. */
static uint32_t tag_of(enum message_kind kind)
{
    uint32_t tag = TAG_MEMORY;

    if (message_is_transfer(kind))
        return PEERS_TAG_USER;
    while (tag > 0 && kinds[tag] != kind)
        tag--;
    return tag;
}

static uint8_t *new_message(void *context, const struct peers_message *message)
{
    struct uplink *uplink = context;
    struct action *action = uplink_send(
        uplink, (struct message){.kind = kinds[message->tag],
                                 .chunk = {.receiver_id = message->to ? message->to->id : 0,
                                           .sender_id = message->is_relayed ? uplink->id : 0}});

    action->conn = message->conn;
    action->user = message->to;
    return actions_new_body(uplink->out, action, message->len);
}

static void close_connection(void *context, struct rdt_conn conn, bool flush)
{
    const struct uplink *uplink = context;
    struct action *action = actions_add(uplink->out, flush ? ACT_CLOSE : ACT_ABORT);

    action->conn = conn;
    action->flush_ns = handshake_ns;
}

static struct rdt_stats stats_of(void *context, struct rdt_conn conn)
{
    const struct uplink *uplink = context;

    return step_conn_stats(uplink->ep, conn);
}

void peering_init(struct peering *peering, struct uplink *uplink)
{
    struct peers *peers = &peering->peers;

    peering->uplink = uplink;
    peers->transport = (struct peers_transport){new_message, close_connection, stats_of, uplink};
    peers->handshake_ns = handshake_ns;
    peers->dials_max = (PEERING_CONNECTIONS_MAX - ROUTE_FULL_MAX) / 2;
    peers->window.min_len = WINDOW_LEN_MIN;
    peers->deadline_ns = UINT64_MAX;
    peering->neighbours.peers = peers;
    peering->neighbours.tag = TAG_MEMORY;
}

void peering_close(struct peering *peering)
{
    neighbours_close(&peering->neighbours);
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

void peering_set_addresses(struct peering *peering, const struct addresses *own)
{
    peering->must_report = peering->must_report || !addresses_equal(own, &peering->peers.own);
    peering->peers.own = *own;
}

void peering_report_addresses(struct peering *peering, bool is_welcomed)
{
    if (!peering->must_report && !is_welcomed)
        return;
    uint8_t body[CONTACT_LEN_MAX + ZONE_NAME_LEN];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_addresses(&w, &peering->peers.own);
    if (peering->zone.text[0])
        wire_zone_name(&w, &peering->zone);
    uplink_send_copy(peering->uplink, (struct message){.kind = MSG_ADDRESSES}, body, w.len);
    peering->must_report = false;
}

void peering_on_moved(struct peering *peering, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct peers *peers = current(peering);
    struct view_peer moved = {.id = 0};

    wire_view_peer(&r, &moved);
    if (!read_done(&r))
        return;
    struct peer *peer = peers_by_id(peers, moved.id);

    if (moved.id == peers->self.id)
        peers_redial(peers);
    else if (peer)
        peers_set_contact(peers, peer, moved.contact);
}

void peering_set_view(struct peering *peering, const struct view_peer *list, uint32_t count)
{
    struct peers *peers = current(peering);
    struct peers_member members[PEERS_MAX] = {{0}};

    assert(count <= PEERS_MAX);
    for (uint32_t i = 0; i < count; i++)
        members[i] = (struct peers_member){list[i].rank, list[i].id};
    peers_set_view(peers, members, count);
    peering->grace_ns = peers->now_ns + quiet_ns;
    for (uint32_t i = 0; i < count; i++)
        peers_set_contact(peers, &peers->list[i], list[i].contact);
}

void peering_close_unlisted(struct peering *peering, const struct view_peer *list, uint32_t count)
{
    struct peers *peers = current(peering);

    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++) {
        bool stays = !link->peer; /* the view that lists it may be on its way */

        for (uint32_t i = 0; i < count && !stays; i++)
            stays = list[i].id == link->id;
        if (!stays)
            peers_close_link(peers, link, false);
    }
}

void peering_close_all(struct peering *peering)
{
    peers_close_all(current(peering), false);
    peering->peers.count = 0; /* so that no partner outlasts the view */
    peers_set_view(&peering->peers, NULL, 0);
}

bool peering_is_settled(struct peering *peering)
{
    return peers_are_settled(current(peering));
}

bool peering_on_introduce(struct peering *peering, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct peers *peers = current(peering);
    struct view_peer partner = {.id = 0};

    wire_view_peer(&r, &partner);
    if (!read_done(&r) || partner.id == peers->self.id)
        return false;
    peers_set_contact(peers, peers_add_partner(peers, partner.id), partner.contact);
    peering->grace_ns = peers->now_ns + quiet_ns;
    return true;
}

/* Only the lower id compares paths.  The other side sees that as a second connection. */
static bool may_change_path(const struct peers *peers, const struct peer *peer)
{
    if (peers->now_ns - peer->changed_ns >= path_choice_ns)
        return false;
    for (const struct peer_link *link = peers->links; link < peers->links + peers->links_end;
         link++)
        if (link->peer == peer && link != peer->link && link->is_verified && !link->is_retiring)
            return true;
    return false;
}

enum peering_path peering_path_to(struct peering *peering, uint32_t id, struct rdt_conn *conn)
{
    struct peers *peers = current(peering);
    const struct peer *peer = peers_by_id(peers, id);

    if (peer && (!peer->has_settled || peer->is_comparing || may_change_path(peers, peer)))
        return PATH_PENDING;
    if (!peer || !peer->link || peer->link->state != LINK_OPEN)
        return PATH_NONE;
    *conn = peer->link->conn;
    return PATH_DIRECT;
}

bool peering_uses(struct peering *peering, uint32_t id, struct rdt_conn conn)
{
    const struct peer *peer = peers_by_id(&peering->peers, id);

    return peer && peer->link && peer->link->state == LINK_OPEN &&
           step_same_conn(peer->link->conn, conn);
}

struct action *peering_send(struct peering *peering, struct rdt_conn conn, struct message head)
{
    assert(message_is_transfer(head.kind));
    head.run_id = peering->uplink->run_id;
    return actions_send(peering->uplink->out, conn, head);
}

/* Links live through an outage of either node: the coordinator takes that node out of the view, or
 * is silent too.  A link that stays silent otherwise has a broken path, and the relay takes over.
 */
static void abort_broken_links(struct peering *peering)
{
    const struct uplink *uplink = peering->uplink;
    struct peers *peers = current(peering);

    peering->watch_ns = uplink->now + watch_period_ns;
    if (step_silence_ns(uplink->ep, uplink->conn, uplink->now) >= quiet_ns)
        peering->grace_ns = uplink->now + quiet_ns + watch_period_ns;
    if (uplink->now < peering->grace_ns)
        return;
    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++)
        if (link->peer && link->state == LINK_OPEN &&
            step_silence_ns(uplink->ep, link->conn, uplink->now) >= uplink->silence_ns + quiet_ns)
            peers_close_link(peers, link, false);
}

void peering_on_time(struct peering *peering)
{
    if (peering->uplink->now >= peering->watch_ns)
        abort_broken_links(peering);
    for (struct rdt_addr addr; peers_next_dial(current(peering), &addr);)
        actions_add(peering->uplink->out, ACT_CONNECT)->peer = addr;
    neighbours_offer(&peering->neighbours);
}

uint64_t peering_deadline(const struct peering *peering)
{
    const bool watches = peering->uplink->ep && peering->peers.count > 0;

    if (neighbours_are_due(&peering->neighbours))
        return 0;
    return watches && peering->watch_ns < peering->peers.deadline_ns ? peering->watch_ns
                                                                     : peering->peers.deadline_ns;
}

static void on_connected(struct peering *peering, const struct input *input)
{
    struct peers *peers = &peering->peers;
    struct peer *dialled = input->incoming ? NULL : peers_by_address(peers, &input->peer);
    struct action *set_dead = actions_add(peering->uplink->out, ACT_SET_DEAD);

    set_dead->conn = input->conn;
    set_dead->dead_ns = peering->uplink->silence_ns + absence_ns;
    set_dead->keepalive_factor = peering->uplink->keepalive_factor;
    if (input->incoming || dialled)
        peers_on_connected(peers, input->conn, &input->peer, dialled);
    else /* the peer is no longer in the view */
        close_connection(peering->uplink, input->conn, false);
}

static bool on_message(struct peering *peering, struct peer_link *link, const struct input *input)
{
    struct peers *peers = &peering->peers;
    const uint32_t tag = tag_of(input->head.kind);
    const bool has_joined = peers->self.id != 0;
    struct hello hello;

    if (tag == TAG_MEMORY) {
        if (peers_on_message(peers, link, tag) &&
            !neighbours_on_message(&peering->neighbours, link, input->body, input->body_len))
            peers_close_link(peers, link, false);
        return false;
    }
    if (tag > PEERS_TAG_HELLO)
        return peers_on_message(peers, link, tag);
    if (tag != PEERS_TAG_HELLO || !has_joined ||
        peers_on_hello(peers, link, &hello, input->body, input->body_len) != HELLO_OK)
        peers_close_link(peers, link, false);
    return false;
}

/* The view that lists the peer may arrive after its HELLO. */
static void check_for_nat(struct peering *peering, struct peer_link *link)
{
    if (link->is_nat_checked || !link->peer)
        return;
    const struct candidate *candidate = candidates_find(&link->peer->candidates, &link->addr);

    link->is_nat_checked = true;
    if (candidate && candidate->has_no_nat)
        actions_no_nat(peering->uplink->out, link->conn, &link->addr);
}

bool peering_on_input(struct peering *peering, const struct input *input)
{
    struct peers *peers = current(peering);
    struct peer_link *link = peers_link(peers, input->conn);

    if (input->kind == IN_CONNECTED) {
        on_connected(peering, input);
    } else if (link && input->kind == IN_CLOSED) {
        neighbours_on_closed(&peering->neighbours, link);
        const struct peer_link closed = peers_on_closed(peers, link);

        if (closed.is_lost && closed.peer && !closed.peer->is_partner)
            uplink_send(peering->uplink,
                        (struct message){.kind = MSG_FAULT,
                                         .fault = {.cause = FAULT_LINK, .peer_id = closed.id}});
    } else if (input->kind == IN_CLOSED) {
        peers_on_dial_failed(peers, &input->peer);
    } else if (link && input->kind == IN_MOVED) {
        peers_on_moved(link, &input->peer);
    } else if (link) {
        check_for_nat(peering, link);
        return on_message(peering, link, input);
    }
    return false;
}

bool peering_next_shared(struct peering *peering, struct input *out)
{
    struct peers *peers = current(peering);

    for (struct neighbour_message message; neighbours_next(&peering->neighbours, &message);) {
        if (!message.bytes || message.header.tag != MSG_CHUNK) {
            peers_close_link(peers, message.link, false);
            continue;
        }
        *out = (struct input){.kind = IN_MESSAGE,
                              .conn = message.link->conn,
                              .head = {.kind = MSG_CHUNK,
                                       .run_id = message.header.run_id,
                                       .view = message.header.view,
                                       .body_len = message.header.len,
                                       .chunk.receiver_id = peers->self.id},
                              .body = message.bytes,
                              .body_len = message.header.len,
                              .ep = peering->uplink->ep};
        return true;
    }
    return false;
}

static bool is_relayed_chunk(const struct message *head)
{
    return head->kind == MSG_CHUNK && head->chunk.sender_id != 0;
}

bool peering_on_hub_message(struct peering *peering, const struct input *input)
{
    const struct message *head = &input->head;

    if (is_relayed_chunk(head)) {
        const struct message receipt = {
            .kind = MSG_RECEIPT,
            .run_id = head->run_id,
            .view = head->view,
            .receipt = {.sender_id = head->chunk.sender_id, .body_bytes = input->body_len}};

        actions_send(peering->uplink->out, input->conn, receipt);
    }
    if (head->kind != MSG_RECEIPT)
        return true;
    struct peers *peers = current(peering);
    struct peer *receiver = peers_by_id(peers, head->receipt.receiver_id);

    if (receiver && head->view == peering->uplink->view && head->receipt.body_bytes <= UINT32_MAX)
        peers_on_delivered(peers, receiver, head->receipt.body_bytes);
    return false;
}

uint8_t *peering_message(void *context, uint32_t rank, size_t len)
{
    struct peers *peers = current(context);
    struct peer *peer = peers_by_rank(peers, rank);

    return peer ? peers_send(peers, peer, PEERS_TAG_USER, len) : NULL;
}

uint8_t *peering_collective_message(void *context, uint32_t rank, size_t len)
{
    struct peering *peering = context;
    const struct uplink *uplink = peering->uplink;
    const struct shared_header header = {(uint32_t)len, MSG_CHUNK, uplink->run_id, uplink->view};
    struct peer *peer = peers_by_rank(current(peering), rank);
    uint8_t *bytes = peer ? neighbours_send(&peering->neighbours, peer, header) : NULL;

    return bytes ? bytes : peering_message(peering, rank, len);
}

bool peering_has_capacity(void *context)
{
    struct peering *peering = context;

    return peers_has_capacity(current(peering)) && neighbours_have_capacity(&peering->neighbours);
}

struct packer *peering_packer(struct peering *peering)
{
    return packing_review(&peering->packing, current(peering));
}

void peering_on_released(struct peering *peering, const struct input *input)
{
    const bool is_of_view = input->head.view == peering->uplink->view;
    const bool is_delivery = is_of_view && !is_relayed_chunk(&input->head);

    peers_on_released(current(peering), input->conn, is_delivery ? input->user : NULL,
                      input->head.body_len);
}

void peering_report(struct peering *peering, struct status *status)
{
    struct peers *peers = current(peering);
    uint64_t delivered_bytes;

    status->exchange_bytes = 0;
    for (uint32_t i = 0; i < peers->count; i++)
        status->exchange_bytes += peers->list[i].traffic.bytes;
    status->rate_bps = peers_take_rate(peers, &delivered_bytes);
    status->links_count = 0;
    for (uint32_t i = 0; i < peers->count && !peers->list[i].is_partner; i++) {
        const struct peer_link *link = peers->list[i].link;

        status->links_count++;
        status->links[i].id = peers->list[i].id;
        if (link)
            status->links[i].rtt_us =
                (uint32_t)(stats_of(peering->uplink, link->conn).rtt_min_ns / 1000 + 1);
    }
}
