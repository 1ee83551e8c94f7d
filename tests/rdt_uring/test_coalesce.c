/* SPDX-License-Identifier: MIT */
/* Which traffic the driver pauses for, in virtual time. */
#include "rdt/uring/coalesce.h"

#include <check.h>

enum { FULL = 1472, SOCKET = 4 << 20, WAKE_NS = 48000, MS = 1000000, SECOND = 1000 * MS };

struct traffic {
    uint64_t duration_ns;
    uint64_t datagram_ns; /* 12000 is 1 Gbit/s */
    uint64_t window;      /* datagrams sent before the sender waits for us; 0: no limit */
    size_t tail_len;      /* of a datagram that ends each group; 0: none */
    uint64_t socket_bytes;
};

static uint64_t rtt_ns;
static uint64_t wakes, collected_max; /* of the latest play; the second in bytes */

/* Returns the time spent in pauses. */
static uint64_t play(struct coalesce *c, const struct traffic *t)
{
    uint64_t paused_ns = 0;

    coalesce_init(c, t->socket_bytes);
    coalesce_set_rtt(c, rtt_ns);
    wakes = collected_max = 0;
    for (uint64_t now = SECOND; now < SECOND + t->duration_ns; wakes++) {
        const bool pauses = coalesce_on_sleep(c, now);
        const uint64_t end = now + (pauses ? c->pause_ns : WAKE_NS);
        const uint64_t count = end / t->datagram_ns - now / t->datagram_ns;

        for (uint64_t i = 0; i < count && (t->window == 0 || i < t->window); i++)
            coalesce_on_datagrams(c, FULL, FULL);
        if (t->tail_len)
            coalesce_on_datagrams(c, t->tail_len, FULL);
        if (pauses && count * FULL > collected_max)
            collected_max = count * FULL;
        paused_ns += pauses ? end - now : 0;
        now = end;
    }
    return paused_ns;
}

static void set_up(void)
{
    rtt_ns = 0;
}

START_TEST(coalesce__a_gigabit_stream_is_collected_until_it_ends)
{
    struct coalesce c;

    ck_assert_uint_gt(play(&c, &(struct traffic){SECOND, 12000, 0, 0, SOCKET}), 900ull * MS);
    ck_assert(coalesce_is_active(&c));
    ck_assert(!coalesce_on_sleep(&c, 2ull * SECOND + MS));
}
END_TEST

START_TEST(coalesce__a_stream_of_100_mbit_is_collected)
{
    struct coalesce c;

    ck_assert_uint_gt(play(&c, &(struct traffic){SECOND, 120000, 0, 0, SOCKET}), 900ull * MS);
}
END_TEST

START_TEST(coalesce__a_sender_that_waits_for_us_loses_under_one_percent)
{
    struct coalesce c;

    ck_assert_uint_lt(play(&c, &(struct traffic){SECOND, 12000, 4, 0, SOCKET}), SECOND / 100);
}
END_TEST

static const struct traffic exempt[] = {
    {2ull * MS, 12000, 0, 0, SOCKET}, /* a short message */
    {SECOND, 12000, 4, 100, SOCKET},  /* requests and replies */
    {SECOND, 240000, 0, 0, SOCKET},   /* 50 Mbit/s */
    {SECOND, 1200, 0, 0, SOCKET},     /* 10 Gbit/s */
    {SECOND, 12000, 0, 0, 64 << 10},  /* a small socket */
};

START_TEST(coalesce__other_traffic_is_never_delayed)
{
    struct coalesce c;

    ck_assert_uint_eq(play(&c, &exempt[_i]), 0);
    rtt_ns = 20ull * MS;
    ck_assert_uint_eq(play(&c, &exempt[_i]), 0);
}
END_TEST

START_TEST(coalesce__a_long_path_wakes_less_often)
{
    const struct traffic stream = {SECOND, 48000, 0, 0, SOCKET};
    struct coalesce c;

    play(&c, &stream);
    const uint64_t short_wakes = wakes;

    rtt_ns = 40ull * MS;
    play(&c, &stream);
    ck_assert_uint_lt(2 * wakes, short_wakes);
    ck_assert_uint_le(c.pause_ns, rtt_ns / 32);
    rtt_ns = SECOND;
    play(&c, &stream);
    ck_assert_uint_le(c.pause_ns, 2ull * MS);
}
END_TEST

START_TEST(coalesce__a_long_pause_fits_into_the_socket)
{
    enum { SMALL_SOCKET = 212992 };
    struct coalesce c;

    rtt_ns = 100ull * MS;
    ck_assert_uint_gt(play(&c, &(struct traffic){SECOND, 24000, 0, 0, SMALL_SOCKET}), 800ull * MS);
    ck_assert_uint_le(collected_max, SMALL_SOCKET / 4);
}
END_TEST

START_TEST(coalesce__a_short_path_shortens_the_next_pause)
{
    struct coalesce c;

    rtt_ns = 100ull * MS;
    play(&c, &(struct traffic){100ull * MS, 120000, 0, 0, SOCKET});
    ck_assert(coalesce_is_active(&c));
    coalesce_set_rtt(&c, 50000);
    ck_assert_uint_eq(c.pause_ns, COALESCE_PAUSE_MIN_NS);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("coalesce");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tc, set_up, NULL);
    tcase_add_test(tc, coalesce__a_long_path_wakes_less_often);
    tcase_add_test(tc, coalesce__a_long_pause_fits_into_the_socket);
    tcase_add_test(tc, coalesce__a_short_path_shortens_the_next_pause);
    tcase_add_test(tc, coalesce__a_gigabit_stream_is_collected_until_it_ends);
    tcase_add_test(tc, coalesce__a_sender_that_waits_for_us_loses_under_one_percent);
    tcase_add_test(tc, coalesce__a_stream_of_100_mbit_is_collected);
    tcase_add_loop_test(tc, coalesce__other_traffic_is_never_delayed, 0,
                        sizeof exempt / sizeof exempt[0]);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
