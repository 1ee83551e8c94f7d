/* SPDX-License-Identifier: MIT */
/*
 * Datagrams under way, and what becomes of them; and time.
 */
#include "play_state.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    TRAINS_MAX = 2000, /* of one side at one instant */
    HEAL_TURNS = 20000,
};

static const uint64_t heal_ns = 40000000000;
static const uint64_t millisecond = 1000000;

/* ---------- the list ---------- */

static void put(struct play *play, unsigned to, const uint8_t *bytes, size_t len)
{
    if (play->flights_count == PLAY_FLIGHTS)
        return; /* lost */
    play->flights[play->flights_count++] =
        (struct play_flight){.bytes = fuzz_copy(bytes, len), .len = len, .to = to};
}

static struct play_flight take(struct play *play, size_t at)
{
    const struct play_flight flight = play->flights[at];

    assert(at < play->flights_count);
    play->flights_count--;
    memmove(&play->flights[at], &play->flights[at + 1], (play->flights_count - at) * sizeof flight);
    return flight;
}

void play_drop_all(struct play *play)
{
    while (play->flights_count > 0)
        free(take(play, play->flights_count - 1).bytes);
}

/* As one would send it from two places; then it is put together after all. */
static bool next_train(struct play *play, unsigned side, struct rdt_train *train)
{
    struct rdt_endpoint *ep = play->sides[side].ep;
    uint8_t *behind;

    if (!rdt_next_train_lent(ep, play->now, play->buf, sizeof play->buf, train))
        return false;
    if (!train->body)
        return true;
    assert(train->body_at + train->body_len <= train->len && train->len <= sizeof play->buf);
    behind = play->buf + train->body_at;
    memmove(behind + train->body_len, behind, train->len - train->body_len - train->body_at);
    memcpy(behind, train->body, train->body_len);
    return true;
}

/* Nobody else is written to, but that his packet belongs to no connection: that takes no hash. */
static bool pull(struct play *play, unsigned side)
{
    struct rdt_train train;

    if (!next_train(play, side, &train))
        return false;
    assert(train.len > 0 && train.len <= sizeof play->buf);
    assert(train.segment_len > 0 && train.segment_len <= train.len);
    for (size_t at = 0; at < train.len; at += train.segment_len) {
        const size_t left = train.len - at;

        if (rdt_addr_equal(&train.to, &play->sides[!side].addr))
            put(play, !side, play->buf + at, left < train.segment_len ? left : train.segment_len);
        else
            assert(play->forges || play->buf[at + 8] == FRAME_RESET);
    }
    return true;
}

void play_pull(struct play *play, unsigned side)
{
    pull(play, side);
}

/* ---------- keys ---------- */

static bool has_key(const struct conn *c)
{
    return c->state != CONN_FREE && c->state != CONN_CONNECTING && c->state != CONN_DEAD;
}

/* Those that come before a connection, or after it, have no key of its own. */
static bool is_public(uint8_t type)
{
    return type == FRAME_RESET || (type >= FRAME_INIT && type != FRAME_CONFIRM);
}

/* The key under which `to` takes a datagram; the public one when it belongs to no connection. */
static const struct frame_key *key_of(const struct play *play, unsigned to, const uint8_t *bytes)
{
    const struct rdt_endpoint *ep = play->sides[to].ep;
    const uint32_t cid = load_le32(bytes + 12);

    for (uint32_t i = 0; i < ep->touched && !is_public(bytes[8]); i++)
        if (ep->conns[i].cid == cid && has_key(&ep->conns[i]))
            return &ep->conns[i].key;
    return &ep->env.public_key;
}

/* Chance, or a clever fuzzer, made the hash right. */
static bool is_authentic(const struct play *play, const struct play_flight *flight)
{
    uint8_t *copy;
    bool right;

    if (flight->len < FRAME_PREFIX)
        return false;
    copy = fuzz_copy(flight->bytes, flight->len);
    right = frame_open(key_of(play, flight->to, copy), copy, flight->len);
    free(copy);
    return right;
}

static void take_segments(struct play *play, unsigned side)
{
    while (rdt_has_segments(play->sides[side].ep))
        play_events(play, side, 1);
}

static void arrive(struct play *play, const struct play_flight *flight, struct rdt_addr from)
{
    const struct rdt_arrival arrival = {
        .from = from, .bytes = flight->bytes, .len = flight->len, .ecn = flight->len % 4};

    if (play->forges || !flight->is_damaged || !is_authentic(play, flight))
        rdt_input(play->sides[flight->to].ep, &arrival, play->now);
    take_segments(play, flight->to);
    free(flight->bytes);
}

static void deliver_at(struct play *play, size_t at)
{
    const struct play_flight flight = take(play, at);

    arrive(play, &flight, play->sides[!flight.to].addr);
}

/* How many of the oldest datagrams GRO could deliver as one batch. */
static unsigned batch_count(const struct play *play, unsigned most)
{
    const struct play_flight *flights = play->flights;
    unsigned count = 0;

    while (count < most && count < play->flights_count && flights[count].to == flights->to &&
           flights[count].len == flights->len && (count + 1) * flights->len <= sizeof play->buf &&
           flights->len > 0 && (play->forges || !flights[count].is_damaged))
        count++;
    return count;
}

static void deliver_batch(struct play *play, unsigned count)
{
    const size_t len = play->flights->len;
    const unsigned to = play->flights->to;
    const struct rdt_arrival arrival = {.from = play->sides[!to].addr,
                                        .bytes = malloc(count * len),
                                        .len = count * len,
                                        .ecn = len % 4};

    assert(arrival.bytes);
    for (unsigned i = 0; i < count; i++) {
        const struct play_flight flight = take(play, 0);

        memcpy((uint8_t *)arrival.bytes + i * len, flight.bytes, len);
        free(flight.bytes);
    }
    for (struct rdt_arrival rest = arrival; rest.len > 0; take_segments(play, to)) {
        const size_t taken = rdt_input_train(play->sides[to].ep, &rest, len, play->now);

        rest.bytes = (uint8_t *)rest.bytes + taken;
        rest.len -= taken;
    }
    free(arrival.bytes);
}

void play_deliver(struct play *play, unsigned count)
{
    while (count > 0 && play->flights_count > 0) {
        const unsigned batch = batch_count(play, count);

        if (batch > 1)
            deliver_batch(play, batch);
        else
            deliver_at(play, 0);
        count -= batch > 1 ? batch : 1;
    }
}

/* ---------- what may happen to a datagram ---------- */

static void seal(const struct play *play, const struct play_flight *flight)
{
    if (flight->len >= FRAME_PREFIX)
        frame_seal(key_of(play, flight->to, flight->bytes), flight->bytes, flight->len);
}

static void change_bytes(struct play *play, struct play_flight *flight, struct fuzz_input *input)
{
    const unsigned edits = 1 + fuzz_u8(input) % 4;

    for (unsigned i = 0; i < edits && flight->len > 0; i++) {
        const size_t at = fuzz_u16(input) % flight->len;

        flight->bytes[at] = (uint8_t)(flight->bytes[at] + fuzz_u8(input));
    }
    flight->is_damaged = true;
    if (play->forges)
        seal(play, flight);
}

/* Keeps SEQ and CID; another TYPE, another body. */
static void change_body(struct play *play, struct play_flight *flight, struct fuzz_input *input)
{
    const uint8_t type = fuzz_u8(input);
    const uint8_t flags = fuzz_u8(input);
    const struct fuzz_input body = fuzz_take(input, fuzz_u8(input));
    uint8_t *bytes;

    if (!play->forges || flight->len < FRAME_PREFIX)
        return;
    bytes = malloc(FRAME_PREFIX + body.left);
    assert(bytes);
    memcpy(bytes, flight->bytes, FRAME_PREFIX);
    free(flight->bytes);
    flight->bytes = bytes;
    flight->len = FRAME_PREFIX + body.left;
    bytes[8] = type;
    bytes[9] = flags;
    if (body.left > 0)
        memcpy(bytes + FRAME_PREFIX, body.at, body.left);
    flight->is_damaged = true;
    seal(play, flight);
}

static void cut(struct play *play, struct play_flight *flight, size_t len)
{
    if (len >= flight->len)
        return;
    flight->len = len;
    flight->is_damaged = true;
    if (play->forges)
        seal(play, flight);
}

void play_disturb(struct play *play, struct fuzz_input *input)
{
    const size_t at = play->flights_count > 0 ? fuzz_u8(input) % play->flights_count : 0;
    struct play_flight *flight = &play->flights[at];
    struct play_flight moved;

    if (play->flights_count == 0)
        return;
    switch (fuzz_u8(input) % 7) {
    case 0:
        free(take(play, at).bytes);
        break;
    case 1:
        put(play, flight->to, flight->bytes, flight->len);
        play->flights[play->flights_count - 1].is_damaged |= flight->is_damaged;
        break;
    case 2:
        moved = take(play, at);
        play->flights[play->flights_count++] = moved;
        break;
    case 3:
        deliver_at(play, at);
        break;
    case 4:
        change_bytes(play, flight, input);
        break;
    case 5:
        cut(play, flight, fuzz_u16(input) % 1500);
        break;
    case 6:
        change_body(play, flight, input);
        break;
    }
}

/* A datagram to a connection of this side that nobody sent. */
void play_make_up(struct play *play, unsigned side, struct fuzz_input *input)
{
    const struct rdt_endpoint *ep = play->sides[side].ep;
    const uint8_t shape = fuzz_u8(input);
    const struct conn *c = &ep->conns[shape % PLAY_CONNS];
    struct frame frame = {.type = fuzz_u8(input), .flags = fuzz_u8(input)};
    struct play_flight flight = {.to = side, .is_damaged = true};
    struct rdt_addr from = play->sides[!side].addr;
    struct fuzz_input body;

    if (shape % PLAY_CONNS < ep->touched) {
        frame.cid = c->cid;
        frame.seq = c->received.end + fuzz_u8(input);
    }
    if (shape & 8)
        frame.seq = fuzz_u64(input);
    if (shape & 16)
        frame.cid = fuzz_u32(input);
    if (shape & 32)
        frame.channel = fuzz_u16(input);
    if (shape & 64)
        from = rdt_addr_v4(10, 9, 9, 9, 9);
    body = fuzz_take(input, fuzz_u8(input));
    flight.len = FRAME_PREFIX + body.left;
    flight.bytes = calloc(1, flight.len);
    assert(flight.bytes);
    frame_encode(&frame, flight.bytes);
    if (body.left > 0)
        memcpy(flight.bytes + FRAME_PREFIX, body.at, body.left);
    if (play->forges)
        seal(play, &flight);
    arrive(play, &flight, from);
}

/* ---------- time ---------- */

static void on_time(struct play *play)
{
    for (unsigned side = 0; side < 2; side++)
        if (rdt_deadline(play->sides[side].ep) <= play->now)
            rdt_on_timeout(play->sides[side].ep, play->now);
}

void play_time(struct play *play, uint64_t ns)
{
    play->now += ns;
    on_time(play);
}

void play_instant(struct play *play)
{
    on_time(play);
    for (unsigned side = 0; side < 2; side++) {
        int trains = 0;

        play_events(play, side, UINT32_MAX);
        play_be_willing(play, side);
        play_events(play, side, UINT32_MAX);
        while (pull(play, side)) {
            assert(++trains < TRAINS_MAX);
            play_deliver(play, PLAY_FLIGHTS);
        }
        play_deliver(play, PLAY_FLIGHTS);
    }
}

void play_skip(struct play *play, uint64_t max_ns)
{
    uint64_t next = play->now + max_ns;

    for (unsigned side = 0; side < 2; side++)
        if (rdt_deadline(play->sides[side].ep) < next)
            next = rdt_deadline(play->sides[side].ep);
    play->now = next > play->now ? next : play->now + 1000;
}

void play_turn(struct play *play, unsigned turns)
{
    for (unsigned i = 0; i < turns; i++) {
        on_time(play);
        for (unsigned side = 0; side < 2; side++) {
            pull(play, side);
            play_deliver(play, PLAY_FLIGHTS);
            play_events(play, side, 4);
        }
        play->now += millisecond;
    }
}

void play_heal(struct play *play)
{
    const uint64_t end = play->now + heal_ns;
    int turns = 0;

    do {
        play_instant(play);
        play_skip(play, 100 * millisecond);
    } while (play->now < end && ++turns < HEAL_TURNS && !play_is_done(play));
    play_instant(play);
    if (!play->forges)
        assert(play_is_done(play));
}
