/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <stdlib.h>

#include <cluster/group/packing.h>

enum { MB = 1000000, STEPS_PER_S = 200 };

static uint64_t paying_rate_max; /* It depends on the values. */
static struct packing packing;
static struct rdt_stats stats;

static void start(uint64_t paying_mb_per_s_max)
{
    paying_rate_max = paying_mb_per_s_max * MB;
    packing = (struct packing){.is_allowed = true};
    stats = (struct rdt_stats){.size = sizeof stats};
}

/* Sends for 10 s at one of the rates, and returns the percentage of the time spent packing. */
static int packed_percent(uint64_t unpacked_mb_per_s, uint64_t packed_mb_per_s)
{
    const int steps = 10 * STEPS_PER_S;
    int packed_steps = 0;

    for (int i = 0; i < steps; i++) {
        const bool packs =
            packing.rate_bytes_per_s > 0 && packing.rate_bytes_per_s < paying_rate_max;

        stats.delivery_bytes_per_s = (packs ? packed_mb_per_s : unpacked_mb_per_s) * MB;
        stats.payload_delivered += stats.delivery_bytes_per_s / STEPS_PER_S;
        stats.delivery_ns += 1000000000 / STEPS_PER_S;
        packing_on_stats(&packing, &stats);
        packed_steps += packs;
    }
    return 100 * packed_steps / steps;
}

START_TEST(packing__follows_the_link_although_it_lowers_the_rate_itself)
{
    start(800);
    ck_assert_int_ge(packed_percent(118, 118), 99);
    ck_assert_int_ge(packed_percent(295, 295), 97);
    ck_assert_int_eq(packed_percent(1100, 400), 0);
    ck_assert_int_ge(packed_percent(590, 400), 85);
    ck_assert_int_le(packed_percent(1100, 400), 10);
    ck_assert_int_ge(packed_percent(118, 118), 99);
}
END_TEST

/* These are about the rates of a 2 GHz core on a link of 10 Gbit/s. */
START_TEST(packing__ends_after_a_slow_moment_although_the_core_packs_slowly)
{
    start(390);
    ck_assert_int_ge(packed_percent(118, 118), 99);
    ck_assert_int_eq(packed_percent(476, 290), 0);

    start(390);
    ck_assert_int_ge(packed_percent(118, 118), 99);
    ck_assert_int_eq(packed_percent(476, 188), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("packing");
    TCase *tcase = tcase_create("packing");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, packing__follows_the_link_although_it_lowers_the_rate_itself);
    tcase_add_test(tcase, packing__ends_after_a_slow_moment_although_the_core_packs_slowly);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
