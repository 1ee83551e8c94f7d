/* SPDX-License-Identifier: MIT */
/* What a member concludes from the time that its link and its micro-batches take. */
#include <lib/src/elastic/link_rate.h>
#include <lib/src/elastic/pacing.h>
#include <lib/src/elastic/timing.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

enum { BUCKETS = 16, ROUNDS = 20, LATENCY_MAX = 4 };

struct round {
    double steps;
    size_t most_ahead; /* buckets that were taken, but not finished */
};

/* The link carries so many buckets during a step, as far as they were taken `latency` steps ago. */
static struct round run_round(struct pacing *pacing, double capacity, size_t latency)
{
    struct round result = {.steps = 0};
    size_t taken = 0, taken_at[LATENCY_MAX + 1] = {0}; /* by age */
    double carried = 0;

    while (carried < BUCKETS) {
        if (result.steps > 0)
            pacing_on_step(pacing, (size_t)carried, taken, BUCKETS);
        taken = pacing_due(pacing, BUCKETS) > taken ? pacing_due(pacing, BUCKETS) : taken;
        if (taken - (size_t)carried > result.most_ahead)
            result.most_ahead = taken - (size_t)carried;
        for (size_t age = LATENCY_MAX; age > 0; age--)
            taken_at[age] = taken_at[age - 1];
        taken_at[0] = taken;
        carried = fmin(carried + capacity, (double)taken_at[latency]);
        result.steps++;
    }
    pacing_on_round(pacing, BUCKETS);
    return result;
}

START_TEST(pacing__keeps_the_link_busy_with_few_buckets)
{
    static const double capacities[] = {0.125, 0.5, 1, 2, 4, 16, 1000};
    const double capacity = capacities[_i];
    struct pacing pacing = {.flow = 0};
    struct round last = {.steps = 0};

    for (int i = 0; i < ROUNDS; i++) /* the link's speed changes */
        last = run_round(&pacing, i < ROUNDS / 2 ? 1 / capacity : capacity, 0);
    ck_assert_double_eq(last.steps, ceil(BUCKETS / capacity));
    ck_assert_double_le((double)last.most_ahead, 2 * capacity + 3);
    ck_assert(pacing_has_turns(&pacing, BUCKETS) == (capacity < BUCKETS));
}
END_TEST

START_TEST(pacing__waits_for_the_latency_once_a_round)
{
    static const double capacities[] = {0.5, 2, 16};
    const double capacity = capacities[_i % 3];
    const size_t latency = 1 + (size_t)_i / 3;
    struct pacing pacing = {.flow = 0};
    struct round last = {.steps = 0};

    for (int i = 0; i < ROUNDS; i++)
        last = run_round(&pacing, capacity, latency);
    ck_assert_double_eq(last.steps, (double)latency + BUCKETS / capacity);
    ck_assert_double_le((double)last.most_ahead, ((double)latency + 2) * capacity + 3);
}
END_TEST

/* Returns the samples of the largest step.  Every seventh micro-batch is disturbed. */
static uint32_t run_steps(struct elastic_times *times, uint64_t fixed_ns, uint64_t sample_ns,
                          uint32_t micro_batch)
{
    struct timing timing = {.leaves = 0};
    uint32_t largest = 0;

    for (int step = 1; step <= 100; step++) {
        const uint32_t len = timing_next_len(&timing, 2, micro_batch, 100);
        const uint64_t noise_ns = step % 7 == 0 && step < 30 ? 5000000 + fixed_ns : 0;

        ck_assert(step < 10 || len == 2);
        timing_on_leaf(
            &timing, times,
            (struct timed_leaf){.samples = len, .taken_ns = fixed_ns + sample_ns * len + noise_ns});
        largest = len > largest ? len : largest;
    }
    return largest;
}

START_TEST(timing__finds_the_fixed_cost_of_a_micro_batch)
{
    const uint64_t fixed_ns = (const uint64_t[]){0, 4000000, 12000000, 150000000}[_i];
    struct elastic_times times = {.sample_ns = 0};

    ck_assert_uint_eq(run_steps(&times, fixed_ns, 1000000, 16), 4);
    ck_assert(times.is_leaf_measured);
    ck_assert_double_eq_tol((double)times.leaf_ns, (double)fixed_ns, 1e4);
    ck_assert_double_eq_tol(timing_step_ns(&times, 20, 16), 2 * (double)fixed_ns + 20e6, 1e5);
}
END_TEST

START_TEST(timing__never_exceeds_the_micro_batch)
{
    struct elastic_times times = {.sample_ns = 0};

    ck_assert_uint_eq(run_steps(&times, 4000000, 1000000, 2), 2);
    ck_assert_uint_eq(times.leaf_ns, 0);
    ck_assert(!times.is_leaf_measured);
    ck_assert_double_eq_tol(timing_step_ns(&times, 2, 2), 6e6, 1e4);
}
END_TEST

START_TEST(timing__a_hang_counts_little_and_long_samples_fully)
{
    const uint64_t second_ns = 1000000000;
    struct elastic_times times = {.sample_ns = 0};
    struct timing timing = {.leaves = 0};

    for (int step = 0; step < 200; step++) {
        const uint64_t delay_ns = step == 10 ? 600 : step > 20 && step % 10 == 9 ? 40 : 0;

        timing.is_pass_new = step == 5;
        timing_on_leaf(
            &timing, &times,
            (struct timed_leaf){.samples = 1,
                                .taken_ns = 1000000 + (step == 5 ? 30 : delay_ns) * second_ns});
        timing_on_step(&timing, &times, 1000);
        if (step <= 20)
            ck_assert_uint_le(times.excess_ns, step < 10 ? 0 : 6 * second_ns);
    }
    ck_assert_uint_gt(times.excess_ns, 39 * second_ns);
}
END_TEST

START_TEST(link_rate__is_not_lowered_by_waits_for_a_cpu)
{
    const uint64_t true_rate = 1000000000;
    struct link_rate rate = {.bytes_per_s = true_rate / 50}; /* the probe had to wait too */

    for (int i = 0; i < 30; i++) {
        const uint64_t seen = i % 3 == 0 ? true_rate : true_rate / 50;

        link_rate_on_exchange(&rate, (struct link_sample){.bytes = 1 << 20, .bytes_per_s = seen});
        ck_assert_uint_eq(rate.bytes_per_s, true_rate);
    }
}
END_TEST

START_TEST(link_rate__is_not_lowered_by_the_latency_of_small_exchanges)
{
    const struct link_sample one_round_trip = {
        .bytes = 50000, .bytes_per_s = 500000, .rtt_ns = 100000000, .wait_ns = 100000000};
    struct link_rate rate = {.bytes_per_s = 100000000};

    for (int i = 0; i < 10; i++)
        link_rate_on_exchange(&rate, one_round_trip);
    ck_assert_uint_eq(rate.bytes_per_s, 100000000);
}
END_TEST

START_TEST(link_rate__stays_within_the_range_of_a_report)
{
    struct link_rate rate;

    link_rate_set(&rate, UINT64_C(14368000000000001));
    ck_assert_uint_lt(rate.bytes_per_s, UINT64_C(1) << 50);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("pace");
    TCase *tcase = tcase_create("pace");

    tcase_add_loop_test(tcase, pacing__keeps_the_link_busy_with_few_buckets, 0, 7);
    tcase_add_loop_test(tcase, pacing__waits_for_the_latency_once_a_round, 0, 3 * LATENCY_MAX);
    tcase_add_loop_test(tcase, timing__finds_the_fixed_cost_of_a_micro_batch, 0, 4);
    tcase_add_test(tcase, timing__never_exceeds_the_micro_batch);
    tcase_add_test(tcase, timing__a_hang_counts_little_and_long_samples_fully);
    tcase_add_test(tcase, link_rate__is_not_lowered_by_waits_for_a_cpu);
    tcase_add_test(tcase, link_rate__is_not_lowered_by_the_latency_of_small_exchanges);
    tcase_add_test(tcase, link_rate__stays_within_the_range_of_a_report);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
