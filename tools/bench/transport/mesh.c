/* SPDX-License-Identifier: MIT */
/* It uses only librdt's public interface, so that it also runs with the library of a release. */
#include "mesh.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    DATAGRAM_BYTES = 1472,
    HEADER_BYTES = 28, /* IPv4 and UDP */
    SOCKET_BYTES = 8 << 20,
    IN_FLIGHT_MAX = 1 << 18,
    SEEDS_PER_RUN = 64, /* each link of a run has its own */
    AIR_SEED_OFFSET = 16,
    WHY_MAX = 256,
};

/* At 30 % loss in bursts, a connection can be silent for longer than the default timeouts. */
static const uint64_t timeout_ns = 60000000000;

_Noreturn void mesh_fail(const char *what, const char *why)
{
    fprintf(stderr, "%s: %s\n", what, why);
    exit(1);
}

void mesh_require(int err, const char *what)
{
    if (err)
        mesh_fail(what, rdt_strerror(err));
}

uint64_t mesh_number(const char *text, uint64_t min, uint64_t max)
{
    char *end;
    const uint64_t value = strtoull(text, &end, 10);

    if (*end || value < min || value > max) {
        fprintf(stderr, "%s: expected %" PRIu64 " to %" PRIu64 "\n", text, min, max);
        exit(1);
    }
    return value;
}

static struct rdt_addr address_of(int node)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(node + 1), 7);
}

static int node_at(const struct rdt_addr *address)
{
    return address->ip[sizeof address->ip - 1] - 1;
}

struct rdt_endpoint *mesh_open_endpoint(uint64_t seed, int node, enum rdt_cc cc)
{
    struct rdt_endpoint *ep;
    struct rdt_config config = {.size = sizeof config,
                                .listen = true,
                                .cc = cc,
                                .connections_max = MESH_NODES_MAX,
                                .datagram_max = DATAGRAM_BYTES,
                                .datagram_first = DATAGRAM_BYTES,
                                .receive_buffer_bytes = SOCKET_BYTES,
                                .dead_ns = timeout_ns,
                                .handshake_ns = timeout_ns,
                                .send_fifo = true};

    memcpy(config.entropy, &seed, sizeof seed);
    config.entropy[sizeof seed + 1] = (uint8_t)(node + 1);
    mesh_require(rdt_open(&ep, &config), "rdt_open");
    return ep;
}

static void open_links(struct mesh *mesh, int node)
{
    struct mesh_node *self = &mesh->nodes[node];
    struct rdt_link_config up, down = {0};
    struct rdt_link_model *model;
    char why[WHY_MAX];

    if (rdt_link_model_load(&model, &up, mesh->config.link, why, sizeof why))
        mesh_fail(mesh->config.link, why);
    up.seed = mesh->config.seed * SEEDS_PER_RUN + (uint64_t)node;
    const struct rdt_link_config air = {
        .loss = up.loss, .burst = up.burst, .seed = up.seed + AIR_SEED_OFFSET};

    up.loss = 0;
    if (mesh->config.node_count > 2)
        down = (struct rdt_link_config){
            .rate_bps = up.rate_bps, .queue_bytes = up.queue_bytes, .overhead_bytes = HEADER_BYTES};
    mesh_require(rdt_link_open(&self->uplink, &up, IN_FLIGHT_MAX), "rdt_link_open");
    mesh_require(rdt_link_follow(self->uplink, &up, model, 0, mesh->now_ns), "rdt_link_follow");
    mesh_require(rdt_link_open(&self->air, &air, 0), "rdt_link_open");
    mesh_require(rdt_link_open(&self->downlink, &down, IN_FLIGHT_MAX), "rdt_link_open");
    rdt_link_model_free(model);
}

void mesh_open(struct mesh *mesh, const struct mesh_config *config)
{
    const int count = config->node_count;

    assert(count >= 2);
    assert(count <= MESH_NODES_MAX);
    *mesh = (struct mesh){.config = *config, .now_ns = MESH_START_NS};
    for (int node = 0; node < count; node++) {
        mesh->nodes[node].ep = mesh_open_endpoint(config->seed, node, RDT_CC_AUTO);
        open_links(mesh, node);
        mesh->nodes[node].wake_ns = RDT_FOREVER;
    }
    for (int node = 0; node < count; node++) {
        struct mesh_node *self = &mesh->nodes[node];

        for (int peer = node + 1; peer < count; peer++) {
            const struct rdt_addr to = address_of(peer);

            mesh_require(rdt_connect(self->ep, &to, mesh->now_ns, &self->conns[peer]),
                         "rdt_connect");
        }
    }
    while (mesh->connected_count < count * (count - 1))
        mesh_step(mesh);
    mesh->is_app_running = true;
    for (int node = 0; node < count; node++)
        mesh->nodes[node].wake_ns = mesh->now_ns;
}

void mesh_close(struct mesh *mesh)
{
    for (int node = 0; node < mesh->config.node_count; node++) {
        rdt_free(mesh->nodes[node].ep);
        rdt_link_free(mesh->nodes[node].uplink);
        rdt_link_free(mesh->nodes[node].air);
        rdt_link_free(mesh->nodes[node].downlink);
    }
}

static void on_event(struct mesh *mesh, int node, const struct rdt_event *event)
{
    if (event->kind == RDT_EV_CONNECTED) {
        mesh->nodes[node].conns[node_at(&event->peer)] = event->conn;
        mesh->connected_count++;
    } else if (event->kind == RDT_EV_CLOSED) {
        mesh_fail("a connection has closed", rdt_closed_name(event->reason));
    } else if (event->kind == RDT_EV_MESSAGE) {
        mesh->config.app.on_message(mesh->config.app.ctx, node, event);
        mesh->payload_bytes += event->len;
        rdt_release(mesh->nodes[node].ep, event->bytes, mesh->now_ns);
    }
}

uint64_t mesh_send_packets(struct rdt_endpoint *ep, struct rdt_addr from, struct rdt_link *link,
                           uint64_t now_ns)
{
    static uint8_t bytes[65536];
    struct rdt_train batch;
    uint64_t sent_bytes = 0;

    while (rdt_next_train(ep, now_ns, bytes, sizeof bytes, &batch)) {
        for (size_t at = 0; at < batch.len; at += batch.segment_len) {
            const size_t left = batch.len - at;
            const struct rdt_arrival packet = {.from = from,
                                               .local = batch.to,
                                               .bytes = bytes + at,
                                               .len = left < batch.segment_len ? left
                                                                               : batch.segment_len};

            rdt_link_put(link, &packet, now_ns);
            sent_bytes += packet.len + HEADER_BYTES;
        }
    }
    return sent_bytes;
}

static void run_node(struct mesh *mesh, int node)
{
    struct mesh_node *self = &mesh->nodes[node];
    const uint64_t now_ns = mesh->now_ns;
    struct rdt_arrival packet;
    struct rdt_event event;
    bool has_input = false;

    while (rdt_link_next(self->downlink, now_ns, &packet)) {
        rdt_input(self->ep, &packet, now_ns);
        has_input = true;
    }
    const bool has_timeout = rdt_deadline(self->ep) <= now_ns;

    if (!has_input && !has_timeout && self->wake_ns > now_ns && !rdt_has_output(self->ep))
        return;
    if (has_timeout)
        rdt_on_timeout(self->ep, now_ns);
    while (rdt_next_event(self->ep, &event))
        on_event(mesh, node, &event);
    if (mesh->is_app_running)
        self->wake_ns = mesh->config.app.on_iteration(mesh->config.app.ctx, node);
    mesh->sent_bytes += mesh_send_packets(self->ep, address_of(node), self->uplink, now_ns);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void mesh_step(struct mesh *mesh)
{
    const struct mesh_node *end = mesh->nodes + mesh->config.node_count;
    const uint64_t now_ns = mesh->now_ns;
    uint64_t next_ns = RDT_FOREVER;
    struct rdt_arrival packet;

    for (const struct mesh_node *self = mesh->nodes; self < end; self++) {
        while (rdt_link_next(self->uplink, now_ns, &packet))
            rdt_link_put(self->air, &packet, now_ns);
        while (rdt_link_next(self->air, now_ns, &packet))
            rdt_link_put(mesh->nodes[node_at(&packet.local)].downlink, &packet, now_ns);
    }
    for (int node = 0; node < mesh->config.node_count; node++)
        run_node(mesh, node);
    for (const struct mesh_node *self = mesh->nodes; self < end; self++) {
        next_ns = least(next_ns, least(rdt_deadline(self->ep), self->wake_ns));
        next_ns = least(next_ns, rdt_link_deadline(self->uplink));
        next_ns = least(next_ns, rdt_link_deadline(self->air));
        next_ns = least(next_ns, rdt_link_deadline(self->downlink));
    }
    mesh->now_ns = next_ns > now_ns ? next_ns : now_ns + 1;
}

bool mesh_send(struct mesh *mesh, int from, int to, const struct rdt_message *message)
{
    const struct mesh_node *self = &mesh->nodes[from];
    const int err = rdt_send(self->ep, self->conns[to], message, mesh->now_ns);

    if (err != RDT_EAGAIN)
        mesh_require(err, "rdt_send");
    return err == 0;
}
