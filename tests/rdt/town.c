/* SPDX-License-Identifier: MIT */
/*
 * Endpoints that come and go; see town.h.
 */
#include "town.h"

#include "usual.h"

#include "rdt/core/wire/handshake.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum {
    MAIL_MAX = 4096,
    RECORD_MAX = 1024,
    TURNS_MAX = 10000,
};

static uint8_t body[1 << 20];

static const uint8_t server_key[32] = "what the server is known by ...";
static const uint8_t client_key[32] = "what the client is known by ...";

struct town *town_make(void)
{
    struct town *town = calloc(1, sizeof *town);

    ck_assert_ptr_nonnull(town);
    town->mail = calloc(MAIL_MAX, sizeof *town->mail);
    town->record = calloc(RECORD_MAX, sizeof *town->record);
    ck_assert_ptr_nonnull(town->mail);
    ck_assert_ptr_nonnull(town->record);
    for (unsigned i = 0; i < TOWN_PARTIES; i++) {
        town->party[i].addr = rdt_addr_v4(10, 0, 0, (uint8_t)(1 + i), 7000);
        town->party[i].config = (struct rdt_config){.size = sizeof(struct rdt_config),
                                                    .listen = i == SERVER,
                                                    .connections_max = 8,
                                                    .datagram_max = 1452,
                                                    .datagram_fixed = true,
                                                    .pool_bytes = 1 << 20};
    }
    return town;
}

void town_free(struct town *town)
{
    for (unsigned i = 0; i < TOWN_PARTIES; i++)
        rdt_free(town->party[i].ep);
    free(town->mail);
    free(town->record);
    free(town);
}

void town_start(struct town *town, unsigned idx)
{
    struct party *p = &town->party[idx];

    ck_assert_ptr_null(p->ep);
    memset(p->config.entropy, (int)++town->next_entropy, sizeof p->config.entropy);
    usual_config(&p->config);
    ck_assert_int_eq(rdt_open(&p->ep, &p->config), 0);
}

void town_kill(struct town *town, unsigned idx)
{
    rdt_free(town->party[idx].ep);
    town->party[idx].ep = NULL;
}

static uint64_t clock_of(const struct town *town, const struct party *p)
{
    return town->now_ns + p->clock_ns;
}

void town_connect(struct town *town, unsigned from, unsigned to)
{
    struct party *p = &town->party[from];

    ck_assert_int_eq(rdt_connect(p->ep, &town->party[to].addr, clock_of(town, p), &p->conn), 0);
}

void town_say(struct town *town, unsigned from, size_t len)
{
    struct party *p = &town->party[from];
    const struct rdt_message message = {.body = body, .body_len = len};

    ck_assert_uint_le(len, sizeof body);
    ck_assert_int_eq(rdt_send(p->ep, p->conn, &message, clock_of(town, p)), 0);
}

/* ---------- one instant ---------- */

static struct party *party_at(struct town *town, const struct rdt_addr *addr)
{
    for (unsigned i = 0; i < TOWN_PARTIES; i++)
        if (rdt_addr_equal(&town->party[i].addr, addr))
            return &town->party[i];
    return NULL;
}

static void take_events(struct town *town, struct party *p)
{
    struct rdt_event event;

    while (rdt_next_event(p->ep, &event)) {
        switch (event.kind) {
        case RDT_EV_CONNECTED:
            p->connected++;
            p->connected_ns = town->now_ns;
            p->conn = event.conn;
            break;
        case RDT_EV_MESSAGE:
            p->messages++;
            rdt_release(p->ep, event.bytes, clock_of(town, p));
            break;
        case RDT_EV_RELEASED:
            p->released += event.status == RDT_OK;
            break;
        case RDT_EV_SEGMENT:
        case RDT_EV_CANCELLED:
            break;
        case RDT_EV_CLOSED:
            p->closed++;
            p->closed_ns = town->now_ns;
            p->reason = event.reason;
            p->version = event.version;
            p->closed_conn = event.conn;
            p->closed_peer = event.peer;
            break;
        case RDT_EV_MOVED:
            p->moved++;
            ck_assert(party_at(town, &event.peer));
            break;
        case RDT_EV_OFFER:
        case RDT_EV_WRITABLE:
            break;
        }
    }
}

static void post(struct town *town, const struct letter *letter)
{
    const struct party *to = party_at(town, &letter->to);

    if (town->lost_type == letter->bytes[8] + 1u ||
        (town->on_letter && !town->on_letter(town, letter)))
        return;
    if (!to) {
        town->letters_to_strangers++;
        town->bytes_to_strangers += letter->len;
        if (letter->len > town->longest_to_strangers)
            town->longest_to_strangers = letter->len;
        return;
    }
    if (town->is_recording && to == &town->party[SERVER] && town->record_count < RECORD_MAX)
        town->record[town->record_count++] = *letter;
    ck_assert_uint_lt(town->mail_count, MAIL_MAX);
    town->mail[(town->mail_first + town->mail_count++) % MAIL_MAX] = *letter;
}

static bool send(struct town *town, struct party *p)
{
    static uint8_t buf[65536];
    struct rdt_train train;
    bool any = false;

    while (rdt_next_train(p->ep, clock_of(town, p), buf, sizeof buf, &train)) {
        any = true;
        for (size_t at = 0; at < train.len; at += train.segment_len) {
            const size_t left = train.len - at;
            struct letter letter = {.due_ns = town->now_ns + TOWN_DELAY_NS,
                                    .from = p->addr,
                                    .to = train.to,
                                    .source = train.local,
                                    .is_batched = train.len > train.segment_len};

            letter.len = left < train.segment_len ? left : train.segment_len;
            memcpy(letter.bytes, buf + at, letter.len);
            post(town, &letter);
        }
    }
    return any;
}

static bool deliver(struct town *town)
{
    bool any = false;

    while (town->mail_count > 0 && town->mail[town->mail_first].due_ns <= town->now_ns) {
        struct letter *letter = &town->mail[town->mail_first];
        struct party *to = party_at(town, &letter->to);
        struct rdt_arrival arrival = {
            .from = letter->from, .local = letter->to, .bytes = letter->bytes, .len = letter->len};

        town->mail_first = (town->mail_first + 1) % MAIL_MAX;
        town->mail_count--;
        any = true;
        if (to && to->ep)
            rdt_input(to->ep, &arrival, clock_of(town, to));
    }
    return any;
}

static uint64_t deadline_of(const struct party *p)
{
    const uint64_t at = p->ep ? rdt_deadline(p->ep) : UINT64_MAX;

    if (at == UINT64_MAX)
        return at;
    return at > p->clock_ns ? at - p->clock_ns : 0;
}

static bool instant(struct town *town)
{
    bool any = deliver(town);

    for (unsigned i = 0; i < TOWN_PARTIES; i++) {
        struct party *p = &town->party[i];

        if (!p->ep)
            continue;
        if (deadline_of(p) <= town->now_ns) {
            rdt_on_timeout(p->ep, clock_of(town, p));
            any = true;
        }
        take_events(town, p);
        any = send(town, p) || any;
    }
    return any;
}

void town_run(struct town *town, uint64_t for_ns)
{
    const uint64_t until_ns = town->now_ns + for_ns;

    for (;;) {
        uint64_t next = until_ns;
        int turns = 0;

        while (instant(town))
            ck_assert_int_lt(++turns, TURNS_MAX);
        if (town->now_ns == until_ns)
            return;
        if (town->mail_count > 0 && town->mail[town->mail_first].due_ns < next)
            next = town->mail[town->mail_first].due_ns;
        for (unsigned i = 0; i < TOWN_PARTIES; i++)
            if (deadline_of(&town->party[i]) < next)
                next = deadline_of(&town->party[i]);
        town->now_ns = next;
    }
}

void town_throw(struct town *town, unsigned idx, const struct rdt_addr *from, const void *bytes,
                size_t len)
{
    struct party *p = &town->party[idx];
    uint8_t copy[TOWN_BYTES];
    struct rdt_arrival arrival = {.from = *from, .local = p->addr, .bytes = copy, .len = len};

    memcpy(copy, bytes, len);
    rdt_input(p->ep, &arrival, clock_of(town, p));
}

struct rdt_stats town_stats(const struct town *town, unsigned idx)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(town->party[idx].ep, &stats);
    return stats;
}

struct town *town_open(enum rdt_cookies cookies)
{
    struct town *town = town_make();

    town->party[SERVER].config.cookies = cookies;
    memcpy(town->party[SERVER].config.reset_key, server_key, sizeof server_key);
    memcpy(town->party[CLIENT].config.reset_key, client_key, sizeof client_key);
    town->now_ns = TOWN_MS(1);
    town_start(town, CLIENT);
    town_start(town, SERVER);
    return town;
}

struct town *town_open_connected(enum rdt_cookies cookies)
{
    struct town *town = town_open(cookies);

    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town->party[CLIENT].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    return town;
}

size_t town_write_init(uint8_t bytes[TOWN_BYTES], uint64_t nonce, uint32_t version)
{
    const struct frame frame = {.type = FRAME_INIT};
    struct handshake_init init = {
        .cid = (uint32_t)nonce | 1,
        .limits = {.credit = 1 << 20, .message_max = 65536, .messages = 16, .datagram_max = 1452}};
    struct writer w = writer_make(bytes + FRAME_PREFIX, TOWN_BYTES - FRAME_PREFIX);
    struct frame_key key;

    store_le64(init.nonce, nonce);
    handshake_encode_init(&w, &init, HANDSHAKE_PAD_SMALL);
    store_le32(bytes + FRAME_PREFIX, version);
    frame_encode(&frame, bytes);
    frame_key_init_public(&key);
    frame_seal(&key, bytes, HANDSHAKE_PAD_SMALL);
    return HANDSHAKE_PAD_SMALL;
}
