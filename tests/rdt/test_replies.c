/* SPDX-License-Identifier: MIT */
#include "rdt/core/endpoint/replies.h"
#include "suite.h"

enum {
    CONNECTIONS = 1000,
};

static struct frame_key key;
static struct replies replies;
static struct reply memory[CONNECTIONS];
static struct rdt_stats stats;
static uint8_t buf[HANDSHAKE_PAD_SMALL];
static struct rdt_train train;

static void set_up(void)
{
    frame_key_init_public(&key);
    ck_assert_uint_eq(replies_bytes(CONNECTIONS), sizeof memory);
    replies_init(&replies, memory, CONNECTIONS);
    memset(&stats, 0, sizeof stats);
}

static void put(enum reply_kind kind, uint32_t cid, uint64_t now_ns)
{
    const struct reply reply = {.kind = kind, .to = rdt_addr_v4(10, 0, 0, 1, 1), .cid = cid};

    replies_put(&replies, &reply, now_ns);
}

static bool next(void)
{
    return replies_next(&replies, &key, buf, &train, &stats);
}

START_TEST(replies__every_kind_is_small_and_counted)
{
    static const size_t len[] = {HANDSHAKE_ACCEPT_BYTES, 60, 44, RESET_BYTES};
    struct frame frame;

    set_up();
    for (uint32_t kind = REPLY_REFUSAL; kind <= REPLY_RESET; kind++)
        put((enum reply_kind)kind, 100 + kind, 0);
    for (uint32_t kind = REPLY_REFUSAL; kind <= REPLY_RESET; kind++) {
        ck_assert(next());
        ck_assert_uint_eq(train.len, len[kind]);
        ck_assert_uint_eq(train.to.port, 1);
        ck_assert(frame_decode(&frame, buf, train.len));
        ck_assert(frame_is_public((enum frame_type)frame.type));
        ck_assert_uint_eq(frame.cid, 100 + kind);
        ck_assert(frame_open(&key, buf, train.len));
    }
    ck_assert(!next());
    ck_assert_uint_eq(stats.datagrams_sent, 4);
    ck_assert_uint_eq(stats.cookies_sent, 1);
    ck_assert_uint_eq(stats.versions_sent, 1);
    ck_assert_uint_eq(stats.resets_sent, 1);
    ck_assert_uint_lt(RESET_BYTES, RESET_TRIGGER_MIN);
}
END_TEST

START_TEST(replies__what_does_not_fit_is_not_answered)
{
    unsigned count = 0;

    set_up();
    for (uint32_t i = 0; i < 2 * CONNECTIONS; i++)
        put(REPLY_COOKIE, i, 0);
    while (next())
        count++;
    ck_assert_uint_eq(count, CONNECTIONS);
    put(REPLY_COOKIE, 1, 0);
    ck_assert(next());
}
END_TEST

/* VERSION and RESET: one for each connection, then a rate, however long nobody asked before. */
START_TEST(replies__scarce_ones_have_a_rate)
{
    const uint64_t start_ns = 1000 * COOKIE_PERIOD_NS;
    unsigned count = 0;

    set_up();
    for (uint32_t i = 0; i < 100000; i++) {
        put(i % 2 ? REPLY_VERSION : REPLY_RESET, i, start_ns + (uint64_t)i * 10000);
        count += next();
    }
    ck_assert_uint_ge(count, CONNECTIONS + 1000000000u / REPLIES_INTERVAL_NS - 1);
    ck_assert_uint_le(count, CONNECTIONS + 1000000000u / REPLIES_INTERVAL_NS + 1);
}
END_TEST

/* A flight of packets for a connection that is gone: one RESET, and nothing of the rate wasted. */
START_TEST(replies__one_for_a_flight)
{
    set_up();
    for (uint32_t i = 0; i < 1000; i++)
        put(REPLY_RESET, 5, 0);
    put(REPLY_RESET, 6, 0);
    ck_assert(next());
    ck_assert(next());
    ck_assert(!next());
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        replies__every_kind_is_small_and_counted,
        replies__what_does_not_fit_is_not_answered,
        replies__scarce_ones_have_a_rate,
        replies__one_for_a_flight,
    };

    return SUITE_MAIN(argc, argv, "replies", tests);
}
