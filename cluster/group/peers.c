/* SPDX-License-Identifier: MIT */
#include <cluster/group/peers.h>

#include <assert.h>
#include <string.h>

static const uint64_t second_dial_ns = 200000000; /* plus two round trips to the hub */
static const uint64_t settle_ns = 1000000000;     /* plus eight */
static const uint64_t redial_ns = 15000000000;    /* longer than rdt's handshake; doubles */
static const uint64_t window_review_ns = 100000000;

enum { BACKOFF_MAX = 5, KEPT_LINKS_MAX = ROUTE_FULL_MAX };

static void set_state(struct peer_link *link, enum link_state next)
{
    static const unsigned may_move[] = {
        [LINK_FREE] = 1u << LINK_NEW,
        [LINK_NEW] = 1u << LINK_VERIFIED | 1u << LINK_CLOSING | 1u << LINK_FREE,
        [LINK_VERIFIED] = 1u << LINK_OPEN | 1u << LINK_CLOSING | 1u << LINK_FREE,
        [LINK_OPEN] = 1u << LINK_CLOSING | 1u << LINK_FREE,
        [LINK_CLOSING] = 1u << LINK_FREE};

    assert(may_move[link->state] & (1u << next));
    link->state = next;
}

static uint64_t rtt_of(const struct peers *peers, struct rdt_conn conn)
{
    return peers->transport.rtt_ns(peers->transport.context, conn);
}

/* ---------- the view ---------- */

static struct peer *peer_by_id(struct peers *peers, uint32_t id)
{
    for (uint32_t i = 0; i < peers->count; i++)
        if (peers->list[i].id == id)
            return &peers->list[i];
    return NULL;
}

/* A peer may have several open links.  All messages use the first, which keeps them in order. */
static void use_link(struct peer_link *link)
{
    struct peer *peer = link->peer;

    if (link->state == LINK_OPEN && peer && !peer->link) {
        peer->link = link;
        peer->has_connected = true;
    }
}

/* Unused connections stay open for later views while there is space, since they know their path. */
static void assign_links(struct peers *peers)
{
    uint32_t kept = peers->count;

    for (struct peer_link *link = peers->links; link < peers->links + PEERS_LINKS_MAX; link++) {
        link->peer = link->is_dialled || link->is_verified ? peer_by_id(peers, link->id) : NULL;
        use_link(link);
        if (link->state == LINK_OPEN && !link->peer && ++kept > KEPT_LINKS_MAX)
            peers_close_link(peers, link, false);
    }
}

static bool is_listed(const struct peer *list, uint32_t count, uint32_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].id == id)
            return true;
    return false;
}

void peers_set_view(struct peers *peers, const struct peers_member *members, uint32_t count)
{
    struct peer list[PEERS_MAX];

    assert(count <= PEERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct peer *known = peer_by_id(peers, members[i].id);

        assert(members[i].rank < ROUTE_RANKS_MAX);
        list[i] = known ? *known : (struct peer){.id = members[i].id, .settled_ns = UINT64_MAX};
        list[i].rank = members[i].rank;
        if (is_listed(list, i, members[i].id)) /* the first entry gets the connection */
            list[i].link = NULL;
        list[i].traffic = (struct peer_traffic){0};
        peers->index_of[members[i].rank] = (uint16_t)i;
    }
    peers->count = count;
    memcpy(peers->list, list, count * sizeof *list);
    assign_links(peers);
    peers->deadline_ns = peers->window_review_ns = 0;
}

/* A peer that the hub sees on loopback runs on the hub's machine. */
static struct rdt_addr address_from_here(struct rdt_addr addr, const struct rdt_addr *hub)
{
    if (rdt_addr_is_loopback(&addr) && !rdt_addr_is_loopback(hub))
        memcpy(addr.ip, hub->ip, sizeof addr.ip);
    if (addr.ip[0] == 0xfe && (addr.ip[1] & 0xc0) == 0x80)
        addr.scope_id = hub->scope_id;
    return addr;
}

void peers_set_address(struct peers *peers, struct peer *peer, enum peer_address kind,
                       struct rdt_addr addr)
{
    struct peer_candidate *candidate = &peer->candidates[kind];
    const struct peer_candidate *other = &peer->candidates[PEER_ADDRESSES - 1 - kind];
    const uint64_t rtt_ns = rtt_of(peers, peers->hub);
    const bool dials_first = peers->self.id < peer->id && other->addr.port == 0;

    peers->deadline_ns = 0;
    if (kind == PEER_OBSERVED) {
        addr = address_from_here(addr, &peers->hub_addr);
        if (peer->settled_ns == UINT64_MAX)
            peer->settled_ns = peers->now_ns + settle_ns + 8 * rtt_ns;
    }
    if (rdt_addr_equal(&addr, &other->addr))
        return;
    if (candidate->addr.port == 0)
        candidate->dial_ns = peers->now_ns + (dials_first ? 0 : second_dial_ns + 2 * rtt_ns);
    candidate->addr = addr;
    if (peer->instance == 0 && !peer->link)
        peer->addr = addr;
}

bool peers_are_settled(const struct peers *peers)
{
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (!peer->link && !peer->has_left && peers->now_ns < peer->settled_ns)
            return false;
    return true;
}

struct peer *peers_by_rank(struct peers *peers, uint32_t rank)
{
    const uint32_t i = rank < ROUTE_RANKS_MAX ? peers->index_of[rank] : PEERS_MAX;

    return i < peers->count && peers->list[i].rank == rank ? &peers->list[i] : NULL;
}

struct peer *peers_by_address(struct peers *peers, const struct rdt_addr *addr)
{
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        for (size_t i = 0; i < PEER_ADDRESSES; i++)
            if (addr->port != 0 && rdt_addr_equal(&peer->candidates[i].addr, addr))
                return peer;
    return NULL;
}

struct peer_link *peers_link(struct peers *peers, struct rdt_conn conn)
{
    struct peer_link *link = &peers->links[conn.slot % PEERS_LINKS_MAX];
    const bool is_same = link->conn.slot == conn.slot && link->conn.generation == conn.generation;

    return link->state != LINK_FREE && is_same ? link : NULL;
}

struct peer_link *peers_verified_link(struct peers *peers, const struct peer *peer)
{
    for (struct peer_link *link = peers->links; link < peers->links + PEERS_LINKS_MAX; link++)
        if (link->peer == peer && link->is_verified)
            return link;
    return NULL;
}

/* ---------- dialling ---------- */

static void wake_at(struct peers *peers, uint64_t at_ns)
{
    if (at_ns > peers->now_ns && at_ns < peers->deadline_ns)
        peers->deadline_ns = at_ns;
}

static bool is_connecting(const struct peers *peers, const struct peer *peer,
                          const struct rdt_addr *addr)
{
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++) {
        const struct peer_link *link = &peers->links[i];

        if (link->peer == peer && (link->state == LINK_VERIFIED ||
                                   (link->state == LINK_NEW && rdt_addr_equal(&link->addr, addr))))
            return true;
    }
    return false;
}

/* Schedules the next attempt.  true: one is due now. */
static bool take_attempt(struct peers *peers, const struct peer *peer,
                         struct peer_candidate *candidate)
{
    const bool is_due = peers->now_ns >= candidate->dial_ns;

    if (candidate->addr.port == 0)
        return false;
    if (is_due) {
        candidate->dial_ns = peers->now_ns + (redial_ns << candidate->attempts);
        candidate->attempts += candidate->attempts < BACKOFF_MAX;
    }
    wake_at(peers, candidate->dial_ns);
    return is_due && !is_connecting(peers, peer, &candidate->addr);
}

static void expire_handshakes(struct peers *peers)
{
    for (struct peer_link *link = peers->links; link < peers->links + PEERS_LINKS_MAX; link++) {
        if (link->state != LINK_NEW && link->state != LINK_VERIFIED)
            continue;
        if (peers->now_ns >= link->expires_ns)
            peers_close_link(peers, link, false);
        wake_at(peers, link->expires_ns);
    }
}

struct peer *peers_next_dial(struct peers *peers, struct rdt_addr *addr)
{
    if (peers->now_ns < peers->deadline_ns)
        return NULL;
    peers->deadline_ns = UINT64_MAX;
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (peer->link || peer->has_left || peers->is_stopped)
            continue;
        for (size_t i = 0; i < PEER_ADDRESSES; i++) {
            if (take_attempt(peers, peer, &peer->candidates[i])) {
                *addr = peer->candidates[i].addr;
                peers->deadline_ns = 0;
                return peer;
            }
        }
        wake_at(peers, peer->settled_ns);
    }
    expire_handshakes(peers);
    return NULL;
}

void peers_dial_now(struct peers *peers, struct peer *peer)
{
    for (size_t i = 0; i < PEER_ADDRESSES; i++)
        peer->candidates[i].dial_ns = 0;
    peers->deadline_ns = 0;
}

/* ---------- introductions ---------- */

static void send_hello(struct peers *peers, const struct peer_link *link)
{
    uint8_t *body = peers_send_on(peers, link, PEERS_TAG_HELLO, HELLO_LEN);

    if (body)
        hello_write(&(struct hello){peers->self, link->id}, body);
}

void peers_on_connected(struct peers *peers, struct rdt_conn conn, const struct rdt_addr *addr,
                        struct peer *dialled)
{
    struct peer_link *link = &peers->links[conn.slot];

    assert(conn.slot < PEERS_LINKS_MAX);
    assert(peers->handshake_ns > 0);
    set_state(link, LINK_NEW);
    link->conn = conn;
    link->addr = *addr;
    link->expires_ns = peers->now_ns + peers->handshake_ns;
    wake_at(peers, link->expires_ns);
    if (peers->is_stopped) {
        peers_close_link(peers, link, false);
    } else if (dialled) {
        link->is_dialled = true;
        link->id = dialled->id;
        link->peer = dialled;
        send_hello(peers, link);
    }
}

enum hello_result peers_on_hello(struct peers *peers, struct peer_link *link, struct hello *hello,
                                 const uint8_t *bytes, size_t len)
{
    const enum hello_result result = hello_read(hello, &peers->self, bytes, len);
    struct peer *peer = peer_by_id(peers, hello->from.id);

    if (link->state != LINK_NEW)
        return HELLO_MALFORMED;
    if (result != HELLO_OK)
        return result;
    if (link->is_dialled && link->id != hello->from.id)
        return HELLO_WRONG_ID;
    if (peer && peer->instance != 0 && peer->instance != hello->from.instance)
        return HELLO_DUPLICATE;
    if (peer && !peer->link) {
        peer->instance = hello->from.instance;
        peer->addr = link->addr;
    }
    set_state(link, LINK_VERIFIED);
    link->is_verified = true;
    link->id = hello->from.id;
    link->peer = peer;
    if (!link->is_dialled)
        send_hello(peers, link);
    /* Without READY, a message on a different channel could overtake the HELLO. */
    peers_send_on(peers, link, PEERS_TAG_READY, 0);
    return HELLO_OK;
}

bool peers_on_message(struct peers *peers, struct peer_link *link, uint32_t tag)
{
    assert(link->state != LINK_FREE);
    assert(tag != PEERS_TAG_HELLO);
    if (tag == PEERS_TAG_READY && link->state == LINK_VERIFIED) {
        set_state(link, LINK_OPEN);
        use_link(link);
        return false;
    }
    if (link->state == LINK_CLOSING)
        return false;
    if (link->is_verified ? tag != PEERS_TAG_READY : link->is_dialled && tag == PEERS_TAG_FAILURE)
        return true;
    peers_close_link(peers, link, false);
    return false;
}

/* ---------- closing ---------- */

struct peer_link peers_on_closed(struct peers *peers, struct peer_link *link)
{
    const struct peer_link closed = *link;

    set_state(link, LINK_FREE);
    *link = (struct peer_link){0};
    if (closed.peer && closed.peer->link == link) {
        closed.peer->link = NULL;
        for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
            use_link(&peers->links[i]);
        peers->deadline_ns = 0;
    }
    return closed;
}

void peers_close_link(struct peers *peers, struct peer_link *link, bool flush)
{
    if (link->state == LINK_FREE || link->state == LINK_CLOSING)
        return;
    set_state(link, LINK_CLOSING);
    peers->transport.close(peers->transport.context, link->conn, flush);
}

void peers_close_all(struct peers *peers, bool flush)
{
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
        peers_close_link(peers, &peers->links[i], flush);
}

void peers_stop(struct peers *peers)
{
    peers->is_stopped = true;
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
        if (peers->links[i].state == LINK_NEW)
            peers_close_link(peers, &peers->links[i], false);
}

/* ---------- messages ---------- */

static uint8_t *send_counted(struct peers *peers, const struct peers_message *message)
{
    struct peer_traffic *traffic = &message->to->traffic;
    uint8_t *body = peers->transport.message(peers->transport.context, message);

    if (!body)
        return NULL;
    if (traffic->unacknowledged++ == 0)
        traffic->busy_since_ns = peers->now_ns;
    traffic->bytes += message->len;
    window_on_sent(&peers->window, message->len);
    return body;
}

uint8_t *peers_send(struct peers *peers, struct peer *peer, uint32_t tag, size_t len)
{
    assert(tag > PEERS_TAG_READY);
    if (!peer->link)
        return peers_send_relayed(peers, peer, tag, len);
    assert(peer->link->peer == peer);
    assert(peer->link->is_verified);
    return send_counted(peers, &(struct peers_message){peer->link->conn, tag, len, peer, false});
}

uint8_t *peers_send_relayed(struct peers *peers, struct peer *peer, uint32_t tag, size_t len)
{
    peer->has_relayed = true;
    return send_counted(peers, &(struct peers_message){peers->hub, tag, len, peer, true});
}

uint8_t *peers_send_on(struct peers *peers, const struct peer_link *link, uint32_t tag, size_t len)
{
    assert(link->state != LINK_FREE);
    return peers->transport.message(peers->transport.context,
                                    &(struct peers_message){link->conn, tag, len, NULL, false});
}

void peers_on_released(struct peers *peers, struct peer *to, size_t len)
{
    window_on_released(&peers->window, len);
    if (to && to->traffic.unacknowledged > 0 && --to->traffic.unacknowledged == 0)
        to->traffic.busy_ns += peers->now_ns - to->traffic.busy_since_ns;
}

bool peers_has_capacity(struct peers *peers)
{
    if (peers->now_ns >= peers->window_review_ns) {
        uint64_t longest_ns = 0;

        for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
            const uint64_t rtt_ns = rtt_of(peers, peer->link ? peer->link->conn : peers->hub);

            longest_ns = rtt_ns > longest_ns ? rtt_ns : longest_ns;
        }
        window_resize(&peers->window, peers->count + 1, longest_ns);
        peers->window_review_ns = peers->now_ns + window_review_ns;
    }
    return window_has_capacity(&peers->window);
}

/* The links share this member's uplink, and a slow peer slows only its own link.  The fastest link,
 * times the number in use, therefore estimates this member's rate and not that of its peers. */
uint64_t peers_take_rate(struct peers *peers, uint64_t *bytes)
{
    double fastest = 0;
    uint32_t used = 0;

    *bytes = 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer_traffic *traffic = &peers->list[i].traffic;
        const uint64_t busy_ns =
            traffic->busy_ns +
            (traffic->unacknowledged ? peers->now_ns - traffic->busy_since_ns : 0);
        const double rate = busy_ns > 0 ? 1e9 * (double)traffic->bytes / (double)busy_ns : 0;

        used += traffic->bytes > 0;
        *bytes += traffic->bytes;
        fastest = rate > fastest ? rate : fastest;
        traffic->bytes = traffic->busy_ns = 0;
        traffic->busy_since_ns = peers->now_ns;
    }
    return (uint64_t)(fastest * used);
}
