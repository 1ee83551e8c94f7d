/* SPDX-License-Identifier: MIT */
/*
 * Two endpoints with a key, and a path that the input controls.  Whatever it alters, repeats or
 * redirects, the one message arrives intact and at most once, and no open connection ends.
 * One operation also repairs the MACs, as a key holder could, to reach the Noise parser.
 */
#include "fuzz.h"

#include <rdt/core/endpoint/endpoint.h>

#include <assert.h>
#include <stdlib.h>

enum { PACKETS_MAX = 64, DATAGRAM = 548, TYPE_AT = 8, STEP_NS = 10000000 };
enum { REFLECT = 1, MOVE = 2, ALTER = 4, RESIZE = 8, REPAIR_MAC = 16 };

static const char text[] = "the only message";

static struct {
    struct rdt_endpoint *ep[2];
    struct packet {
        uint8_t bytes[DATAGRAM];
        size_t len;
        unsigned to;
    } packets[PACKETS_MAX];
    unsigned count, delivered, connected[2];
    uint64_t now_ns;
} path;

static void open_side(unsigned side, bool no_aes)
{
    static const uint8_t key[RDT_KEY_BYTES] = {1};
    static struct fuzz_region regions[2];
    const struct rdt_config config = {
        .size = sizeof config,
        .entropy = {1, (uint8_t)side},
        .allocator = {fuzz_region_take, fuzz_region_give, &regions[side]},
        .listen = true,
        .connections_max = 3,
        .datagram_max = DATAGRAM,
        .train_segments_max = 1,
        .messages_max = 4,
        .incoming_max = 4,
        .pool_message_max = 4096,
        .pool_bytes = 16384,
        .no_aes = no_aes,
        .key = key};
    const int err = rdt_open(&path.ep[side], &config);

    assert(err == 0);
}

static void serve(unsigned side)
{
    struct packet packet = {.to = !side};
    struct rdt_train train;
    struct rdt_event event;

    rdt_on_timeout(path.ep[side], path.now_ns);
    while (rdt_next_event(path.ep[side], &event)) {
        path.connected[side] += event.kind == RDT_EV_CONNECTED;
        path.delivered += event.kind == RDT_EV_MESSAGE;
        assert(path.connected[side] <= 1 && path.delivered <= 1);
        assert(event.kind != RDT_EV_CLOSED || !path.connected[side]);
        assert(event.kind != RDT_EV_MESSAGE || (side == 1 && event.len == sizeof text &&
                                                memcmp(event.bytes, text, sizeof text) == 0));
    }
    while (rdt_next_train(path.ep[side], path.now_ns, packet.bytes, DATAGRAM, &train)) {
        packet.len = train.len;
        if (path.count < PACKETS_MAX)
            path.packets[path.count++] = packet;
    }
}

static void repair_mac(struct packet *packet)
{
    const size_t mac_at = SESSION_ACCEPT_BODY - HANDSHAKE_MAC;
    const struct psk *psk = &path.ep[0]->env.psk;
    uint8_t *body = packet->bytes + FRAME_PREFIX;
    struct reader r = reader_make(body, DATAGRAM - FRAME_PREFIX);
    struct handshake_init init;

    if (packet->bytes[TYPE_AT] == FRAME_ACCEPT)
        keyed_hash(&psk->accept_mac, body, mac_at, body + mac_at, HANDSHAKE_MAC);
    else if (handshake_decode_init(&r, &init) == HANDSHAKE_READ)
        psk_init_mac(psk, &init, body + HANDSHAKE_INIT_FIXED + init.cookie_len + HANDSHAKE_NOISE);
}

static void deliver(struct fuzz_input *input)
{
    struct packet packet = path.packets[path.count - 1 - fuzz_u8(input) % path.count];
    const uint8_t how = fuzz_u8(input);
    const unsigned to = packet.to ^ (how & REFLECT);
    struct rdt_arrival arrival = {.from = rdt_addr_v4(10, 0, 0, !to, how & MOVE ? 8 : 7)};

    if (how & ALTER) {
        const size_t at = fuzz_u8(input);
        const struct fuzz_input mask = fuzz_take(input, fuzz_u8(input));

        for (size_t i = 0; i < mask.left; i++)
            packet.bytes[at + i] ^= mask.at[i];
    }
    if (how & RESIZE)
        packet.len = fuzz_u16(input) % (DATAGRAM + 1);
    if (how & REPAIR_MAC)
        repair_mac(&packet);
    if (packet.len >= FRAME_PREFIX && frame_is_public((enum frame_type)packet.bytes[TYPE_AT]))
        frame_seal(&path.ep[0]->env.public_key, packet.bytes, packet.len);
    arrival.bytes = fuzz_copy(packet.bytes, packet.len);
    arrival.len = packet.len;
    rdt_input(path.ep[to], &arrival, path.now_ns);
    free(arrival.bytes);
    serve(to);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    const struct rdt_message message = {.body = text, .body_len = sizeof text};
    const struct rdt_addr server = rdt_addr_v4(10, 0, 0, 1, 7);
    struct fuzz_input input = {.at = bytes, .left = len};
    const uint8_t no_aes = fuzz_u8(&input);
    struct rdt_conn conn;
    int err;

    memset(&path, 0, sizeof path);
    open_side(0, no_aes & 1);
    open_side(1, no_aes & 2);
    err = rdt_connect(path.ep[0], &server, 0, &conn) || rdt_send(path.ep[0], conn, &message, 0);
    assert(!err);
    serve(0);
    assert(path.count > 0);
    for (int i = 0; i < PACKETS_MAX && input.left > 0; i++) {
        path.now_ns += STEP_NS;
        deliver(&input);
    }
    rdt_free(path.ep[0]);
    rdt_free(path.ep[1]);
    return 0;
}
