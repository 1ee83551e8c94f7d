/* SPDX-License-Identifier: MIT */
#include "bootstrap.h"

#include <assert.h>
#include <rdt/key.h>
#include <stdio.h>
#include <string.h>

static_assert(sizeof(struct rdt_addr) == 24, "a TABLE holds addresses as they are stored");

void bootstrap_start(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;

    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        peers_set_address(peers, peer, PEER_ADVERTISED, bootstrap->addresses[peer->rank]);
    if (bootstrap->has_rendezvous && links->relay.hub)
        peers_dial_now(peers, links->relay.hub);
}

static void send_tables(struct links *links)
{
    struct rdt_addr table[GRADWIRE_RANKS_MAX] = {0};

    assert(links->rank == 0);
    for (uint32_t r = 1; r < links->size; r++)
        table[r] = links_peer(links, r)->addr;
    for (uint32_t r = 1; r < links->size; r++)
        links_send(links, r, LINK_TABLE, table, links->size * sizeof *table);
}

/* Two other ranks are relayed if their dial fails.  One of them may even have left by then. */
static bool is_required_dial(const struct bootstrap *bootstrap, uint32_t to)
{
    const uint32_t from = bootstrap->links->rank;

    return (from == 0 || to == 0) && bootstrap_is_first_dial(bootstrap, from, to);
}

void bootstrap_advance(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;
    struct rdt_addr address;
    struct rdt_conn conn;

    for (struct peer *peer; (peer = peers_next_dial(peers, &address));) {
        if (rdt_connect(links->ep, &address, peers->now_ns, &conn) == 0)
            peers_on_connected(peers, conn, &address, peer);
        else if (is_required_dial(bootstrap, peer->rank))
            links_blame(links, peer->rank, GRADWIRE_EPEER, "cannot be dialed");
    }
    if (bootstrap->is_done || !peers_are_settled(peers))
        return;
    bootstrap->is_done = true;
    if (links->rank == 0)
        send_tables(links);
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
    case HELLO_MALFORMED:
        break;
    }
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
        /* A stray process must not end a group that is complete. */
        if (!bootstrap->is_done && bootstrap_is_first_dial(bootstrap, hello.from.id, hello.to))
            links->failure = refusal;
    }
    if (refusal.code != 0)
        links_send_failure(links, link, &refusal);
    peers_close_link(&links->peers, link, refusal.code != 0);
}

void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len)
{
    struct links *links = bootstrap->links;
    struct peers *peers = &links->peers;
    const struct peer *hub = links->relay.hub;

    if (rank != 0 || !hub->link || len != links->size * sizeof(struct rdt_addr)) {
        links_on_malformed(links, rank);
        return;
    }
    peers->hub = hub->link->conn;
    peers->hub_addr = hub->addr;
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        struct rdt_addr address;

        memcpy(&address, bytes + peer->rank * sizeof address, sizeof address);
        if (peer != hub)
            peers_set_address(peers, peer, PEER_OBSERVED, address);
    }
}

bool bootstrap_is_first_dial(const struct bootstrap *bootstrap, uint32_t from, uint32_t to)
{
    return from < to || (bootstrap->has_rendezvous && to == 0);
}

static void blame_key(struct links *links, uint32_t rank, enum rdt_closed reason)
{
    char what[ERROR_TEXT_MAX];

    snprintf(what, sizeof what, "failed the key check: %s; give all ranks the same key file",
             rdt_key_problem(reason));
    links_blame(links, rank, GRADWIRE_EPEER, what);
}

void bootstrap_on_closed(struct bootstrap *bootstrap, struct peer *peer, enum rdt_closed reason)
{
    struct links *links = bootstrap->links;
    const uint32_t rank = peer->rank;

    if (bootstrap->is_done || peer->has_left || peers_verified_link(&links->peers, peer))
        return;
    /* Two ranks that cannot reach each other are relayed, so only rank 0 reports silence. */
    if (rdt_key_problem(reason))
        blame_key(links, rank, reason);
    else if (reason == RDT_CLOSED_TIMEOUT && links->rank == 0)
        links_blame(links, rank, GRADWIRE_EPEER,
                    "does not answer; it has ended, or UDP is blocked");
    else if (reason == RDT_CLOSED_TIMEOUT && rank == 0)
        peers_dial_now(&links->peers, peer); /* it may not have started yet */
    else if (reason != RDT_CLOSED_TIMEOUT && is_required_dial(bootstrap, rank))
        links_blame(links, rank, GRADWIRE_EPEER, "ended the connection before joining the group");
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
        if (peer && !peer->has_connected)
            blame_key(links, peer->rank, rejection.reason);
    }
}
