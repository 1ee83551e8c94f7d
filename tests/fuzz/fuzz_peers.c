/* SPDX-License-Identifier: MIT */
/* A member of a peer group gets arbitrary connections, messages and views.  Its invariants hold,
 * and it sends directly only to a peer that has introduced itself. */
#include "fuzz.h"

#include <assert.h>
#include <cluster/group/relay.h>
#include <stdlib.h>
#include <string.h>

enum { IDS = 4, SLOTS = 6, STEPS_MAX = 64, TICK_NS = 100000000 };
enum {
    OP_CONNECT,
    OP_HELLO,
    OP_BYTES,
    OP_MESSAGE,
    OP_CLOSE,
    OP_SEND,
    OP_VIEW,
    OP_LEAVE,
    OP_CONTACT,
    OPS
};

static struct peers peers;

static uint8_t *new_message(void *context, const struct peers_message *message)
{
    static uint8_t body[TRIAL_PROBE_LEN];

    (void)context;
    if (message->to && !message->is_relayed) {
        assert(peers_link(&peers, message->conn)->is_verified);
        assert(peers_link(&peers, message->conn)->id == message->to->id);
    }
    return body;
}

static void close_connection(void *context, struct rdt_conn conn, bool flush)
{
    (void)context;
    (void)flush;
    assert(peers_link(&peers, conn));
}

static struct rdt_stats stats_of(void *context, struct rdt_conn conn)
{
    (void)context;
    return (struct rdt_stats){.rtt_min_ns = conn.slot};
}

static void on_link(struct relay *relay, struct peer_link *link, unsigned op,
                    struct fuzz_input *input)
{
    const uint8_t choice = fuzz_u8(input);
    struct hello hello = {peers.self, peers.self.id, 0};

    if (op == OP_HELLO) {
        uint8_t bytes[HELLO_LEN];

        hello.from.id = choice % IDS;
        hello_write(&hello, bytes);
        peers_on_hello(&peers, link, &hello, bytes, sizeof bytes);
    } else if (op == OP_BYTES) {
        const struct fuzz_input message = fuzz_take(input, choice);
        uint8_t *bytes = fuzz_copy(message.at, message.left);

        peers_on_hello(&peers, link, &hello, bytes, message.left);
        free(bytes);
    } else if (op == OP_MESSAGE) {
        const uint32_t tag = PEERS_TAG_READY + choice % (uint32_t)PEERS_TAG_USER;

        if (peers_on_message(&peers, link, tag) && link->is_verified && link->peer)
            relay_on_message(relay, link->peer, tag);
    } else if (op == OP_CLOSE) {
        const struct peer_link closed = peers_on_closed(&peers, link);

        relay_on_closed(relay, &closed, choice % 2 ? RDT_CLOSED_PEER : RDT_CLOSED_DEAD);
    }
}

/* The first member is the hub. */
static void set_view(struct relay *relay, uint8_t ids)
{
    struct peers_member members[IDS - 1];

    for (uint32_t i = 0; i < IDS - 1; i++)
        members[i] = (struct peers_member){i, (uint32_t)(ids >> 2 * i) % IDS};
    peers_set_view(&peers, members, IDS - 1);
    relay->left_count = 0;
    for (uint32_t i = 0; i < IDS - 1; i++) {
        peers_set_contact(&peers, &peers.list[i],
                          (struct contact){.observed = rdt_addr_v4(10, 0, 0, (uint8_t)i, 7)});
        relay->left_count += peers.list[i].has_left;
    }
}

static void set_contact(struct peer *peer, struct fuzz_input *input)
{
    const struct fuzz_input message = fuzz_take(input, fuzz_u8(input));
    struct wire_cursor r = wire_reader(message.at, message.left);
    struct contact contact = {.local.count = 0};

    wire_contact(&r, &contact);
    if (!r.failed)
        peers_set_contact(&peers, peer, contact);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    struct relay relay = {.peers = &peers, .hub = fuzz_u8(&input) % 2 ? peers.list : NULL};
    struct rdt_addr addr = {0};

    memset(&peers, 0, sizeof peers);
    peers.transport = (struct peers_transport){new_message, close_connection, stats_of, NULL};
    peers.self = (struct identity){.version = 1, .size = IDS, .id = IDS - 1};
    peers.handshake_ns = (uint64_t)20 * TICK_NS;
    peers.dials_max = SLOTS;
    set_view(&relay, 1 << 2 | 2 << 4);
    for (int i = 0; i < STEPS_MAX && input.left > 0; i++) {
        const unsigned op = fuzz_u8(&input) % OPS;
        const uint8_t choice = fuzz_u8(&input);
        const struct rdt_conn conn = {choice % SLOTS, 1};
        struct peer_link *link = peers_link(&peers, conn);
        struct peer *peer = peers_by_rank(&peers, choice / SLOTS % IDS);

        if (op == OP_CONNECT && !link)
            peers_on_connected(&peers, conn, &addr, peer);
        else if (op == OP_SEND && peer)
            peers_send(&peers, peer, PEERS_TAG_USER, 0);
        else if (op == OP_CONTACT && peer)
            set_contact(peer, &input);
        else if (op == OP_VIEW)
            set_view(&relay, choice);
        else if (op == OP_LEAVE)
            relay_leave(&relay);
        else if (link)
            on_link(&relay, link, op, &input);
        peers.now_ns += TICK_NS;
        while (peers_next_dial(&peers, &addr))
            continue;
        relay_advance(&relay);
    }
    return 0;
}
