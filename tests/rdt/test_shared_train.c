/* SPDX-License-Identifier: MIT */
/*
 * Connections with the same peer that have little to say share trains.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "suite.h"

enum {
    COUNT = 60,
    BUF_BYTES = 65536,
};

static const uint64_t start_ns = 1000000000;

struct pair {
    struct rdt_endpoint *ep[2]; /* 0 connects to 1 */
    uint64_t now_ns;
    unsigned trains;
    unsigned datagrams;
};

static struct pair t;
static uint8_t buf[BUF_BYTES];

static struct rdt_addr address(int side)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(1 + side), 7000);
}

/* false: that side has nothing to say. */
static bool carry_train(int side)
{
    struct rdt_train train;

    if (!rdt_next_train(t.ep[side], t.now_ns, buf, sizeof buf, &train))
        return false;
    t.trains++;
    for (size_t at = 0; at < train.len; at += train.segment_len) {
        const size_t left = train.len - at;
        const struct rdt_arrival arrival = {.from = address(side),
                                            .local = train.to,
                                            .bytes = buf + at,
                                            .len = left < train.segment_len ? left
                                                                            : train.segment_len};

        t.datagrams++;
        rdt_input(t.ep[!side], &arrival, t.now_ns);
    }
    return true;
}

static void settle(void)
{
    struct rdt_event event;
    bool any = true;

    while (any) {
        any = false;
        for (int side = 0; side < 2; side++) {
            if (rdt_deadline(t.ep[side]) <= t.now_ns)
                rdt_on_timeout(t.ep[side], t.now_ns);
            while (rdt_next_event(t.ep[side], &event))
                ck_assert_int_ne(event.kind, RDT_EV_CLOSED);
            while (carry_train(side))
                any = true;
        }
    }
}

/* `servers` addresses that the first side thinks are different peers. */
static void open_pair(uint32_t servers)
{
    t = (struct pair){.now_ns = start_ns};
    for (int side = 0; side < 2; side++) {
        struct rdt_config config = {.size = sizeof config,
                                    .listen = side == 1,
                                    .connections_max = COUNT,
                                    .messages_max = 16,
                                    .incoming_max = 16,
                                    .posts_max = 16,
                                    .pool_bytes = 1 << 20,
                                    .cookies = RDT_COOKIES_NEVER};

        memset(config.entropy, side + 1, sizeof config.entropy);
        ck_assert_int_eq(rdt_open(&t.ep[side], &config), 0);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        struct rdt_addr to = address(1);
        struct rdt_conn conn;

        to.port = (uint16_t)(to.port + i % servers);
        ck_assert_int_eq(rdt_connect(t.ep[0], &to, t.now_ns, &conn), 0);
    }
    settle();
    for (uint64_t end = t.now_ns + 100000000; t.now_ns < end; t.now_ns += 1000000)
        settle();
    t.trains = t.datagrams = 0;
}

static void close_pair(void)
{
    rdt_free(t.ep[0]);
    rdt_free(t.ep[1]);
}

/* Lets so much time pass that all of side 0 ask, and all of side 1 answer. */
static void ping_once(void)
{
    t.now_ns = rdt_deadline(t.ep[0]) < rdt_deadline(t.ep[1]) ? rdt_deadline(t.ep[0])
                                                             : rdt_deadline(t.ep[1]);
    settle();
}

/* A train has at most 44 datagrams. */
START_TEST(shared_train__T40_pings_and_answers_share)
{
    open_pair(1);
    ping_once();
    ck_assert_uint_eq(t.datagrams, 2 * COUNT);
    ck_assert_uint_eq(t.trains, 4);
    for (uint32_t i = 0; i < COUNT; i++) {
        ck_assert_uint_eq(t.ep[0]->conns[i].valid_ns, t.now_ns);
        ck_assert_uint_eq(t.ep[1]->conns[i].valid_ns, t.now_ns);
    }
    close_pair();
}
END_TEST

/* A train has one destination. */
START_TEST(shared_train__others_have_their_own)
{
    open_pair(COUNT);
    ping_once();
    ck_assert_uint_eq(t.datagrams, 2 * COUNT);
    ck_assert_uint_ge(t.trains, COUNT + 2);
    close_pair();
}
END_TEST

/* Makes a connection of side 0 owe an acknowledgement of some length. */
static void owe(uint32_t slot, unsigned packets)
{
    struct conn *c = &t.ep[0]->conns[slot];

    while (packets-- > 0)
        ck_assert_int_eq(ranges_add(&c->received, c->received.end), RANGES_NEW);
    c->acker.due = true;
    endpoint_enqueue(t.ep[0], c);
}

static void expect_train(unsigned datagrams, size_t len, size_t segment_len)
{
    struct rdt_train train;

    ck_assert(rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
    ck_assert_uint_eq((train.len + train.segment_len - 1) / train.segment_len, datagrams);
    ck_assert_uint_eq(train.len, len);
    ck_assert_uint_eq(train.segment_len, segment_len);
}

/* A datagram that is longer begins the next train, a shorter one ends its train. */
START_TEST(shared_train__a_longer_one_is_kept)
{
    enum { SHORT = FRAME_PREFIX + ACK_FIXED + 1, LONG = SHORT + 1 };
    struct rdt_train train;

    open_pair(1);
    owe(0, 1);
    owe(1, 200); /* their number takes two bytes */
    owe(2, 200);
    owe(3, 1);
    owe(4, 1);
    expect_train(1, SHORT, SHORT);
    ck_assert_uint_eq(t.ep[0]->held_train.len, LONG);
    expect_train(3, LONG + LONG + SHORT, LONG);
    expect_train(1, SHORT, SHORT);
    ck_assert(!rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
    close_pair();
}
END_TEST

/* Who has a message to send has a train for it. */
START_TEST(shared_train__data_does_not_share)
{
    static const uint8_t body[] = {'a', 'b', 'c'};
    const struct rdt_message message = {.body = body, .body_len = sizeof body};
    struct rdt_train train;

    open_pair(1);
    for (uint32_t i = 0; i < 2; i++) {
        const struct rdt_conn conn = {.slot = i, .generation = t.ep[0]->conns[i].generation};

        ck_assert_int_eq(rdt_send(t.ep[0], conn, &message, t.now_ns), 0);
    }
    for (int i = 0; i < 2; i++) {
        ck_assert(rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
        ck_assert_uint_eq(train.len, train.segment_len);
    }
    ck_assert(!rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
    close_pair();
}
END_TEST

/* An acknowledgement that promises places for messages is long, and joins nobody. */
START_TEST(shared_train__promises_do_not_share)
{
    static uint8_t place[PROMISES_MAX];
    const uint32_t slot = 1;
    const struct rdt_conn conn = {.slot = slot, .generation = 1};
    size_t len[2];

    open_pair(1);
    owe(0, 1);
    for (uint64_t tag = 0; tag < PROMISES_MAX; tag++) {
        const struct rdt_landing landing = {.buf = place, .cap = RDT_MESSAGE_MAX, .tag = tag};

        ck_assert_int_eq(rdt_post(t.ep[0], conn, &landing, t.now_ns), 0);
    }
    owe(slot, 1);
    for (int i = 0; i < 2; i++) {
        struct rdt_train train;

        ck_assert(rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
        ck_assert_uint_eq(train.len, train.segment_len);
        len[i] = train.len;
    }
    ck_assert_uint_eq(len[1], len[0] + PROMISES_MAX * ACK_GRANT);
    close_pair();
}
END_TEST

/* However many strangers want answers, every other train is for connections. */
START_TEST(shared_train__T31_replies_silence_nobody)
{
    struct rdt_train train;

    open_pair(1);
    for (uint32_t i = 0; i < 10; i++) {
        const struct reply reply = {
            .kind = REPLY_REFUSAL, .to = rdt_addr_v4(10, 9, 9, 9, 9), .cid = 1 + i};

        replies_put(&t.ep[0]->replies, &reply, t.now_ns);
    }
    for (uint32_t i = 0; i < 5; i++) {
        owe(i, 1);
        for (int turn = 0; turn < 2; turn++) {
            ck_assert(rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train));
            ck_assert_int_eq(rdt_addr_equal(&train.to, &t.ep[0]->conns[i].peer), turn);
        }
    }
    while (rdt_next_train(t.ep[0], t.now_ns, buf, sizeof buf, &train))
        ;
    ck_assert_uint_eq(t.ep[0]->replies.count, 0);
    close_pair();
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        shared_train__T40_pings_and_answers_share, shared_train__others_have_their_own,
        shared_train__a_longer_one_is_kept,        shared_train__data_does_not_share,
        shared_train__promises_do_not_share,       shared_train__T31_replies_silence_nobody,
    };

    return SUITE_MAIN(argc, argv, "shared_train", tests);
}
