/* SPDX-License-Identifier: MIT */
/*
 * Runs of datagrams are written and read together, and bodies may move.  The oracle for a run is an
 * endpoint that handles the same datagrams one by one.
 */
#include "rdt/core/util/prng.h"
#include "rdt/core/wire/frame.h"
#include "sim_pair.h"
#include "suite.h"

enum {
    BUF_BYTES = 65536,
    MESSAGES = 6,
    BODY_MAX = 400000,
    HEAD_LEN = 32,
    STEPS_MAX = 20000,
    STEP_NS = 100000,
    VARIANTS = 32,
};

enum { HAS_KEY = 1, IS_FIFO = 2, HAS_PADDING = 4, IS_UPDATE = 8, HAS_HEAD = 16 };

static const size_t body_lens[MESSAGES] = {65000, BODY_MAX, 30001, 300000, 9, 65504};
static const uint8_t key[RDT_KEY_BYTES] = {1};

struct pair {
    struct rdt_endpoint *ep[2]; /* 0 connects and sends */
    struct rdt_conn conn[2];
    unsigned variant;
    bool takes_trains;
    bool takes_runs;         /* with rdt_take_segments */
    size_t segment_events;   /* RDT_EV_SEGMENT */
    size_t segments_len;     /* of all segments */
    unsigned damage_percent; /* of trains */
    uint64_t random;
    uint64_t now_ns;
    uint64_t wire_hash; /* of all datagrams so far */
    unsigned received, released;
    uint8_t landings[MESSAGES][HEAD_LEN + BODY_MAX];
};

static struct pair pairs[2];
static uint8_t messages[MESSAGES][HEAD_LEN + BODY_MAX], buf[BUF_BYTES], wire[2 * BUF_BYTES];

static struct rdt_addr address(int side)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(1 + side), 7000);
}

static size_t head_len(const struct pair *p)
{
    return p->variant & HAS_HEAD ? HEAD_LEN : 0;
}

/* Copies a train to `wire`, perhaps with one datagram lost, repeated, corrupt or late. */
static size_t damage(struct pair *p, const struct rdt_train *train)
{
    const size_t len = train->segment_len, count = train->len / len;

    memcpy(wire, buf, train->len);
    if (count < 3 || prng_splitmix64(&p->random) % 100 >= p->damage_percent) {
        return train->len;
    }
    const size_t at = prng_splitmix64(&p->random) % (count - 1) * len;

    switch (prng_splitmix64(&p->random) % 4) {
    case 0:
        memcpy(wire + at, buf + at + len, train->len - at - len);
        return train->len - len;
    case 1:
        memcpy(wire + at + len, buf + at, train->len - at);
        return train->len + len;
    case 2:
        wire[at + prng_splitmix64(&p->random) % (prng_splitmix64(&p->random) % 2 ? len : 64)] ^= 1;
        return train->len;
    default:
        memcpy(wire + at, buf + at + len, len);
        memcpy(wire + at + len, buf + at, len);
        return train->len;
    }
}

static void on_segment(struct pair *p, const struct rdt_event *event)
{
    size_t stride = 0;
    const size_t more = p->takes_runs ? rdt_take_segments(p->ep[1], &stride) : 0;

    for (size_t i = 0; i <= more; i++) {
        memcpy(p->landings[event->tag] + event->offset + i * event->len,
               event->segment + i * stride, event->len);
        p->segments_len += event->len;
    }
    p->segment_events++;
}

static void on_event(struct pair *p, int side, const struct rdt_event *event);

/* Segments may point into what was taken, but not after their events. */
static void input_batch(struct pair *p, int side, struct rdt_arrival batch, size_t segment_len)
{
    while (batch.len > 0) {
        const size_t len = rdt_input_train(p->ep[side], &batch, segment_len, p->now_ns);

        ck_assert(len == batch.len || rdt_has_segments(p->ep[side]));
        for (struct rdt_event event;
             rdt_has_segments(p->ep[side]) && rdt_next_event(p->ep[side], &event);) {
            on_event(p, side, &event);
        }
        batch.bytes = (uint8_t *)memset(batch.bytes, 0, len) + len;
        batch.len -= len;
    }
}

static void deliver(struct pair *p, int from, const struct rdt_train *train)
{
    const size_t len = damage(p, train);
    struct rdt_arrival arrival = {
        .from = address(from), .local = train->to, .bytes = wire, .len = len, .ecn = train->ecn};

    if (p->takes_trains) {
        input_batch(p, !from, arrival, train->segment_len);
        return;
    }
    for (size_t at = 0; at < len; at += arrival.len) {
        arrival.bytes = wire + at;
        arrival.len = len - at < train->segment_len ? len - at : train->segment_len;
        rdt_input(p->ep[!from], &arrival, p->now_ns);
    }
}

static void on_event(struct pair *p, int side, const struct rdt_event *event)
{
    ck_assert_int_ne(event->kind, RDT_EV_CLOSED);
    if (event->kind == RDT_EV_CONNECTED) {
        p->conn[side] = event->conn;
    } else if (event->kind == RDT_EV_RELEASED) {
        p->released++;
    } else if (event->kind == RDT_EV_OFFER) {
        const struct rdt_landing landing = {
            .buf = p->landings[event->tag], .cap = event->len, .tag = event->tag};

        ck_assert_int_eq(rdt_post(p->ep[side], event->conn, &landing, p->now_ns), 0);
    } else if (event->kind == RDT_EV_SEGMENT) {
        on_segment(p, event);
    } else if (event->kind == RDT_EV_MESSAGE) {
        const uint8_t *bytes = event->bytes ? event->bytes : p->landings[event->tag];

        ck_assert_uint_eq(event->len, head_len(p) + body_lens[event->tag]);
        ck_assert(sim_matches(bytes, event->len, event->tag));
        p->received++;
        if (event->pooled) {
            rdt_release(p->ep[side], event->bytes, p->now_ns);
        }
    }
}

static void step(struct pair *p)
{
    struct rdt_event event;
    struct rdt_train train;

    p->now_ns += STEP_NS;
    for (int side = 0; side < 2; side++) {
        if (rdt_deadline(p->ep[side]) <= p->now_ns) {
            rdt_on_timeout(p->ep[side], p->now_ns);
        }
        while (rdt_next_event(p->ep[side], &event)) {
            on_event(p, side, &event);
        }
        while (rdt_next_train(p->ep[side], p->now_ns, buf, sizeof buf, &train)) {
            for (size_t at = 0; at < train.len; at += train.segment_len) {
                const size_t left = train.len - at;

                p->wire_hash = frame_hash(
                    buf + at, left < train.segment_len ? left : train.segment_len, p->wire_hash);
            }
            deliver(p, side, &train);
        }
    }
}

/* `config` has what the test varies beyond `variant`. */
static void open_pair(struct pair *p, unsigned variant, struct rdt_config config)
{
    const struct rdt_addr server = address(1);

    memset(p, 0, offsetof(struct pair, landings));
    p->variant = variant;
    p->now_ns = SIM_S(1);
    p->random = suite_seed(variant);
    config.size = sizeof config;
    config.connections_max = 1;
    config.datagram_max = variant & HAS_PADDING ? 1452 : 1472;
    config.datagram_fixed = true;
    config.send_fifo = variant & IS_FIFO;
    config.key = variant & HAS_KEY ? key : NULL;
    for (int side = 0; side < 2; side++) {
        config.listen = side == 1;
        memset(config.entropy, side + 1, sizeof config.entropy);
        ck_assert_int_eq(rdt_open(&p->ep[side], &config), 0);
    }
    ck_assert_int_eq(rdt_connect(p->ep[0], &server, p->now_ns, &p->conn[0]), 0);
    for (int i = 0; i < 50; i++) {
        step(p);
    }
    ck_assert_uint_ne(p->conn[1].generation, 0);
}

static void close_pair(struct pair *p)
{
    rdt_free(p->ep[0]);
    rdt_free(p->ep[1]);
}

static void send_message(struct pair *p, unsigned idx)
{
    const struct rdt_message message = {.head = messages[idx],
                                        .head_len = head_len(p),
                                        .body = messages[idx] + head_len(p),
                                        .body_len = body_lens[idx],
                                        .kind = p->variant & IS_UPDATE ? RDT_UPDATE : RDT_DATA,
                                        .tag = idx,
                                        .user = messages[idx]};

    sim_fill(messages[idx], head_len(p) + body_lens[idx], idx);
    ck_assert_int_eq(rdt_send(p->ep[0], p->conn[0], &message, p->now_ns), 0);
}

static void finish(struct pair *p, unsigned count)
{
    for (int i = 0; i < STEPS_MAX && (p->received < count || p->released < count); i++) {
        step(p);
    }
    ck_assert_uint_eq(p->received, count);
    ck_assert_uint_eq(p->released, count);
}

static void transfer_all(struct pair *p)
{
    for (unsigned idx = 0; idx < MESSAGES; idx++) {
        send_message(p, idx);
    }
    finish(p, MESSAGES);
}

static void expect_same_and_close(void)
{
    ck_assert_uint_eq(pairs[0].wire_hash, pairs[1].wire_hash);
    for (int side = 0; side < 2; side++) {
        struct rdt_stats stats[2] = {{.size = sizeof *stats}, {.size = sizeof *stats}};

        for (int i = 0; i < 2; i++) {
            ck_assert_int_eq(rdt_conn_stats(pairs[i].ep[side], pairs[i].conn[side], &stats[i]), 0);
        }
        ck_assert_mem_eq(&stats[0], &stats[1], sizeof *stats);
    }
    close_pair(&pairs[0]);
    close_pair(&pairs[1]);
}

START_TEST(runs__a_damaged_batch_has_the_effect_of_its_datagrams)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        for (int i = 0; i < 2; i++) {
            open_pair(&pairs[i], variant, (struct rdt_config){.receive_buffer_bytes = 8 << 20});
            pairs[i].takes_trains = i == 1;
            pairs[i].damage_percent = 40;
            transfer_all(&pairs[i]);
        }
        expect_same_and_close();
    }
}
END_TEST

START_TEST(runs__report_each_byte_once_as_segments)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        for (int i = 0; i < 2; i++) {
            struct pair *p = &pairs[i];
            size_t len = 0;

            open_pair(p, variant | IS_FIFO, (struct rdt_config){.receive_buffer_bytes = 8 << 20});
            memset(p->landings, 0, sizeof p->landings);
            p->takes_trains = true;
            p->takes_runs = i == 1;
            p->damage_percent = 40;
            for (unsigned idx = 0; idx < MESSAGES; idx++) {
                const struct rdt_landing landing = {.tag = idx, .segments = true};

                ck_assert_int_eq(rdt_post(p->ep[1], p->conn[1], &landing, p->now_ns), 0);
                len += head_len(p) + body_lens[idx];
            }
            transfer_all(p);
            ck_assert_uint_eq(p->segments_len, len);
        }
        ck_assert_uint_lt(2 * pairs[1].segment_events, pairs[0].segment_events);
        expect_same_and_close();
    }
}
END_TEST

/* The window or the share is the limit, so a run must stop before the datagram that reports it. */
START_TEST(runs__are_the_datagrams_that_would_be_sent_alone)
{
    for (unsigned round = 0; round < 2 * VARIANTS; round++) {
        const bool has_share = round >= VARIANTS;

        for (int i = 0; i < 2; i++) {
            open_pair(&pairs[i], round % VARIANTS | IS_FIFO,
                      (struct rdt_config){.cc = RDT_CC_FIXED,
                                          .fixed_window = has_share ? 1 << 20 : 100000,
                                          .receive_buffer_bytes = has_share ? 150000 : UINT64_MAX,
                                          .no_ecn = true,
                                          .train_segments_max = i == 0 ? 1 : 44});
            transfer_all(&pairs[i]);
        }
        expect_same_and_close();
    }
}
END_TEST

/* Counts the datagrams of the next train that begin with a chunk of this message. */
static unsigned count_in_train(struct pair *p, uint64_t tag)
{
    enum { TAG_AT = FRAME_PREFIX + 16 };
    struct rdt_train train;
    unsigned count = 0;

    ck_assert(rdt_next_train(p->ep[0], p->now_ns, buf, sizeof buf, &train));
    for (size_t at = train.segment_len; at < train.len; at += train.segment_len) {
        count += memcmp(buf + at + TAG_AT, &tag, sizeof tag) == 0;
    }
    return count;
}

START_TEST(runs__prolong_a_turn_only_among_long_messages)
{
    const struct rdt_config config = {.cc = RDT_CC_FIXED, .receive_buffer_bytes = UINT64_MAX};
    struct pair *p = &pairs[0];

    open_pair(p, 0, config);
    send_message(p, 1);
    send_message(p, 3);
    ck_assert_uint_eq(count_in_train(p, 1), 43);
    close_pair(p);

    open_pair(p, 0, config);
    send_message(p, 1);
    send_message(p, 2);
    ck_assert_uint_ge(count_in_train(p, 2), 20);
    close_pair(p);
}
END_TEST

START_TEST(move_body__frees_the_old_memory_even_for_retransmissions)
{
    static uint8_t moved[BODY_MAX];
    struct pair *p = &pairs[0];
    struct rdt_train train;

    open_pair(p, HAS_HEAD, (struct rdt_config){.size = 0});
    send_message(p, 0);
    ck_assert(rdt_next_train(p->ep[0], p->now_ns, buf, sizeof buf, &train)); /* it is lost */
    memcpy(moved, messages[0] + HEAD_LEN, body_lens[0]);
    ck_assert_int_eq(rdt_move_body(p->ep[0], p->conn[0], moved, moved), RDT_EINVAL);
    ck_assert_int_eq(rdt_move_body(p->ep[0], p->conn[0], messages[0], NULL), RDT_EINVAL);
    ck_assert_int_eq(rdt_move_body(p->ep[0], (struct rdt_conn){0}, messages[0], moved), RDT_ECONN);
    ck_assert_int_eq(rdt_move_body(p->ep[0], p->conn[0], messages[0], moved), 0);
    memset(messages[0], 0, sizeof messages[0]);
    finish(p, 1);
    ck_assert_int_eq(rdt_move_body(p->ep[0], p->conn[0], messages[0], moved), RDT_EINVAL);
    close_pair(p);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {runs__a_damaged_batch_has_the_effect_of_its_datagrams,
                                  runs__report_each_byte_once_as_segments,
                                  runs__are_the_datagrams_that_would_be_sent_alone,
                                  runs__prolong_a_turn_only_among_long_messages,
                                  move_body__frees_the_old_memory_even_for_retransmissions};

    return SUITE_MAIN(argc, argv, "runs", tests);
}
