/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_URING_PEERS_H
#define TESTS_RDT_URING_PEERS_H

/*
 * Endpoints on their drivers over real sockets.  A server in a thread of its own answers every
 * message with its bytes inverted; a client in the test's thread asks, and checks the answers.
 */

#include <pthread.h>
#include <rdt/uring.h>
#include <stdatomic.h>

static const uint64_t second = 1000000000;
static const uint64_t patience_ns = UINT64_C(30) * 1000000000;

struct peer {
    struct rdt_uring *u;
    struct rdt_endpoint *ep;
};

/* `bind` and `size` of the configurations are filled in; datagram_max 0 is 1452.  Dead after
 * patience_ns: a sanitizer takes seconds to invert a large message on the loop's thread.
 * icmp_errors sets monitor_peers. */
struct peer peer_open(struct rdt_uring_config driver, struct rdt_addr bind, uint32_t datagram_max,
                      bool listen);
void peer_close(struct peer *p);
uint64_t peer_now(const struct peer *p);
struct rdt_uring_stats peer_stats(const struct peer *p);

struct rdt_addr loopback(bool v4, uint16_t port);

struct server {
    struct peer peer;
    pthread_t thread;
    atomic_bool stop;
    uint32_t outstanding; /* answers not released yet */
    atomic_uint closed;   /* connections; the test's thread looks while the server runs */
    enum rdt_closed reason;
    const char *fault;
};

/* The peer is open; hang_up ends the thread. */
void server_start(struct server *s);

struct client {
    struct peer peer;
    struct rdt_conn conn;
    bool connected;
    bool closed;
    enum rdt_closed reason;
    uint32_t answers;
    uint32_t released;
    const size_t *sizes; /* of the answer to each tag */
};

void client_connect(struct client *c, struct rdt_addr to);
void client_ask(struct client *c, uint64_t tag, size_t len);

/* A turn that sleeps for at most until_ns, and its events. */
void client_turn(struct client *c, uint64_t until_ns);

/* Turns until there are so many answers and all that was asked is released. */
void client_await(struct client *c, uint32_t answers);

/* Closes the connection and ends the server's thread. */
void hang_up(struct client *c, struct server *s);

#endif
