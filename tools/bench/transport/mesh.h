/* SPDX-License-Identifier: MIT */
#ifndef BENCH_MESH_H
#define BENCH_MESH_H

/*
 * Endpoints of librdt's core that are all connected to each other, over rdt/link.h in virtual time.
 * The same configuration gives the same result.  Any failure ends the program with a message.
 *
 * A packet passes its sender's queue, and may be lost after it, as on a radio link, so a lost
 * packet has used its share of the rate.  Among more than two nodes it then passes its receiver's
 * queue, as in a switch.
 */

#include <rdt/link.h>
#include <rdt/rdt.h>

enum { MESH_NODES_MAX = 8, MESH_START_NS = 1000000 };

/* The program that runs on every node. */
struct mesh_app {
    /* The message's bytes are borrowed for the call. */
    void (*on_message)(void *ctx, int node, const struct rdt_event *message);

    /* Follows the node's messages, and precedes its packets.  Returns when it must be called again
     * at the latest, or RDT_FOREVER. */
    uint64_t (*on_iteration)(void *ctx, int node);
    void *ctx;
};

struct mesh_config {
    int node_count;
    const char *link; /* for what each node sends, as in rdt_link_model_load */
    uint64_t seed;
    struct mesh_app app;
};

struct mesh_node {
    struct rdt_endpoint *ep;
    struct rdt_conn conns[MESH_NODES_MAX]; /* by peer */
    struct rdt_link *uplink, *air, *downlink;
    uint64_t wake_ns;
};

struct mesh {
    struct mesh_config config;
    struct mesh_node nodes[MESH_NODES_MAX];
    uint64_t now_ns;
    int connected_count;    /* each connection counts at both ends */
    bool is_app_running;    /* false during the handshakes */
    uint64_t sent_bytes;    /* of all packets, with their IP and UDP headers */
    uint64_t payload_bytes; /* of the messages that were delivered */
};

/* Returns when all handshakes are complete.  The app first runs in the next step. */
void mesh_open(struct mesh *mesh, const struct mesh_config *config);
void mesh_close(struct mesh *mesh);

/* Does all that is due now, and advances the time to the next event. */
void mesh_step(struct mesh *mesh);

/* Returns false if the connection's send queue is full.  The body is borrowed until mesh_close. */
bool mesh_send(struct mesh *mesh, int from, int to, const struct rdt_message *message);

/* ---------- parts for a network of a different shape ---------- */

struct rdt_endpoint *mesh_open_endpoint(uint64_t seed, int node, enum rdt_cc cc);

/* Puts all that the endpoint has to send into the link.  Returns its bytes, with headers. */
uint64_t mesh_send_packets(struct rdt_endpoint *ep, struct rdt_addr from, struct rdt_link *link,
                           uint64_t now_ns);

_Noreturn void mesh_fail(const char *what, const char *why);

/* Fails if librdt's status `err` is not 0. */
void mesh_require(int err, const char *what);

/* Reads an argument of the program, or fails. */
uint64_t mesh_number(const char *text, uint64_t min, uint64_t max);

#endif
