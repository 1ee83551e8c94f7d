/* SPDX-License-Identifier: MIT */
#include <cluster/group/peers.h>

#include <cluster/util/numbers.h>

#include <assert.h>
#include <string.h>

static const uint64_t second_dial_ns = 200000000; /* plus two round trips */
static const uint64_t settle_ns = 1000000000;     /* plus eight */
static const uint64_t per_peer_ns = 4000000;      /* added to both */
static const uint64_t rtt_max_ns = 2000000000;
static const uint64_t other_paths_ns = 20000000; /* after the first link; plus two round trips */
static const uint64_t window_review_ns = 100000000;

enum { KEPT_LINKS_MAX = ROUTE_FULL_MAX };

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
    return peers->transport.stats(peers->transport.context, conn).rtt_min_ns;
}

/* Takes a reading of the peer's link.  Its growth `counts` only while messages of the view are in
 * flight on it, which leaves out handshakes and other traffic. */
static void read_link(const struct peers *peers, struct peer *peer, bool counts)
{
    struct peer_traffic *traffic = &peer->traffic;

    if (!peer->link)
        return;
    const struct deliveries reading =
        deliveries_of(peers->transport.stats(peers->transport.context, peer->link->conn));

    if (counts) {
        const struct deliveries fresh = deliveries_since(reading, traffic->link_reading);

        traffic->delivered = deliveries_plus(traffic->delivered, fresh);
        /* Relayed messages may still be in flight, and their receipts must not add this time too.
         */
        traffic->receipt_since_ns += fresh.taken_ns;
    }
    traffic->link_reading = reading;
}

/* ---------- the view ---------- */

static void use_link(struct peers *peers, struct peer_link *link)
{
    struct peer *peer = link->peer;
    struct peer_link *previous = peer->link;

    assert(link->state == LINK_OPEN);
    assert(!link->is_retiring);
    if (previous) {
        link->predecessor = previous->has_carried ? previous : previous->predecessor;
        if (peers_link(peers, peers->hub) == previous)
            peers->hub = link->conn;
    }
    peer->link = link;
    read_link(peers, peer, false);
    peer->addr = link->addr;
    peer->has_connected = peer->has_settled = true;
}

/* NULL: the peer has no other link that it could use. */
static struct peer_link *spare_link(struct peers *peers, const struct peer *peer)
{
    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++)
        if (link->peer == peer && link != peer->link && link->state == LINK_OPEN &&
            !link->is_retiring)
            return link;
    return NULL;
}

/* Unused connections stay open for later views while there is space, since they know their path. */
static void assign_links(struct peers *peers)
{
    uint32_t kept = peers->count;

    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++) {
        link->peer = link->is_dialled || link->is_verified ? peers_by_id(peers, link->id) : NULL;
        if (link->state == LINK_OPEN && link->peer && !link->peer->link && !link->is_retiring)
            use_link(peers, link);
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

static bool is_lost_partner(const struct peer *peer)
{
    return peer->is_partner && peer->has_settled && !peer->link;
}

void peers_set_view(struct peers *peers, const struct peers_member *members, uint32_t count)
{
    struct peer list[PEERS_MAX];

    assert(count <= PEERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct peer *known = peers_by_id(peers, members[i].id);

        assert(members[i].rank < ROUTE_RANKS_MAX);
        list[i] = known ? *known : (struct peer){.id = members[i].id};
        list[i].rank = members[i].rank;
        list[i].is_partner = false;
        if (is_listed(list, i, members[i].id)) /* the first entry gets the connection */
            list[i].link = NULL;
        list[i].traffic = (struct peer_traffic){0};
        peers->index_of[members[i].rank] = (uint16_t)i;
    }
    for (const struct peer *old = peers->list; old < peers->list + peers->count; old++) {
        if (old->is_partner && !is_lost_partner(old) && !is_listed(list, count, old->id)) {
            assert(count < PEERS_MAX);
            list[count++] = *old;
        }
    }
    peers->count = count;
    memcpy(peers->list, list, count * sizeof *list);
    assign_links(peers);
    peers->deadline_ns = peers->window_review_ns = peers->slowest_rtt_ns = 0;
}

static struct peer *slot_for_partner(struct peers *peers)
{
    uint32_t first = peers->count;

    for (; first > 0 && peers->list[first - 1].is_partner; first--)
        if (is_lost_partner(&peers->list[first - 1]))
            return &peers->list[first - 1];
    if (peers->count - first == PEERS_PARTNERS_MAX)
        return &peers->list[first + peers->partners_replaced++ % PEERS_PARTNERS_MAX];
    assert(peers->count < PEERS_MAX);
    return &peers->list[peers->count++];
}

struct peer *peers_add_partner(struct peers *peers, uint32_t id)
{
    struct peer *peer = peers_by_id(peers, id);

    if (!peer) {
        peer = slot_for_partner(peers);
        *peer = (struct peer){.rank = UINT32_MAX, .id = id, .is_partner = true};
        assign_links(peers);
    }
    if (!peer->link)
        peer->has_contact = peer->has_settled = false;
    return peer;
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

void peers_set_contact(struct peers *peers, struct peer *peer, struct contact contact)
{
    if (peers->hub_addr.port != 0)
        contact.observed = address_from_here(contact.observed, &peers->hub_addr);
    if (!peer->link)
        peer->addr = contact.observed;
    if (!candidates_update(&peer->candidates, &contact, &peers->own) && peer->has_contact)
        return;
    peer->has_contact = true;
    struct candidate *in_use = candidates_find(&peer->candidates, &peer->addr);

    if (!peer->link)
        candidates_restart(&peer->candidates);
    else if (in_use)
        candidate_on_attempt(in_use, peers->now_ns);
    peer->changed_ns = peers->now_ns;
    peers->deadline_ns = 0;
}

void peers_prefer(struct peers *peers, struct peer *peer, const struct addresses *preferred)
{
    const uint32_t used_place = addresses_find_ip(preferred, &peer->addr);

    peer->preferred = *preferred;
    for (uint32_t i = 0; peer->link && i < peer->candidates.count; i++)
        if (addresses_find_ip(preferred, &peer->candidates.list[i].addr) < used_place)
            peer->candidates.list[i].attempts = 0;
    peers->deadline_ns = 0;
}

void peers_redial(struct peers *peers)
{
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (!peer->link)
            candidates_restart(&peer->candidates);
    peers->deadline_ns = 0;
}

bool peers_are_settled(const struct peers *peers)
{
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (!peer->has_left && !peer->is_partner && (!peer->has_settled || peer->is_comparing))
            return false;
    return true;
}

bool peers_all_share_memory(const struct peers *peers)
{
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (!peer->is_partner && !peer_shares_memory(peer))
            return false;
    return true;
}

struct peer *peers_by_id(struct peers *peers, uint32_t id)
{
    for (uint32_t i = 0; i < peers->count; i++)
        if (peers->list[i].id == id)
            return &peers->list[i];
    return NULL;
}

struct peer *peers_by_rank(struct peers *peers, uint32_t rank)
{
    const uint32_t i = rank < ROUTE_RANKS_MAX ? peers->index_of[rank] : PEERS_MAX;

    return i < peers->count && peers->list[i].rank == rank ? &peers->list[i] : NULL;
}

struct peer *peers_by_address(struct peers *peers, const struct rdt_addr *addr)
{
    struct peer *found = NULL;

    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const struct candidate *candidate = candidates_find(&peer->candidates, addr);

        if (candidate && candidate->is_dialling)
            return peer;
        if (candidate && !found)
            found = peer;
    }
    return found;
}

struct peer_link *peers_link(struct peers *peers, struct rdt_conn conn)
{
    struct peer_link *link = &peers->links[conn.slot % PEERS_LINKS_MAX];
    const bool is_same = link->conn.slot == conn.slot && link->conn.generation == conn.generation;

    return link->state != LINK_FREE && is_same ? link : NULL;
}

struct peer_link *peers_verified_link(struct peers *peers, const struct peer *peer)
{
    if (peer->link)
        return peer->link;
    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++)
        if (link->peer == peer && link->is_verified)
            return link;
    return NULL;
}

/* ---------- the choice of a path ---------- */

static void wake_at(struct peers *peers, uint64_t at_ns)
{
    if (at_ns > peers->now_ns && at_ns < peers->deadline_ns)
        peers->deadline_ns = at_ns;
}

static bool has_passed(struct peers *peers, uint64_t at_ns)
{
    wake_at(peers, at_ns);
    return peers->now_ns >= at_ns;
}

static bool chooses_path(const struct peers *peers, uint32_t id)
{
    return peers->self.id < id;
}

/* true: the result is final. */
static bool measure(struct peers *peers, struct peer_link *link)
{
    if (trial_start_round(&link->trial, peers->now_ns)) {
        uint8_t *body = peers_send_on(peers, link, PEERS_TAG_PROBE, TRIAL_PROBE_LEN);

        if (body)
            memset(body, 0, TRIAL_PROBE_LEN);
    }
    return has_passed(peers, trial_end_ns(&link->trial));
}

/* Retires either the spare link or the one in use, once it is known which is better. */
static void compare(struct peers *peers, struct peer_link *spare)
{
    struct peer_link *used = spare->peer->link, *worse = spare;
    const uint32_t spare_place = addresses_find_ip(&spare->peer->preferred, &spare->addr);
    const uint32_t used_place = addresses_find_ip(&spare->peer->preferred, &used->addr);
    bool is_better = spare_place < used_place;

    if (spare_place == used_place && !rdt_addr_equal(&spare->addr, &used->addr)) {
        const bool knows_used = measure(peers, used), knows_spare = measure(peers, spare);

        if (!knows_used || !knows_spare) {
            spare->peer->is_comparing = true;
            return;
        }
        is_better = trial_is_faster(&spare->trial, &used->trial);
    }
    if (is_better) {
        use_link(peers, spare);
        worse = used;
    }
    worse->is_retiring = true;
}

static void retire(struct peers *peers, struct peer_link *link)
{
    if (link->peer && link->peer->link == link) {
        struct peer_link *spare = spare_link(peers, link->peer);

        if (!spare) /* the link that the peer has chosen is about to open */
            return;
        use_link(peers, spare);
    }
    if (!link->has_sent_retire && link->unacknowledged == 0) {
        peers_send_on(peers, link, PEERS_TAG_RETIRE, 0);
        link->has_sent_retire = true;
    }
    if (link->has_sent_retire && link->has_received_retire && chooses_path(peers, link->id))
        peers_close_link(peers, link, true);
}

static bool is_spare(const struct peer_link *link)
{
    const struct peer_link *used = link->peer ? link->peer->link : NULL;

    return link->state == LINK_OPEN && !link->is_retiring && used && used != link &&
           used->state == LINK_OPEN;
}

static void review_open_links(struct peers *peers)
{
    struct peer_link *const end = peers->links + peers->links_end;

    for (struct peer_link *link = peers->links; link < end && !peers->is_stopped; link++)
        if (is_spare(link) && chooses_path(peers, link->id))
            compare(peers, link);
    for (struct peer_link *link = peers->links; link < end; link++)
        if (link->state == LINK_OPEN && link->is_retiring)
            retire(peers, link);
}

/* ---------- dialling ---------- */

/* Aborts those that have expired, and returns the number of dials that await a HELLO. */
static uint32_t review_handshakes(struct peers *peers)
{
    uint32_t dials = 0;

    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const uint32_t before = dials;

        for (uint32_t i = 0; i < peer->candidates.count; i++)
            dials += peer->candidates.list[i].is_dialling;
        peer->is_dialling = dials > before;
        peer->is_opening = peer->is_comparing = false;
    }
    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++) {
        if (link->state != LINK_NEW && link->state != LINK_VERIFIED)
            continue;
        dials += link->state == LINK_NEW && link->is_dialled;
        if (has_passed(peers, link->expires_ns))
            peers_close_link(peers, link, false);
        else if (link->peer)
            *(link->state == LINK_NEW ? &link->peer->is_dialling : &link->peer->is_opening) = true;
    }
    return dials;
}

/* On a busy machine handshakes are slow, and a large group has many.  Giving up on them would add
 * to the load, so the timers start again with each one that advances, and follow its duration. */
static uint64_t timer_ns(const struct peers *peers, const struct peer *peer, uint64_t wait_ns)
{
    const bool follows_progress = !peer->has_settled && peers->progress_ns > peer->changed_ns;

    return (follows_progress ? peers->progress_ns : peer->changed_ns) + wait_ns +
           (peers->count - 1) * per_peer_ns;
}

static void review_settling(struct peers *peers, struct peer *peer, uint64_t rtt_ns)
{
    if (peer->link && (peer->is_dialling || peer->is_opening) &&
        !has_passed(peers, peer->changed_ns + other_paths_ns + 2 * rtt_ns))
        peer->is_comparing = true;
    if (!peer->has_settled && peer->has_contact)
        peer->has_settled = has_passed(peers, timer_ns(peers, peer, settle_ns + 8 * rtt_ns));
}

/* A connected peer's other addresses get one attempt, in case they are faster. */
static bool is_due(struct peers *peers, const struct peer *peer, const struct candidate *candidate,
                   uint64_t rtt_ns)
{
    if (peer->has_left || peer->is_opening || peers->is_stopped || is_lost_partner(peer))
        return false;
    if (candidate->attempts > 0)
        return !peer->link && has_passed(peers, candidate->redial_ns);
    return chooses_path(peers, peer->id) || (peer->is_urgent && !peer->link) ||
           has_passed(peers, timer_ns(peers, peer, second_dial_ns + 2 * rtt_ns));
}

struct peer *peers_next_dial(struct peers *peers, struct rdt_addr *addr)
{
    if (peers->now_ns < peers->deadline_ns)
        return NULL;
    assert(peers->dials_max > 0);
    peers->deadline_ns = UINT64_MAX;
    const bool may_dial = review_handshakes(peers) < peers->dials_max;
    uint64_t rtt_ns = rtt_of(peers, peers->hub);

    rtt_ns = peers->slowest_rtt_ns > rtt_ns ? peers->slowest_rtt_ns : rtt_ns;
    /* Every peer's best address comes before any second one. */
    for (uint32_t i = 0; may_dial && i < CANDIDATES_MAX; i++) {
        for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
            struct candidate *candidate = &peer->candidates.list[i];

            if (i >= peer->candidates.count || !is_due(peers, peer, candidate, rtt_ns))
                continue;
            candidate_on_attempt(candidate, peers->now_ns);
            candidate->is_dialling = true;
            *addr = candidate->addr;
            peers->deadline_ns = 0;
            return peer;
        }
    }
    review_open_links(peers);
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        review_settling(peers, peer, rtt_ns);
    return NULL;
}

void peers_dial_now(struct peers *peers, struct peer *peer)
{
    candidates_restart(&peer->candidates);
    peer->is_urgent = true;
    peers->deadline_ns = 0;
}

/* ---------- introductions ---------- */

static void send_hello(struct peers *peers, const struct peer_link *link)
{
    uint8_t *body = peers_send_on(peers, link, PEERS_TAG_HELLO, HELLO_LEN);

    if (body)
        hello_write(&(struct hello){peers->self, link->id, link->peer ? link->peer->instance : 0},
                    body);
}

static void end_dial(struct peers *peers, struct peer *peer, const struct rdt_addr *addr)
{
    struct candidate *candidate = peer ? candidates_find(&peer->candidates, addr) : NULL;

    if (candidate) {
        candidate->is_dialling = false;
        peers->deadline_ns = 0;
    }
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
    if (conn.slot >= peers->links_end)
        peers->links_end = conn.slot + 1;
    end_dial(peers, dialled, addr);
    if (peers->is_stopped) {
        peers_close_link(peers, link, false);
    } else if (dialled) {
        link->is_dialled = true;
        link->id = dialled->id;
        link->peer = dialled;
        send_hello(peers, link);
    }
}

void peers_on_dial_failed(struct peers *peers, const struct rdt_addr *addr)
{
    end_dial(peers, peers_by_address(peers, addr), addr);
}

void peers_on_moved(struct peer_link *link, const struct rdt_addr *addr)
{
    link->addr = *addr;
    if (link->peer && link->peer->link == link)
        link->peer->addr = *addr;
}

static void on_verified(struct peers *peers, struct peer *peer, const struct peer_link *link)
{
    struct candidate *candidate = candidates_find(&peer->candidates, &link->addr);

    if (candidate && candidate->attempts == 0)
        candidate_on_attempt(candidate, peers->now_ns);
    if (!peer->link)
        peer->addr = link->addr;
    if (!peer->has_settled)
        peers->progress_ns = peers->now_ns;
    peers->deadline_ns = 0;
}

enum hello_result peers_on_hello(struct peers *peers, struct peer_link *link, struct hello *hello,
                                 const uint8_t *bytes, size_t len)
{
    const enum hello_result result = hello_read(hello, &peers->self, bytes, len);
    struct peer *peer = peers_by_id(peers, hello->from.id);

    if (link->state != LINK_NEW)
        return HELLO_MALFORMED;
    if (result != HELLO_OK)
        return result;
    if (link->is_dialled && link->id != hello->from.id)
        return HELLO_WRONG_ID;
    if (peer && peer->instance != 0 && peer->instance != hello->from.instance)
        return HELLO_DUPLICATE;
    if (peer) {
        peer->instance = hello->from.instance;
        on_verified(peers, peer, link);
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

static void on_open(struct peers *peers, struct peer_link *link)
{
    const uint64_t rtt_ns = rtt_of(peers, link->conn);
    struct peer *peer = link->peer;

    set_state(link, LINK_OPEN);
    if (!peer)
        return;
    if (!peer->has_settled)
        peers->progress_ns = peers->now_ns;
    if (rtt_ns > peers->slowest_rtt_ns)
        peers->slowest_rtt_ns = rtt_ns < rtt_max_ns ? rtt_ns : rtt_max_ns;
    if (!peer->link) {
        use_link(peers, link);
        peer->changed_ns = peers->now_ns;
    } else if (!peer->link->trial.is_waiting) {
        peer->link->trial = (struct trial){0};
    }
}

/* false: it is out of order. */
static bool on_own_message(struct peers *peers, struct peer_link *link, uint32_t tag)
{
    if (link->state != (tag == PEERS_TAG_READY ? LINK_VERIFIED : LINK_OPEN))
        return false;
    if (tag == PEERS_TAG_READY)
        on_open(peers, link);
    else if (tag == PEERS_TAG_PROBE)
        peers_send_on(peers, link, PEERS_TAG_PROBED, 0);
    else if (tag == PEERS_TAG_PROBED)
        trial_on_answer(&link->trial, peers->now_ns);
    else if (tag == PEERS_TAG_RETIRE)
        link->is_retiring = link->has_received_retire = true;
    else
        return false;
    peers->deadline_ns = 0;
    return true;
}

bool peers_on_message(struct peers *peers, struct peer_link *link, uint32_t tag)
{
    assert(link->state != LINK_FREE);
    assert(tag != PEERS_TAG_HELLO);
    if (link->state == LINK_CLOSING)
        return false;
    if (link->is_verified ? tag >= PEERS_TAG_FAILURE : link->is_dialled && tag == PEERS_TAG_FAILURE)
        return true;
    if (!on_own_message(peers, link, tag))
        peers_close_link(peers, link, false);
    return false;
}

/* ---------- closing ---------- */

static void replace_lost_link(struct peers *peers, struct peer *peer)
{
    struct peer_link *spare = spare_link(peers, peer);

    if (spare) {
        use_link(peers, spare);
        return;
    }
    peer->link = NULL;
    peer->changed_ns = peers->now_ns;
    candidates_restart(&peer->candidates);
}

struct peer_link peers_on_closed(struct peers *peers, struct peer_link *link)
{
    struct peer_link closed = *link;
    const bool was_in_use = link->peer && link->peer->link == link;
    const bool is_drained = link->has_sent_retire && link->has_received_retire;

    /* If the peer has sent something on a link that this side never used, the peer will notice. */
    closed.is_lost = was_in_use || (link->has_carried && !is_drained);
    if (was_in_use)
        replace_lost_link(peers, link->peer);
    for (struct peer_link *other = peers->links; other < peers->links + peers->links_end; other++)
        if (other->predecessor == link)
            other->predecessor = link->predecessor;
    set_state(link, LINK_FREE);
    *link = (struct peer_link){0};
    peers->deadline_ns = 0;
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
    for (size_t i = 0; i < peers->links_end; i++)
        peers_close_link(peers, &peers->links[i], flush);
}

void peers_stop(struct peers *peers)
{
    peers->is_stopped = true;
    for (size_t i = 0; i < peers->links_end; i++)
        if (peers->links[i].state == LINK_NEW)
            peers_close_link(peers, &peers->links[i], false);
}

/* ---------- messages ---------- */

static void count_on_link(struct peer_link *link)
{
    link->unacknowledged++;
    link->has_carried = true;
}

static uint8_t *send_counted(struct peers *peers, const struct peers_message *message)
{
    struct peer_traffic *traffic = &message->to->traffic;
    struct peer_link *link = peers_link(peers, message->conn);
    uint8_t *body = peers->transport.message(peers->transport.context, message);

    if (!body)
        return NULL;
    if (link)
        count_on_link(link);
    if (traffic->unacknowledged++ == 0) {
        traffic->busy_since_ns = traffic->receipt_since_ns = peers->now_ns;
        read_link(peers, message->to, false);
    }
    traffic->bytes += message->len;
    window_on_sent(&peers->window, message->len);
    return body;
}

uint8_t *peers_send(struct peers *peers, struct peer *peer, uint32_t tag, size_t len)
{
    assert(tag >= PEERS_TAG_FAILURE);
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

void peers_on_forwarding(struct peer_link *link)
{
    count_on_link(link);
}

static void count_release(struct peers *peers, struct rdt_conn conn)
{
    struct peer_link *link = peers_link(peers, conn);

    if (link && link->unacknowledged > 0 && --link->unacknowledged == 0 && link->is_retiring)
        peers->deadline_ns = 0;
}

void peers_on_forwarded(struct peers *peers, struct rdt_conn conn)
{
    count_release(peers, conn);
}

static void count_arrival(const struct peers *peers, struct peer *to)
{
    struct peer_traffic *traffic = &to->traffic;

    if (traffic->unacknowledged == 0)
        return;
    traffic->receipt_since_ns = peers->now_ns;
    if (--traffic->unacknowledged == 0) {
        traffic->busy_ns += peers->now_ns - traffic->busy_since_ns;
        read_link(peers, to, true);
    }
}

void peers_on_released(struct peers *peers, struct rdt_conn conn, struct peer *to, size_t len)
{
    count_release(peers, conn);
    window_on_released(&peers->window, len);
    if (to && to->link && to->link == peers_link(peers, conn))
        count_arrival(peers, to); /* the transport has timed it */
    else if (to)
        peers_on_delivered(peers, to, len);
}

void peers_on_delivered(const struct peers *peers, struct peer *to, size_t len)
{
    struct peer_traffic *traffic = &to->traffic;

    if (traffic->unacknowledged == 0)
        return;
    read_link(peers, to, true);
    traffic->delivered.bytes += len;
    if (peers->now_ns > traffic->receipt_since_ns)
        traffic->delivered.taken_ns += peers->now_ns - traffic->receipt_since_ns;
    count_arrival(peers, to);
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

uint32_t peers_rtt_us(const struct peers *peers, const struct peer *peer)
{
    if (!peer->link)
        return PEERS_RTT_RELAYED;
    return (uint32_t)min(ceil_div(rtt_of(peers, peer->link->conn), NS_PER_US), PEERS_RTT_RELAYED);
}

struct deliveries peers_deliveries(const struct peers *peers, struct peer *peer)
{
    if (peer->traffic.unacknowledged > 0)
        read_link(peers, peer, true);
    return peer->traffic.delivered;
}

/* The links share this member's uplink, and a slow peer slows only its own link.  If several links
 * have each reached a rate, the uplink has at least that many times this rate.  That holds whether
 * they were served together or in turn. */
static double uplink_rate(const double *rates, uint32_t count)
{
    double highest = 0;

    for (uint32_t i = 0; i < count; i++) {
        double total = 0;

        for (uint32_t other = 0; other < count; other++)
            total += rates[other] >= rates[i] ? rates[i] : 0;
        highest = total > highest ? total : highest;
    }
    return highest;
}

uint64_t peers_take_rate(struct peers *peers, uint64_t *bytes)
{
    double rates[PEERS_MAX] = {0};
    uint32_t used = 0;

    *bytes = 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = &peers->list[i];
        struct peer_traffic *traffic = &peer->traffic;
        const struct deliveries fresh =
            deliveries_since(peers_deliveries(peers, peer), traffic->rated);
        const struct deliveries timed = deliveries_plus(fresh, traffic->carried);

        if (timed.bytes > 0)
            rates[used++] = deliveries_bytes_per_s(timed);
        *bytes += fresh.bytes;
        traffic->taken_bytes = fresh.bytes;
        traffic->taken_bytes_per_s = deliveries_bytes_per_s(timed);
        traffic->bytes = traffic->busy_ns = 0;
        if (traffic->unacknowledged == 0)
            traffic->carried = (struct deliveries){0};
        else if (2 * fresh.bytes >= traffic->carried.bytes) /* a few say less */
            traffic->carried = fresh;
        traffic->rated = traffic->delivered;
        traffic->busy_since_ns = peers->now_ns;
    }
    return (uint64_t)uplink_rate(rates, used);
}

uint64_t peers_rate_to(const struct peers *peers, uint64_t ranks, uint64_t *bytes)
{
    double rates[PEERS_MAX] = {0};
    uint32_t used = 0;

    *bytes = 0;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (peer->is_partner || peer->rank >= 8 * sizeof ranks || !(ranks >> peer->rank & 1))
            continue;
        rates[used++] = peer->traffic.taken_bytes_per_s;
        *bytes += peer->traffic.taken_bytes;
    }
    return (uint64_t)uplink_rate(rates, used);
}
