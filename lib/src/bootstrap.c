/* SPDX-License-Identifier: MIT */
#include "bootstrap.h"

#include <assert.h>
#include <rdt/key.h>
#include <stdio.h>
#include <string.h>

static const uint64_t grace_ns = 2000000000; /* for the other side's dial to arrive */
static const uint64_t redial_pause_ns = 10000000;

enum { TABLE_LEN_MAX = GRADWIRE_RANKS_MAX * (2 + 8 + CONTACT_LEN_MAX) };

/* ---------- addresses ---------- */

/* Other pairs of ranks are relayed if they cannot connect. */
static bool is_required(const struct bootstrap *bootstrap, const struct peer *peer)
{
    return (bootstrap->links->rank == 0 || peer->rank == 0) && !peer->has_connected;
}

/* The address from the caller comes after an observed one. */
static void describe(struct bootstrap *bootstrap, struct peer *peer)
{
    const struct contact *known = &bootstrap->contacts[peer->rank];
    const struct rdt_addr *given = &bootstrap->addresses[peer->rank];
    struct contact contact = {.observed = known->observed.port != 0 ? known->observed : *given};

    if (given->port != 0 && !rdt_addr_equal(given, &contact.observed))
        addresses_add(&contact.local, given);
    for (uint32_t i = 0; i < known->local.count; i++)
        addresses_add(&contact.local, &known->local.list[i]);
    peers_set_contact(&bootstrap->links->peers, peer, contact);
}

void bootstrap_start(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;

    bootstrap->has_deadline = bootstrap->are_all_listening;
    bootstrap->started_ns = peers->now_ns;
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (bootstrap->has_table || is_required(bootstrap, peer))
            describe(bootstrap, peer);
    if (bootstrap->has_rendezvous && links->relay.hub)
        peers_dial_now(peers, links->relay.hub);
}

void bootstrap_learn(struct bootstrap *bootstrap, struct bootstrap *other)
{
    const struct peers *peers = &other->links->peers;

    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const struct rdt_addr *given = &other->addresses[peer->rank];

        for (uint32_t r = 0; peer->link && given->port != 0 && r < bootstrap->links->size; r++)
            if (rdt_addr_equal(&bootstrap->addresses[r], given))
                addresses_add(&bootstrap->contacts[r].local, &peer->addr);
    }
}

struct entry {
    uint32_t rank;
    uint64_t instance;
    struct contact contact;
};

static void wire_entry(struct wire_cursor *c, struct entry *entry)
{
    wire_narrow(c, &entry->rank, 2);
    wire_u64(c, &entry->instance);
    wire_contact(c, &entry->contact);
}

/* Sends the entries of the ranks from `first` to before `end`: to rank 0, or from there to all. */
static void send_table(struct bootstrap *bootstrap, uint32_t first, uint32_t end)
{
    struct links *links = bootstrap->links;
    uint8_t table[TABLE_LEN_MAX];
    struct wire_cursor w = wire_writer(table, sizeof table);

    for (uint32_t r = first; r < end; r++) {
        struct entry entry = {r, links->peers.self.instance, {.local = links->peers.own}};

        if (r != links->rank)
            entry = (struct entry){r, links_peer(links, r)->instance, bootstrap->contacts[r]};
        wire_entry(&w, &entry);
    }
    for (uint32_t r = 0; r < (links->rank == 0 ? links->size : 1); r++)
        if (r != links->rank && links_peer(links, r)->link)
            links_send(links, r, LINK_TABLE, table, w.len);
}

static void take_entry(struct bootstrap *bootstrap, const struct peer *sender, struct entry *entry)
{
    struct links *links = bootstrap->links;
    struct peer *peer = links_peer(links, entry->rank);

    if (!peer) {
        if (bootstrap->has_table)
            peers_redial(&links->peers);
        return;
    }
    if (peer == sender)
        entry->contact.observed = sender->addr;
    peer->instance = entry->instance;
    bootstrap->contacts[peer->rank] = entry->contact;
    describe(bootstrap, peer);
}

void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len)
{
    struct links *links = bootstrap->links;
    const struct peer *sender = links_peer(links, rank);
    struct wire_cursor r = wire_reader(bytes, len);
    const bool is_report = links->rank == 0;
    uint32_t count = 0;

    wire_check(&r, sender->link && (is_report ? !bootstrap->has_reported[rank] : rank == 0));
    if (!r.failed && !is_report) {
        links->peers.hub = sender->link->conn;
        links->peers.hub_addr = sender->addr;
    }
    for (; !r.failed && r.left > 0; count++) {
        struct entry entry = {.rank = 0};

        wire_entry(&r, &entry);
        if (wire_check(&r, is_report ? entry.rank == rank : entry.rank < links->size) && !r.failed)
            take_entry(bootstrap, sender, &entry);
    }
    if (r.failed || count != (is_report || bootstrap->has_table ? 1 : links->size)) {
        links_on_malformed(links, rank);
    } else if (is_report) {
        bootstrap->has_reported[rank] = true;
        bootstrap->reported_count++;
    } else {
        bootstrap->has_table = true;
    }
}

void bootstrap_on_moved(struct bootstrap *bootstrap, struct peer_link *link,
                        const struct rdt_addr *addr)
{
    const struct peer *peer = link->peer;

    peers_on_moved(link, addr);
    if (bootstrap->links->rank != 0 || !peer || peer->link != link)
        return;
    bootstrap->contacts[peer->rank].observed = *addr;
    if (bootstrap->has_table && bootstrap->links->failure.code == 0)
        send_table(bootstrap, peer->rank, peer->rank + 1);
}

/* ---------- connecting ---------- */

/* Also makes the member step at that time. */
static bool has_passed(struct peers *peers, uint64_t at_ns)
{
    if (at_ns > peers->now_ns && at_ns < peers->deadline_ns)
        peers->deadline_ns = at_ns;
    return peers->now_ns >= at_ns;
}

static void check_deadlines(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;
    const uint64_t since_ns =
        peers->progress_ns > bootstrap->started_ns ? peers->progress_ns : bootstrap->started_ns;

    if (bootstrap->refusal.code != 0 && links_peer(links, bootstrap->refused_rank)->has_connected)
        bootstrap->refusal.code = 0;
    if (bootstrap->refusal.code != 0 && has_passed(peers, bootstrap->refused_ns + grace_ns))
        failure_set(&links->failure, bootstrap->refusal.code, "%s", bootstrap->refusal.text);
    if (!bootstrap->has_deadline ||
        !has_passed(peers, since_ns + peers->handshake_ns / 2 + grace_ns))
        return;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (is_required(bootstrap, peer))
            links_blame(links, peer->rank, GRADWIRE_EPEER,
                        "does not answer; it has ended, or UDP is blocked");
}

static void dial(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;
    struct rdt_addr address;
    struct rdt_conn conn;

    for (struct peer *peer; (peer = peers_next_dial(peers, &address));) {
        const int err = rdt_connect(links->ep, &address, peers->now_ns, &conn);

        if (err == 0)
            peers_on_connected(peers, conn, &address, peer);
        else
            peers_on_dial_failed(peers, &address);
        if (err != 0 && is_required(bootstrap, peer) && peer->candidates.count == 1)
            links_blame(links, peer->rank, GRADWIRE_EPEER, "cannot be dialed");
    }
    if (bootstrap->redial_ns != 0 && has_passed(peers, bootstrap->redial_ns)) {
        bootstrap->redial_ns = 0;
        peers_dial_now(peers, links->relay.hub);
    }
}

void bootstrap_advance(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    const struct peer *hub = links->relay.hub;

    dial(bootstrap);
    if (bootstrap->is_done)
        return;
    if (hub && hub->link && !bootstrap->has_reported[links->rank]) {
        bootstrap->has_reported[links->rank] = true;
        sockets_send(bootstrap->sockets, links);
        send_table(bootstrap, links->rank, links->rank + 1);
    }
    if (!hub && !bootstrap->has_table && bootstrap->reported_count + 1 == links->size) {
        bootstrap->has_table = true;
        sockets_send(bootstrap->sockets, links);
        send_table(bootstrap, 0, links->size);
    }
    if (!bootstrap->has_table)
        check_deadlines(bootstrap);
    bootstrap->is_done = bootstrap->has_table && peers_are_settled(&links->peers);
}

bool bootstrap_is_complete(const struct bootstrap *bootstrap)
{
    return bootstrap->is_done && (!bootstrap->sockets || bootstrap->sockets->are_connected);
}

/* ---------- refusals ---------- */

/* A private address may lead to a stranger or to a different rank.  These cannot. */
static bool is_certain(const struct bootstrap *bootstrap, const struct rdt_addr *addr)
{
    return bootstrap->has_rendezvous || rdt_addr_is_loopback(addr);
}

static void explain(const struct links *links, enum hello_result result, const struct hello *hello,
                    struct failure *out)
{
    const struct identity *from = &hello->from;

    switch (result) {
    case HELLO_WRONG_VERSION:
        failure_set(out, GRADWIRE_EMISMATCH,
                    "rank %u uses libgradwire protocol %u but rank %u uses %d", from->id,
                    from->version, links->rank, BOOTSTRAP_VERSION);
        break;
    case HELLO_WRONG_GROUP:
        failure_set(out, GRADWIRE_EMISMATCH, "world_size is %u on rank %u but %u on rank %u",
                    from->size, from->id, links->size, links->rank);
        break;
    case HELLO_WRONG_ID:
        failure_set(out, GRADWIRE_EMISMATCH,
                    "rank %u did not expect rank %u's connection for rank %u; check the addresses",
                    links->rank, from->id, hello->to);
        break;
    case HELLO_DUPLICATE:
        failure_set(out, GRADWIRE_EMISMATCH, "two processes have rank %u", from->id);
        break;
    case HELLO_OK:
    case HELLO_MISDIRECTED:
    case HELLO_MALFORMED:
        break;
    }
}

/* Whether a stranger at this rendezvous may be early for the next group that will form here. */
static bool is_giving_up_rendezvous(const struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;

    if (!bootstrap->has_rendezvous || links->rank != 0 || !bootstrap->has_table)
        return false;
    for (uint32_t r = 1; r < links->size; r++)
        if (links_has_left(links, r))
            return true;
    return links->failure.code != 0 || links->relay.is_leaving;
}

void bootstrap_on_hello(struct bootstrap *bootstrap, struct peer_link *link, const uint8_t *bytes,
                        size_t len)
{
    struct links *links = bootstrap->links;
    struct failure refusal = links->failure;
    struct hello hello = {0};

    if (refusal.code == 0) {
        const enum hello_result result = peers_on_hello(&links->peers, link, &hello, bytes, len);

        if (result == HELLO_OK)
            return;
        explain(links, result, &hello, &refusal);
        const bool is_from_rank =
            is_certain(bootstrap, &link->addr) ||
            (result != HELLO_WRONG_ID && peers_by_address(&links->peers, &link->addr));

        /* A stray process must not end a group whose ranks have all arrived. */
        if (!bootstrap->has_table && is_from_rank)
            links->failure = refusal;
    }
    const bool must_explain = refusal.code != 0 && !is_giving_up_rendezvous(bootstrap);

    if (must_explain)
        links_send_failure(links, link, &refusal);
    peers_close_link(&links->peers, link, must_explain);
}

void bootstrap_on_refusal(struct bootstrap *bootstrap, const struct peer *peer,
                          const struct failure *refusal)
{
    if (!is_required(bootstrap, peer))
        return;
    if (is_certain(bootstrap, &bootstrap->addresses[peer->rank])) {
        failure_set(&bootstrap->links->failure, refusal->code, "%s", refusal->text);
    } else if (bootstrap->refusal.code == 0) {
        bootstrap->refusal = *refusal;
        bootstrap->refused_rank = peer->rank;
        bootstrap->refused_ns = bootstrap->links->peers.now_ns;
    }
}

static struct failure key_failure(const struct bootstrap *bootstrap, const struct peer *peer,
                                  enum rdt_closed reason)
{
    const char *advice = reason == RDT_CLOSED_KEY_MISMATCH
                             ? bootstrap->key_advice
                             : "set GRADWIRE_PLAIN on all ranks or on none";
    struct failure failure = {0};
    char address[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&peer->addr, address);
    failure_set(&failure, GRADWIRE_EPEER, "rank %u (%s) failed the key check: %s; %s", peer->rank,
                address, rdt_key_problem(reason), advice);
    return failure;
}

void bootstrap_on_closed(struct bootstrap *bootstrap, struct peer *peer, enum rdt_closed reason)
{
    struct links *links = bootstrap->links;

    if (!is_required(bootstrap, peer) || peers_verified_link(&links->peers, peer))
        return;
    if (rdt_key_problem(reason)) {
        const struct failure failure = key_failure(bootstrap, peer, reason);

        bootstrap_on_refusal(bootstrap, peer, &failure);
    } else if (reason == RDT_CLOSED_TIMEOUT) {
        peers_dial_now(&links->peers, peer); /* it may not have started yet */
    } else if (bootstrap->has_rendezvous && peer->rank == 0) {
        /* An earlier group still has that port, for as long as its rank 0 needs to close it. */
        bootstrap->redial_ns = links->peers.now_ns + redial_pause_ns;
    } else if (is_certain(bootstrap, &bootstrap->addresses[peer->rank])) {
        links_blame(links, peer->rank, GRADWIRE_EPEER,
                    "ended the connection before joining the group");
    }
}

void bootstrap_check_rejections(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    char address[RDT_ADDR_TEXT_MAX];

    for (struct rdt_rejection rejection; rdt_next_rejection(links->ep, &rejection);) {
        const struct peer *peer = peers_by_address(&links->peers, &rejection.peer);

        rdt_addr_format(&rejection.peer, address);
        snprintf(bootstrap->rejection, sizeof bootstrap->rejection, "; refused %s: %s", address,
                 rdt_key_problem(rejection.reason));
        if (peer && is_required(bootstrap, peer) && links->failure.code == 0)
            links->failure = key_failure(bootstrap, peer, rejection.reason);
    }
}
