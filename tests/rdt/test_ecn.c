/* SPDX-License-Identifier: MIT */
#include "rdt/core/wire/ecn.h"

#include "suite.h"

static uint64_t next_seq;

/* One train of tracked datagrams; says whether it is marked. */
static bool send(struct ecn *ecn, unsigned count)
{
    const uint8_t bits = ecn_begin_train(ecn);

    for (unsigned i = 0; i < count; i++, next_seq++)
        ck_assert_int_eq(ecn_on_sent(ecn, true), bits != 0);
    ecn_end_train(ecn);
    ck_assert_uint_eq(bits, bits ? ECN_ECT0 : 0);
    return bits != 0;
}

/* The next block acknowledges so many marked packets and counts so many more. */
static uint32_t ack(struct ecn *ecn, unsigned acked, uint32_t ect0, uint32_t ce)
{
    struct ecn_counts counts = ecn->known;

    for (unsigned i = 0; i < acked; i++)
        ecn_on_acked(ecn, next_seq);
    counts.ect0 += ect0;
    counts.ce += ce;
    return ecn_on_ack(ecn, counts, true, next_seq);
}

static struct ecn open_ecn(bool is_wanted)
{
    struct ecn ecn;

    ecn_init(&ecn, is_wanted);
    next_seq = 0;
    return ecn;
}

static struct ecn open_capable(void)
{
    struct ecn ecn = open_ecn(true);

    ck_assert(send(&ecn, 5));
    ck_assert_uint_eq(ack(&ecn, 5, 5, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
    return ecn;
}

START_TEST(ecn__counts_what_arrives)
{
    struct ecn ecn = open_ecn(true);

    for (uint8_t bits = 0; bits < 4; bits++)
        for (uint8_t i = 0; i <= bits; i++)
            ecn_on_received(&ecn, bits);
    ck_assert_uint_eq(ecn.received.ect0, 3);
    ck_assert_uint_eq(ecn.received.ce, 4);
}
END_TEST

START_TEST(ecn__unwanted_is_never_marked)
{
    struct ecn ecn = open_ecn(false);

    ck_assert(!send(&ecn, 3));
    ck_assert_uint_eq(ack(&ecn, 0, 0, 0), 0);
    ecn_on_path_changed(&ecn, next_seq);
    ck_assert(!send(&ecn, 3));
    ck_assert_uint_eq(ecn.state, ECN_OFF);
}
END_TEST

START_TEST(ecn__marks_few_packets_until_one_is_counted)
{
    struct ecn ecn = open_ecn(true);

    ck_assert(send(&ecn, 9));
    ck_assert(send(&ecn, 30)); /* a train is of one kind */
    ck_assert(!send(&ecn, 1));
    ck_assert_uint_eq(ack(&ecn, 1, 1, 0), 0);
    ck_assert(send(&ecn, 100));
    ck_assert(send(&ecn, 100));
}
END_TEST

START_TEST(ecn__acknowledgements_of_ours_do_not_use_the_test_up)
{
    struct ecn ecn = open_ecn(true);

    for (int i = 0; i < 100; i++) {
        ck_assert_uint_eq(ecn_begin_train(&ecn), ECN_ECT0);
        ck_assert(ecn_on_sent(&ecn, false));
        ecn_end_train(&ecn);
    }
    ck_assert(send(&ecn, 1));
}
END_TEST

START_TEST(ecn__marks_are_told_once)
{
    struct ecn ecn = open_capable();

    send(&ecn, 10);
    ck_assert_uint_eq(ack(&ecn, 4, 3, 1), 1);
    ck_assert_uint_eq(ack(&ecn, 2, 2, 0), 0);
    ck_assert_uint_eq(ack(&ecn, 4, 2, 2), 2);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

START_TEST(ecn__first_packets_may_come_marked)
{
    struct ecn ecn = open_ecn(true);

    send(&ecn, 5);
    ck_assert_uint_eq(ack(&ecn, 5, 0, 5), 5);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

START_TEST(ecn__a_path_that_wipes_marks_off_is_not_marked_on)
{
    struct ecn ecn = open_ecn(true);

    send(&ecn, 5);
    ck_assert_uint_eq(ack(&ecn, 5, 0, 0), 0);
    ck_assert(!send(&ecn, 5));
    ecn = open_capable();
    send(&ecn, 10);
    ck_assert_uint_eq(ack(&ecn, 10, 9, 0), 0); /* later, and one of ten is enough */
    ck_assert(!send(&ecn, 5));
    ck_assert_uint_eq(ack(&ecn, 0, 0, 5), 0); /* nor believed any more */
}
END_TEST

START_TEST(ecn__a_path_that_eats_marked_packets_is_not_marked_on)
{
    struct ecn ecn = open_ecn(true);

    send(&ecn, 3);
    ecn_on_pto(&ecn, false); /* the probe tries without */
    ck_assert(!send(&ecn, 1));
    for (uint64_t seq = 0; seq < 3; seq++)
        ecn_on_lost(&ecn, seq);
    ck_assert_uint_eq(ack(&ecn, 0, 0, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_OFF);
}
END_TEST

START_TEST(ecn__a_loss_or_two_prove_nothing)
{
    struct ecn ecn = open_ecn(true);

    send(&ecn, 10);
    for (uint64_t seq = 0; seq < 9; seq++)
        ecn_on_lost(&ecn, seq);
    ck_assert(!send(&ecn, 1));
    ck_assert_uint_eq(ack(&ecn, 1, 1, 0), 0);
    ck_assert(send(&ecn, 1));
}
END_TEST

START_TEST(ecn__a_peer_that_counts_too_much_is_not_believed)
{
    struct ecn ecn = open_capable();

    send(&ecn, 10);
    ck_assert_uint_eq(ack(&ecn, 10, 5, 6), 0); /* 16 were sent by now, 15 of them counted ... */
    ck_assert_uint_eq(ecn.state, ECN_OFF);
    ecn = open_capable();
    send(&ecn, 10);
    ck_assert_uint_eq(ack(&ecn, 5, 20, (uint32_t)-10), 0); /* counts do not fall */
    ck_assert_uint_eq(ecn.state, ECN_OFF);
}
END_TEST

START_TEST(ecn__an_overtaken_block_is_not_looked_at)
{
    struct ecn ecn = open_capable();
    const struct ecn_counts old = {.ect0 = 1};

    send(&ecn, 10);
    ck_assert_uint_eq(ack(&ecn, 9, 8, 1), 1);
    ecn_on_acked(&ecn, next_seq);
    ck_assert_uint_eq(ecn_on_ack(&ecn, old, false, next_seq), 0);
    ck_assert_uint_eq(ack(&ecn, 0, 1, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

START_TEST(ecn__counts_begin_again_at_their_end)
{
    struct ecn ecn = open_capable();

    ecn.known.ect0 += UINT32_MAX - 10;
    ecn.sent += UINT32_MAX - 10;
    for (int i = 0; i < 5; i++) {
        send(&ecn, 7);
        ck_assert_uint_eq(ack(&ecn, 7, 5, 2), 2);
    }
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

START_TEST(ecn__after_an_outage_the_path_is_tested_again)
{
    struct ecn ecn = open_capable();

    ecn_on_pto(&ecn, false);
    ck_assert(send(&ecn, 2));
    ecn_on_pto(&ecn, false);
    ecn_on_pto(&ecn, true);
    ck_assert(!send(&ecn, 2));
    ck_assert_uint_eq(ack(&ecn, 0, 0, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_TESTING);
    ecn_on_lost(&ecn, 6); /* from before the test */
    ck_assert(send(&ecn, 12));
    ck_assert(!send(&ecn, 1));
    ck_assert_uint_eq(ack(&ecn, 3, 3, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

START_TEST(ecn__another_path_is_another_test)
{
    struct ecn ecn = open_ecn(true);

    send(&ecn, 5);
    ack(&ecn, 5, 0, 0);
    ck_assert_uint_eq(ecn.state, ECN_OFF);
    ecn_on_path_changed(&ecn, next_seq);
    ck_assert(send(&ecn, 5));
    ck_assert_uint_eq(ack(&ecn, 5, 5, 0), 0);
    ck_assert_uint_eq(ecn.state, ECN_CAPABLE);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        ecn__counts_what_arrives,
        ecn__unwanted_is_never_marked,
        ecn__marks_few_packets_until_one_is_counted,
        ecn__acknowledgements_of_ours_do_not_use_the_test_up,
        ecn__marks_are_told_once,
        ecn__first_packets_may_come_marked,
        ecn__a_path_that_wipes_marks_off_is_not_marked_on,
        ecn__a_path_that_eats_marked_packets_is_not_marked_on,
        ecn__a_loss_or_two_prove_nothing,
        ecn__a_peer_that_counts_too_much_is_not_believed,
        ecn__an_overtaken_block_is_not_looked_at,
        ecn__counts_begin_again_at_their_end,
        ecn__after_an_outage_the_path_is_tested_again,
        ecn__another_path_is_another_test,
    };

    return SUITE_MAIN(argc, argv, "ecn", tests);
}
