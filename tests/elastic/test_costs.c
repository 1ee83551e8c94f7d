/* SPDX-License-Identifier: MIT */
/* Dividing a step by its samples' costs, and measuring a member's speed by them. */
#include <lib/src/elastic/cost_fit.h>
#include <lib/src/elastic/options.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

enum { LEN_MAX = 300, SEEDS = 60, MILLISECOND = 1000000 };

/* Divides as each member does, checks that they agree, and returns the cost of rank 0's share. */
static float divide(struct elastic_view *view, const float *costs, uint32_t len, bool has_pairs)
{
    uint32_t uses[LEN_MAX] = {0}, leaves = 0;
    struct division division;
    float first_cost = 0;

    ck_assert(division_open(&division, costs, len, len));
    for (view->rank = 0; view->rank < view->size; view->rank++) {
        uint64_t samples[LEN_MAX];

        for (uint32_t i = 0; i < len; i++)
            samples[i] = len + i; /* of the second epoch */
        division_follow_view(&division, view);
        const struct division_share share =
            division_choose_own(&division, (struct division_step){samples, len, has_pairs});

        ck_assert_uint_eq(share.leaf, leaves);
        ck_assert(!has_pairs || share.len != 1 || len == 1);
        leaves += share.len > 0;
        for (uint32_t i = 0; i < share.len; i++) {
            uses[samples[i] - len]++;
            first_cost += view->rank == 0 ? costs[samples[i] - len] : 0;
        }
    }
    for (uint32_t i = 0; i < len; i++)
        ck_assert_uint_eq(uses[i], 1);
    division_close(&division);
    return first_cost;
}

START_TEST(division__gives_each_sample_to_one_member)
{
    const uint64_t seed = (uint64_t)_i;
    const uint32_t len = 1 + (uint32_t)(hash_mix(seed, 0) % (seed % 3 ? 12 : LEN_MAX));
    struct elastic_view view = {.size = 1 + (uint32_t)(hash_mix(seed, 1) % ELASTIC_MEMBERS_MAX)};
    float costs[LEN_MAX];

    for (uint32_t i = 0; i < len; i++)
        costs[i] = exp2f((float)(hash_mix(seed + SEEDS, i) % (seed + 1)));
    for (uint32_t rank = 0; rank < view.size; rank++) {
        const uint64_t random = hash_mix(seed, 2 + rank);

        view.members[rank].speed =
            (struct elastic_speed){.unit_time = 1 + (uint32_t)(random % ELASTIC_UNIT_TIME_MAX),
                                   .fixed_cost = (uint32_t)(random >> (32 + seed % 32))};
    }
    divide(&view, costs, len, seed % 2);
}
END_TEST

START_TEST(division__improves_on_the_most_expensive_first)
{
    struct elastic_view view = {.size = 2, .members = {{.speed = {1, 0}}, {.speed = {1, 0}}}};

    ck_assert_float_eq(divide(&view, (const float[]){2, 3, 2, 3, 2}, 5, false), 6);
}
END_TEST

START_TEST(division__follows_speeds_and_fixed_costs)
{
    const float costs[] = {1, 1, 1, 1, 1, 1, 1, 1};
    struct elastic_view view = {.size = 2, .members = {{.speed = {1, 0}}, {.speed = {3, 0}}}};

    ck_assert_float_eq(divide(&view, costs, 8, false), 6);
    view.members[0].speed.fixed_cost = 4 * ELASTIC_MEAN_COST;
    ck_assert_float_eq(divide(&view, costs, 8, false), 5);
}
END_TEST

/* Each task is a number of mean samples and its milliseconds. */
static void check_fit(const uint64_t (*tasks)[2], size_t count, double sample_ms, double fixed_ms)
{
    struct cost_fit fit = {.is_warm = false};

    for (size_t i = 0; i < count; i++)
        cost_fit_add(&fit,
                     (struct timed_task){(double)tasks[i][0], (double)tasks[i][1] * MILLISECOND});
    cost_fit_guess(&fit);
    ck_assert_double_eq_tol((double)cost_fit_sample_ns(&fit) / MILLISECOND, sample_ms, 1e-3);
    ck_assert_double_eq_tol(fit.fixed_cost * sample_ms, fixed_ms, 1e-3);
}

START_TEST(cost_fit__ignores_the_compiling_of_each_size)
{
    check_fit(
        (const uint64_t[][2]){
            {8, 9000}, {8, 216}, {10, 7000}, {6, 8000}, {10, 220}, {6, 212}, {10, 220}},
        7, 2, 200);
}
END_TEST

START_TEST(cost_fit__finds_the_fixed_cost_despite_a_slow_first_task)
{
    check_fit((const uint64_t[][2]){{1, 9000}, {1, 60}, {2, 70}}, 3, 10, 50);
}
END_TEST

START_TEST(cost_fit__keeps_the_speed_of_a_shrinking_share)
{
    check_fit((const uint64_t[][2]){{8, 130}, {8, 130}, {8, 130}, {4, 90}, {3, 80}, {1, 60}}, 6, 10,
              50);
}
END_TEST

/* A share of four samples takes 200 ms, half of it fixed, with a standard deviation of 8 %. */
START_TEST(cost_fit__errs_low_in_noise_and_improves_with_time)
{
    enum { RUNS = 200 };
    const int tasks = _i == 0 ? 9 : 70;
    uint32_t too_high = 0, covered = 0;
    double mean_part = 0;

    for (uint64_t run = 0; run < RUNS; run++) {
        struct cost_fit fit = {.is_warm = false};

        for (int i = 0; i < tasks; i++) {
            const double cost = i % 2 == 0 ? 5 : 3;
            const double uniform =
                (double)(hash_mix(hash_mix(1, run), (uint64_t)i) >> 11) * 0x1p-53;

            cost_fit_add(
                &fit, (struct timed_task){cost, (100e6 + 25e6 * cost) * (0.86 + 0.28 * uniform)});
        }
        const double part = fit.fixed_cost / (fit.fixed_cost + 4);

        too_high += part > 0.6;
        covered += part <= 0.5 && 0.5 <= part + fit.doubt;
        mean_part += part / RUNS;
    }
    ck_assert_uint_le(too_high, RUNS / 20);
    ck_assert_uint_ge(covered, RUNS * 7 / 10);
    ck_assert_double_gt(mean_part, _i == 0 ? 0.25 : 0.42);
}
END_TEST

START_TEST(cost_fit__ignores_a_pause)
{
    check_fit((const uint64_t[][2]){{8, 80}, {8, 80}, {4, 40}, {8, 80}, {4, 900}}, 5, 10, 0);
}
END_TEST

START_TEST(cost_fit__does_not_take_slowing_down_for_a_fixed_cost)
{
    check_fit((const uint64_t[][2]){{8, 80}, {8, 80}, {8, 160}, {8, 160}, {4, 80}, {4, 80}}, 6, 20,
              0);
}
END_TEST

START_TEST(options__refuse_bad_costs)
{
    const float costs[] = {1, 2, 0, NAN, INFINITY};
    const struct gradwire_pass passes[] = {
        {.samples = 2, .batch = 1, .costs = costs, .costs_count = 1},
        {.samples = 1, .batch = 1, .costs = costs},
        {.samples = 1, .batch = 1, .costs_count = 1},
        {.samples = 1, .batch = 1, .costs = costs, .costs_count = 3},
        {.samples = 1, .batch = 1, .costs = costs + 3, .costs_count = 1},
        {.samples = 1, .batch = 1, .costs = costs + 4, .costs_count = 1},
        {.samples = 1, .batch = 1, .costs = costs, .costs_count = 1, .own_data = 1},
        {.samples = 1, .batch = ELASTIC_COSTS_BATCH_MAX + 1, .costs = costs, .costs_count = 1}};

    for (size_t i = 0; i < sizeof passes / sizeof *passes; i++) {
        struct gradwire_pass pass = passes[i];
        struct division division;

        pass.size = sizeof pass;
        ck_assert_int_eq(options_read_costs(&division, &pass), GRADWIRE_EINVAL);
        ck_assert_ptr_nonnull(strstr(gradwire_last_error(), "costs"));
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("costs");
    TCase *tcase = tcase_create("costs");

    tcase_add_loop_test(tcase, division__gives_each_sample_to_one_member, 0, SEEDS);
    tcase_add_test(tcase, division__improves_on_the_most_expensive_first);
    tcase_add_test(tcase, division__follows_speeds_and_fixed_costs);
    tcase_add_test(tcase, cost_fit__finds_the_fixed_cost_despite_a_slow_first_task);
    tcase_add_test(tcase, cost_fit__keeps_the_speed_of_a_shrinking_share);
    tcase_add_test(tcase, cost_fit__ignores_the_compiling_of_each_size);
    tcase_add_test(tcase, cost_fit__ignores_a_pause);
    tcase_add_test(tcase, cost_fit__does_not_take_slowing_down_for_a_fixed_cost);
    tcase_add_test(tcase, options__refuse_bad_costs);
    tcase_add_loop_test(tcase, cost_fit__errs_low_in_noise_and_improves_with_time, 0, 2);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
