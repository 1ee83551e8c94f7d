/* SPDX-License-Identifier: MIT */
#include "bootstrap.h"

#include "address.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum { HELLO_MAGIC = 0x42494c47 /* "GLIB" */, HELLO_VERSION = 1 };

struct hello {
    uint32_t magic, version, size, from, to;
};

static_assert(sizeof(struct rdt_addr) == 24, "a TABLE holds addresses as they are stored");

static void send_hello(struct links *links, uint32_t rank)
{
    const struct hello hello = {HELLO_MAGIC, HELLO_VERSION, links->size, links->rank, rank};

    links_send(links, rank, LINK_HELLO, &hello, sizeof hello);
}

static void dial(struct links *links, uint32_t rank)
{
    struct rdt_conn conn;

    if (rdt_connect(links->ep, &links->to[rank].address, links->now_ns, &conn) < 0) {
        links_blame(links, rank, GRADWIRE_EPEER, "cannot be dialed");
        return;
    }
    links_attach(links, rank, conn);
    links->to[rank].state = LINK_DIALING;
    send_hello(links, rank);
}

void bootstrap_start(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;

    if (bootstrap->has_rendezvous && links->rank != 0)
        dial(links, 0);
    for (uint32_t r = links->rank + 1; !bootstrap->has_rendezvous && r < links->size; r++)
        dial(links, r);
}

static bool dials_us(const struct bootstrap *bootstrap, uint32_t rank)
{
    if (bootstrap->has_rendezvous && (rank == 0 || bootstrap->links->rank == 0))
        return rank != 0;
    return rank < bootstrap->links->rank;
}

static void check_hello(const struct bootstrap *bootstrap, const struct link *link,
                        const struct hello *hello, struct failure *out)
{
    const struct links *links = bootstrap->links;

    if (hello->version != HELLO_VERSION) {
        failure_set(out, GRADWIRE_EMISMATCH,
                    "rank %u uses libgradwire protocol %u but rank %u uses %d", hello->from,
                    hello->version, links->rank, HELLO_VERSION);
    } else if (hello->size != links->size) {
        failure_set(out, GRADWIRE_EMISMATCH, "world_size is %u on rank %u but %u on rank %u",
                    hello->size, hello->from, links->size, links->rank);
    } else if (hello->to != links->rank || hello->from >= links->size ||
               (link ? link != &links->to[hello->from] : !dials_us(bootstrap, hello->from))) {
        failure_set(out, GRADWIRE_EMISMATCH,
                    "rank %u did not expect rank %u's connection for rank %u; check the addresses",
                    links->rank, hello->from, hello->to);
    } else if (links->to[hello->from].state != (link ? LINK_DIALING : LINK_NONE)) {
        failure_set(out, GRADWIRE_EMISMATCH, "two processes have rank %u", hello->from);
    }
}

static void send_tables(struct links *links)
{
    struct rdt_addr table[GRADWIRE_RANKS_MAX];

    for (uint32_t r = 0; r < links->size; r++)
        table[r] = links->to[r].address;
    for (uint32_t r = 1; r + 1 < links->size; r++)
        links_send(links, r, LINK_TABLE, table, links->size * sizeof *table);
}

void bootstrap_on_hello(struct bootstrap *bootstrap, struct link *link,
                        const struct rdt_event *event)
{
    struct links *links = bootstrap->links;
    struct failure refusal = links->failure;
    struct hello hello = {0};

    if (event->len >= sizeof hello)
        memcpy(&hello, event->bytes, sizeof hello);
    if (hello.magic != HELLO_MAGIC) {
        rdt_abort(links->ep, event->conn, links->now_ns);
        return;
    }
    check_hello(bootstrap, link, &hello, &refusal);
    if (refusal.code != 0) {
        links_send_failure(links, event->conn, &refusal);
        /* A stray process must not end a group that is complete. */
        if (!bootstrap_is_done(bootstrap))
            links->failure = refusal;
        return;
    }
    if (!link) {
        links_attach(links, hello.from, event->conn);
        send_hello(links, hello.from);
    }
    links->to[hello.from].state = LINK_OPEN;
    bootstrap->open_count++;
    if (bootstrap->has_rendezvous && links->rank == 0 && bootstrap_is_done(bootstrap))
        send_tables(links);
}

void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len)
{
    struct links *links = bootstrap->links;

    if (!bootstrap->has_rendezvous || rank != 0 || len != links->size * sizeof(struct rdt_addr)) {
        links_on_malformed(links, rank);
        return;
    }
    for (uint32_t r = links->rank + 1; r < links->size && links->to[r].state == LINK_NONE; r++) {
        struct rdt_addr *address = &links->to[r].address;

        memcpy(address, bytes + r * sizeof *address, sizeof *address);
        /* That rank runs on the machine of rank 0. */
        if (address_is_loopback(address) && !address_is_loopback(&links->to[0].address))
            memcpy(address->ip, links->to[0].address.ip, sizeof address->ip);
        address->scope_id = links->to[0].address.scope_id;
        dial(links, r);
    }
}

static void blame_key(struct links *links, uint32_t rank, enum rdt_closed reason)
{
    char what[ERROR_TEXT_MAX];

    snprintf(what, sizeof what, "failed the key check: %s; give all ranks the same key file",
             rdt_key_problem(reason));
    links_blame(links, rank, GRADWIRE_EPEER, what);
}

void bootstrap_on_closed(struct bootstrap *bootstrap, uint32_t rank, enum rdt_closed reason)
{
    struct links *links = bootstrap->links;

    if (rdt_key_problem(reason))
        blame_key(links, rank, reason);
    else if (reason != RDT_CLOSED_TIMEOUT)
        links_blame(links, rank, GRADWIRE_EPEER, "ended the connection before joining the group");
    else if (rank != 0)
        links_blame(links, rank, GRADWIRE_EPEER,
                    "does not answer; it has ended, or UDP is blocked");
    else if (links->failure.code == 0)
        dial(links, 0); /* it may not have started yet */
}

void bootstrap_check_rejections(struct bootstrap *bootstrap)
{
    struct links *links = bootstrap->links;
    char address[RDT_ADDR_TEXT_MAX];

    for (struct rdt_rejection rejection; rdt_next_rejection(links->ep, &rejection);) {
        rdt_addr_format(&rejection.peer, address);
        snprintf(bootstrap->rejection, sizeof bootstrap->rejection, "; refused %s: %s", address,
                 rdt_key_problem(rejection.reason));
        for (uint32_t r = 0; r < links->size; r++)
            if (links->to[r].state == LINK_NONE &&
                rdt_addr_equal(&links->to[r].address, &rejection.peer))
                blame_key(links, r, rejection.reason);
    }
}

bool bootstrap_is_done(const struct bootstrap *bootstrap)
{
    return bootstrap->open_count + 1 == bootstrap->links->size;
}
