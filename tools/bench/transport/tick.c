/* SPDX-License-Identifier: MIT */
/*
 * tick rdt|enet TICK_MS BYTES MESSAGE_BYTES [FORWARD BACK]: the seconds that a transfer takes over
 * loopback, handshake included, when one thread serves both ends once per tick.  For rdt, a tick of
 * 0 polls the descriptors instead, and FORWARD and BACK are simulated links.
 */
#include <enet/enet.h>
#include <poll.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DATAGRAM = 1472 };

struct transfer {
    int tick_ms;
    size_t bytes;
    size_t message_len;
    const char *links[2]; /* into the sender, into the receiver */
};

static const uint8_t body[65536];

static void require(bool holds, const char *what)
{
    if (holds)
        return;
    fprintf(stderr, "tick: %s\n", what);
    exit(1);
}

static void await_work(struct rdt_uring **u, struct rdt_endpoint **ep)
{
    struct pollfd fds[] = {{rdt_uring_fd(u[0]), POLLIN, 0}, {rdt_uring_fd(u[1]), POLLIN, 0}};
    const unsigned first = (unsigned)rdt_uring_timeout_ms(u[0], ep[0]);
    const unsigned second = (unsigned)rdt_uring_timeout_ms(u[1], ep[1]);

    poll(fds, 2, (int)(first < second ? first : second));
}

static size_t serve_rdt(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    struct rdt_event event;
    size_t received = 0;

    require(rdt_uring_turn(u, ep, 0, false) == 0, "the socket failed");
    while (rdt_next_event(ep, &event)) {
        require(event.kind != RDT_EV_CLOSED, "the connection ended");
        if (event.kind == RDT_EV_MESSAGE) {
            received += event.len;
            rdt_release(ep, event.bytes, rdt_uring_now(u));
        }
    }
    return received;
}

static void run_rdt(const struct transfer *t)
{
    const struct rdt_message message = {.body = body, .body_len = t->message_len, .ordered = true};
    struct rdt_endpoint *ep[2];
    struct rdt_uring *u[2];
    struct rdt_addr address;
    struct rdt_conn conn;

    for (int i = 0; i < 2; i++) {
        const struct rdt_uring_config driver = {
            .size = sizeof driver, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .impair = t->links[i]};
        struct rdt_config config = {.size = sizeof config, .listen = i, .datagram_max = DATAGRAM};

        require(rdt_uring_open(&u[i], &driver) == 0, "cannot open the driver");
        config.receive_buffer_bytes = rdt_uring_receive_buffer(u[i]);
        require(!rdt_uring_entropy(config.entropy) && !rdt_open(&ep[i], &config), "cannot open");
    }
    address = rdt_uring_local(u[1]);
    require(rdt_connect(ep[0], &address, rdt_uring_now(u[0]), &conn) == 0, "cannot connect");
    for (size_t sent = 0, received = 0; received < t->bytes;) {
        while (sent < t->bytes && rdt_send(ep[0], conn, &message, rdt_uring_now(u[0])) == 0)
            sent += t->message_len;
        if (t->tick_ms > 0)
            poll(NULL, 0, t->tick_ms);
        else
            await_work(u, ep);
        for (int i = 0; i < 2; i++)
            received += serve_rdt(u[i], ep[i]);
    }
}

static size_t serve_enet(ENetHost *host)
{
    size_t received = 0;
    ENetEvent event;

    while (enet_host_service(host, &event, 0) > 0) {
        require(event.type != ENET_EVENT_TYPE_DISCONNECT, "the connection ended");
        if (event.type == ENET_EVENT_TYPE_RECEIVE) {
            received += event.packet->dataLength;
            enet_packet_destroy(event.packet);
        }
    }
    return received;
}

static void run_enet(const struct transfer *t)
{
    const ENetAddress loopback = {.host = htonl(INADDR_LOOPBACK)};
    ENetHost *hosts[2];
    ENetPeer *peer;

    for (int i = 0; i < 2; i++) {
        hosts[i] = enet_host_create(&loopback, 1, 1, 0, 0);
        require(hosts[i], "cannot open a host");
        hosts[i]->mtu = hosts[i]->peers[0].mtu = DATAGRAM;
        enet_socket_set_option(hosts[i]->socket, ENET_SOCKOPT_RCVBUF, 4 << 20);
    }
    peer = enet_host_connect(hosts[0], &hosts[1]->address, 1, 0);
    require(peer, "cannot connect");
    for (size_t sent = 0, received = 0; received < t->bytes;) {
        for (; sent < t->bytes && peer->state == ENET_PEER_STATE_CONNECTED; sent += t->message_len)
            enet_peer_send(peer, 0,
                           enet_packet_create(body, t->message_len, ENET_PACKET_FLAG_RELIABLE));
        poll(NULL, 0, t->tick_ms);
        for (int i = 0; i < 2; i++)
            received += serve_enet(hosts[i]);
    }
}

int main(int argc, char **argv)
{
    struct transfer t;
    enet_uint32 start_ms;

    require(argc == 5 || argc == 7, "expected rdt|enet TICK_MS BYTES MESSAGE_BYTES [FORWARD BACK]");
    t = (struct transfer){.tick_ms = (int)strtol(argv[2], NULL, 10),
                          .bytes = strtoul(argv[3], NULL, 10),
                          .message_len = strtoul(argv[4], NULL, 10),
                          .links = {argc == 7 ? argv[6] : NULL, argc == 7 ? argv[5] : NULL}};
    require(t.message_len > 0 && t.message_len <= sizeof body, "a message has 1 to 65536 bytes");
    require(enet_initialize() == 0, "cannot initialize ENet");
    start_ms = enet_time_get();
    if (strcmp(argv[1], "enet") == 0)
        run_enet(&t);
    else
        run_rdt(&t);
    printf("%.3f\n", (enet_time_get() - start_ms) / 1e3);
    return 0;
}
