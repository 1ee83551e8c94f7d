/* SPDX-License-Identifier: MIT */
#include "rdt/core/recovery/rate.h"

#include "suite.h"

static const uint64_t ms = 1000000;

struct bench {
    struct rate rate;
    struct sent_record records[32];
};

static void send(struct bench *b, size_t i, uint64_t now_ns, uint64_t in_flight_before)
{
    b->records[i] = (struct sent_record){.seq = i, .sent_ns = now_ns, .bytes = 1000};
    rate_on_sent(&b->rate, &b->records[i], in_flight_before);
}

static struct rate_sample ack(struct bench *b, size_t i, uint64_t now_ns, uint64_t min_rtt_ns)
{
    struct rate_sample sample = {.rate_bps = 0};

    rate_on_acked(&b->rate, &b->records[i], &sample, now_ns);
    rate_finish(&b->rate, &sample, min_rtt_ns);
    return sample;
}

/* Ten packets a millisecond apart through a path of 5 ms: a million bytes a second. */
START_TEST(rate__is_what_arrives_in_a_round_trip)
{
    struct bench b = {.records = {{0}}};
    struct rate_sample sample = {.rate_bps = 0};

    rate_init(&b.rate);
    for (size_t i = 0; i < 5; i++)
        send(&b, i, i * ms, i * 1000);
    for (size_t i = 0; i < 10; i++) {
        sample = ack(&b, i, (i + 5) * ms, 5 * ms);
        if (i + 5 < 10)
            send(&b, i + 5, (i + 5) * ms, 4000);
    }
    ck_assert_uint_eq(sample.rate_bps, 1000000);
    ck_assert_uint_eq(sample.acked_bytes, 1000);
    ck_assert(!sample.app_limited);
}
END_TEST

/* The receiver acknowledged a second's worth at once: the pace of sending is what counts. */
START_TEST(rate__lumps_of_acknowledgements_do_not_inflate_it)
{
    struct bench b = {.records = {{0}}};
    struct rate_sample sample = {.rate_bps = 0};

    rate_init(&b.rate);
    for (size_t i = 0; i < 10; i++)
        send(&b, i, i * 100 * ms, i * 1000);
    for (size_t i = 0; i < 10; i++)
        rate_on_acked(&b.rate, &b.records[i], &sample, 905 * ms);
    rate_finish(&b.rate, &sample, 5 * ms);
    ck_assert_uint_le(sample.rate_bps, 10000 * 1000 / 900);
}
END_TEST

START_TEST(rate__interval_below_the_shortest_round_trip_is_no_sample)
{
    struct bench b = {.records = {{0}}};

    rate_init(&b.rate);
    send(&b, 0, 0, 0);
    ck_assert_uint_eq(ack(&b, 0, 3 * ms, 5 * ms).rate_bps, 0);
    send(&b, 1, 10 * ms, 0);
    ck_assert_uint_eq(ack(&b, 1, 10 * ms, 0).rate_bps, 0);
}
END_TEST

START_TEST(rate__an_idle_sender_says_so)
{
    struct bench b = {.records = {{0}}};

    rate_init(&b.rate);
    rate_on_app_limited(&b.rate, 0);
    send(&b, 0, 0, 0);
    send(&b, 1, 0, 1000);
    ck_assert(ack(&b, 0, 5 * ms, 0).app_limited);
    send(&b, 2, 5 * ms, 1000);
    ck_assert(ack(&b, 1, 6 * ms, 0).app_limited);
    ck_assert(!ack(&b, 2, 10 * ms, 0).app_limited);
}
END_TEST

/* Eight packets at once after a pause, 2 ms apart when they come: what they say of the path is not
 * their bytes by the round trip. */
START_TEST(rate__a_short_train_is_measured_by_itself)
{
    struct bench b = {.records = {{0}}};
    struct rate_sample sample = {.rate_bps = 0};

    rate_init(&b.rate);
    for (size_t i = 0; i < 8; i++)
        send(&b, i, 0, i * 1000);
    for (size_t i = 0; i < 8; i++)
        sample = ack(&b, i, (100 + 2 * i) * ms, 100 * ms);
    ck_assert_uint_eq(sample.rate_bps, 500000);
    /* Not when all but the first come in a lump. */
    for (size_t i = 8; i < 16; i++)
        send(&b, i, 500 * ms, (i - 8) * 1000);
    ack(&b, 8, 600 * ms, 100 * ms);
    for (size_t i = 9; i < 16; i++)
        sample = ack(&b, i, 602 * ms, 100 * ms);
    ck_assert_uint_lt(sample.rate_bps, 100000);
}
END_TEST

/* A word that left in the pause before does not make the train a slow one. */
START_TEST(rate__a_word_under_way_is_no_part_of_a_train)
{
    struct bench b = {.records = {{0}}};
    struct rate_sample sample = {.rate_bps = 0};

    rate_init(&b.rate);
    send(&b, 0, 0, 0);
    rate_on_app_limited(&b.rate, 1000);
    for (size_t i = 1; i < 9; i++)
        send(&b, i, 50 * ms, i * 1000);
    ack(&b, 0, 100 * ms, 100 * ms);
    for (size_t i = 1; i < 9; i++)
        sample = ack(&b, i, (148 + 2 * i) * ms, 100 * ms);
    ck_assert_uint_eq(sample.train_bytes, 7000);
    ck_assert_uint_eq(sample.train_bps, 500000);
}
END_TEST

/* Both sides send at once: the first acknowledgements wait behind the peer's data, and come in a
 * lump with those that find it gone.  That is no path of ten times the rate. */
START_TEST(rate__a_train_whose_acknowledgements_were_held_up)
{
    struct bench b = {.records = {{0}}};
    struct rate_sample sample = {.rate_bps = 0};

    rate_init(&b.rate);
    for (size_t i = 0; i < 16; i++)
        send(&b, i, 0, i * 1000);
    for (size_t i = 0; i < 16; i++)
        sample = ack(&b, i, 130 * ms + i * 7 * ms / 15, 100 * ms);
    ck_assert_uint_le(sample.train_bps, 15000 * 1000 / 37);
    ck_assert(!sample.is_stretched);
}
END_TEST

/* What is sent slower than the path is says nothing of it; what comes out slower than it left does,
 * though the program has no more to send. */
START_TEST(rate__a_train_is_stretched_by_the_path)
{
    for (unsigned sent_ms = 0; sent_ms <= 2; sent_ms++) {
        struct bench b = {.records = {{0}}};
        struct rate_sample sample = {.rate_bps = 0};

        rate_init(&b.rate);
        for (size_t i = 0; i < 32; i++)
            send(&b, i, i * sent_ms * ms, i * 1000);
        for (size_t i = 0; i < 32; i++)
            sample = ack(&b, i, (100 + 2 * i) * ms, 100 * ms);
        ck_assert_int_eq(sample.is_stretched, sent_ms < 2);
    }
}
END_TEST

START_TEST(rate__arithmetic_does_not_overflow)
{
    ck_assert_uint_eq(rate_per_second(1000, ms), 1000000);
    ck_assert_uint_eq(rate_per_second(UINT64_MAX, 1), UINT64_MAX);
    ck_assert_uint_eq(rate_per_second(UINT64_MAX, 1000000000), UINT64_MAX);
    ck_assert_uint_eq(rate_bytes_in(1000000000000, 1000000000), 1000000000000);
    ck_assert_uint_eq(rate_bytes_in(UINT64_MAX, UINT64_MAX), UINT64_MAX);
    ck_assert_uint_eq(rate_time_of(125000000, 1250), 10000);
    ck_assert_uint_eq(rate_time_of(1, UINT64_MAX), UINT64_MAX);
    /* 2^40 bytes in an hour, exact to a millionth */
    ck_assert_uint_le(rate_per_second((uint64_t)1 << 40, 3600 * 1000 * ms) - 305419896, 305);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        rate__is_what_arrives_in_a_round_trip,
        rate__lumps_of_acknowledgements_do_not_inflate_it,
        rate__interval_below_the_shortest_round_trip_is_no_sample,
        rate__an_idle_sender_says_so,
        rate__a_short_train_is_measured_by_itself,
        rate__a_word_under_way_is_no_part_of_a_train,
        rate__a_train_whose_acknowledgements_were_held_up,
        rate__a_train_is_stretched_by_the_path,
        rate__arithmetic_does_not_overflow,
    };

    return SUITE_MAIN(argc, argv, "rate", tests);
}
