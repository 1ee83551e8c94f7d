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

/* Returns the time spent in pauses. */
static uint64_t play(struct coalesce *c, const struct traffic *t)
{
    uint64_t paused_ns = 0;

    coalesce_init(c, t->socket_bytes);
    for (uint64_t now = SECOND; now < SECOND + t->duration_ns;) {
        const bool pauses = coalesce_on_sleep(c, now);
        const uint64_t end = now + (pauses ? COALESCE_PAUSE_NS : WAKE_NS);
        const uint64_t count = end / t->datagram_ns - now / t->datagram_ns;

        for (uint64_t i = 0; i < count && (t->window == 0 || i < t->window); i++)
            coalesce_on_datagrams(c, FULL, FULL);
        if (t->tail_len)
            coalesce_on_datagrams(c, t->tail_len, FULL);
        paused_ns += pauses ? end - now : 0;
        now = end;
    }
    return paused_ns;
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
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("coalesce");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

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
