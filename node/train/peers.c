/* SPDX-License-Identifier: MIT */
#include <node/train/peers.h>

static const uint64_t second_dial_ns = 200000000; /* plus two round trips */
static const uint64_t settle_ns = 1000000000;     /* plus eight */
static const uint64_t hello_ns = 10000000000;
static const uint64_t redial_ns = 15000000000; /* longer than rdt's handshake; doubles */

enum { BACKOFF_MAX = 5 };

static struct peer *peer_by_id(struct peers *peers, uint32_t id)
{
    for (uint32_t i = 0; i < peers->count; i++)
        if (peers->list[i].of.id == id)
            return &peers->list[i];
    return NULL;
}

static struct peer_link *open_link_to(struct peers *peers, uint32_t id)
{
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
        if (peers->links[i].state == LINK_OPEN && peers->links[i].id == id)
            return &peers->links[i];
    return NULL;
}

static void close_link(struct peers *peers, struct peer_link *link)
{
    if (link->state == LINK_FREE || link->state == LINK_CLOSING)
        return;
    link->state = LINK_CLOSING;
    actions_add(peers->uplink->out, ACT_ABORT)->conn = link->conn;
}

/* A peer that the coordinator sees on loopback runs on the coordinator's machine. */
static struct rdt_addr address_from_here(struct rdt_addr addr, const struct rdt_addr *coordinator)
{
    if (rdt_addr_is_loopback(&addr) && !rdt_addr_is_loopback(coordinator))
        memcpy(addr.ip, coordinator->ip, sizeof addr.ip);
    if (addr.ip[0] == 0xfe && (addr.ip[1] & 0xc0) == 0x80)
        addr.scope_id = coordinator->scope_id;
    return addr;
}

/* Unused connections stay open for later views while there is space, since they know their path. */
static void close_unused(struct peers *peers)
{
    uint32_t kept = peers->count;

    for (size_t i = 0; i < PEERS_LINKS_MAX; i++) {
        struct peer_link *link = &peers->links[i];

        if (link->state == LINK_OPEN && !peer_by_id(peers, link->id) && ++kept > ROUTE_FULL_MAX)
            close_link(peers, link);
    }
}

void peers_set_view(struct peers *peers, const struct view *view)
{
    const struct uplink *uplink = peers->uplink;
    const uint64_t rtt_ns = step_conn_stats(uplink->ep, uplink->conn).rtt_min_ns;
    struct peer list[ROUTE_FULL_MAX];

    for (uint32_t i = 0; i < view->peers_count; i++) {
        const struct view_peer *of = &view->peers[i];
        const struct peer *known = peer_by_id(peers, of->id);

        list[i] = (struct peer){.of = *of,
                                .link = open_link_to(peers, of->id),
                                .dial_ns = uplink->now +
                                           (uplink->id < of->id ? 0 : second_dial_ns + 2 * rtt_ns),
                                .settled_ns = uplink->now + settle_ns + 8 * rtt_ns};
        list[i].of.addr = address_from_here(of->addr, &uplink->addr);
        if (known) {
            list[i].dial_ns = known->dial_ns;
            list[i].settled_ns = known->settled_ns;
            list[i].attempts = known->attempts;
        }
    }
    peers->count = view->peers_count;
    memcpy(peers->list, list, peers->count * sizeof *list);
    close_unused(peers);
    peers->deadline_ns = 0;
}

bool peers_are_settled(const struct peers *peers)
{
    for (uint32_t i = 0; i < peers->count; i++)
        if (!peers->list[i].link && peers->uplink->now < peers->list[i].settled_ns)
            return false;
    return true;
}

void peers_close_all(struct peers *peers)
{
    peers->count = 0;
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
        close_link(peers, &peers->links[i]);
}

static void wake_at(struct peers *peers, uint64_t at_ns)
{
    if (at_ns > peers->uplink->now && at_ns < peers->deadline_ns)
        peers->deadline_ns = at_ns;
}

void peers_on_time(struct peers *peers)
{
    const uint64_t now = peers->uplink->now;

    if (now < peers->deadline_ns)
        return;
    peers->deadline_ns = UINT64_MAX;
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = &peers->list[i];

        if (peer->link)
            continue;
        if (now >= peer->dial_ns) {
            actions_add(peers->uplink->out, ACT_CONNECT)->peer = peer->of.addr;
            peer->dial_ns = now + (redial_ns << peer->attempts);
            peer->attempts += peer->attempts < BACKOFF_MAX;
        }
        wake_at(peers, peer->dial_ns);
        wake_at(peers, peer->settled_ns);
    }
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++) {
        struct peer_link *link = &peers->links[i];

        if (link->state == LINK_FREE || link->state >= LINK_OPEN)
            continue;
        if (now >= link->expires_ns)
            close_link(peers, link);
        wake_at(peers, link->expires_ns);
    }
}

/* ---------- introductions ---------- */

static void send_on(struct peers *peers, const struct peer_link *link, enum message_kind kind)
{
    uplink_send(peers->uplink, (struct message){.kind = kind, .first = peers->uplink->id})->conn =
        link->conn;
}

/* false: the message is out of place. */
static bool on_handshake(struct peers *peers, struct peer_link *link, const struct input *input)
{
    const struct message *head = &input->head;

    if (peers->uplink->id == 0 || head->run_id != peers->uplink->run_id ||
        head->first == peers->uplink->id)
        return false;
    if (link->state == LINK_NEW && head->kind == MSG_PEER_HELLO) {
        link->id = head->first; /* not the dialled id: a different node may have answered */
        link->state = LINK_VERIFIED;
        if (link->incoming)
            send_on(peers, link, MSG_PEER_HELLO);
        send_on(peers, link, MSG_PEER_READY);
    } else if (link->state == LINK_VERIFIED && head->kind == MSG_PEER_READY) {
        struct peer *peer = peer_by_id(peers, link->id);

        link->state = LINK_OPEN;
        if (peer && !peer->link)
            peer->link = link;
    } else {
        return false;
    }
    return true;
}

static void on_closed(struct peers *peers, struct peer_link *link)
{
    struct peer *peer = link->state >= LINK_VERIFIED ? peer_by_id(peers, link->id) : NULL;

    link->state = LINK_FREE;
    if (!peer)
        return;
    peer->link = open_link_to(peers, link->id);
    peers->deadline_ns = 0;
    uplink_send(peers->uplink,
                (struct message){.kind = MSG_FAULT, .first = FAULT_LINK, .aux = link->id});
}

bool peers_on_input(struct peers *peers, const struct input *input)
{
    struct peer_link *link = &peers->links[input->conn.slot % PEERS_LINKS_MAX];

    if (input->kind == IN_CONNECTED) {
        *link = (struct peer_link){.state = LINK_NEW,
                                   .conn = input->conn,
                                   .incoming = input->incoming,
                                   .expires_ns = peers->uplink->now + hello_ns};
        wake_at(peers, link->expires_ns);
        if (!link->incoming)
            send_on(peers, link, MSG_PEER_HELLO);
        return false;
    }
    if (link->state == LINK_FREE || !step_same_conn(link->conn, input->conn))
        return false;
    if (input->kind == IN_CLOSED)
        on_closed(peers, link);
    else if (input->head.kind == MSG_CHUNK &&
             (link->state == LINK_VERIFIED || link->state == LINK_OPEN))
        return true;
    else if (!on_handshake(peers, link, input))
        close_link(peers, link);
    return false;
}

/* ---------- chunks ---------- */

uint8_t *peers_send(struct peers *peers, uint32_t rank, enum chunk_format format, size_t len)
{
    struct peer *peer = peers->list;
    struct action *action;

    while (peer < peers->list + peers->count && peer->of.rank != rank)
        peer++;
    if (peer == peers->list + peers->count)
        return NULL;
    action = uplink_send(peers->uplink,
                         (struct message){.kind = MSG_CHUNK, .first = peer->of.id, .aux = format});
    if (peer->link)
        action->conn = peer->link->conn;
    action->user = peer;
    if (peer->unacknowledged++ == 0)
        peer->busy_since_ns = peers->uplink->now;
    peers->unacknowledged++;
    peer->bytes += len;
    return actions_new_body(peers->uplink->out, action, len);
}

uint8_t *peers_message(void *context, uint32_t rank, size_t len)
{
    return peers_send(context, rank, CHUNK_OF_COLLECTIVE, len);
}

void peers_on_released(struct peers *peers, const struct input *input)
{
    struct peer *peer = input->user;

    peers->unacknowledged--;
    if (input->head.view == peers->uplink->view && peer->unacknowledged > 0 &&
        --peer->unacknowledged == 0)
        peer->busy_ns += peers->uplink->now - peer->busy_since_ns;
}

/* The links share this node's uplink, and a slow peer slows only its own link.  The fastest link,
 * times the number in use, therefore estimates this node's rate and not that of its peers. */
void peers_report(struct peers *peers, struct status *status)
{
    const struct uplink *uplink = peers->uplink;
    double fastest = 0;
    uint32_t used = 0;

    status->links_count = peers->count;
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = &peers->list[i];
        const uint64_t busy_ns =
            peer->busy_ns + (peer->unacknowledged ? uplink->now - peer->busy_since_ns : 0);
        const double rate = busy_ns > 0 ? 1e9 * (double)peer->bytes / (double)busy_ns : 0;

        status->links[i].id = peer->of.id;
        if (peer->link)
            status->links[i].rtt_us =
                (uint32_t)(step_conn_stats(uplink->ep, peer->link->conn).rtt_min_ns / 1000 + 1);
        used += peer->bytes > 0;
        status->exchange_bytes += peer->bytes;
        fastest = rate > fastest ? rate : fastest;
        peer->bytes = peer->busy_ns = 0;
        peer->busy_since_ns = uplink->now;
    }
    status->rate_bps = (uint64_t)(fastest * used);
}
