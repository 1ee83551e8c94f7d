/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <gradwire/stages.h>

#include <math.h>
#include <string.h>

enum { LAYERS = 7, RANKS = 6, TRIED = 3, SEEDS = 60 };

static struct gradwire_layer layers[LAYERS];
static struct gradwire_capacity ranks[RANKS];
static double seconds[RANKS * LAYERS];
static struct gradwire_link_cost links[RANKS * RANKS];
static struct gradwire_stage_problem problem;
static struct gradwire_stage_plan plan;

/* Equal layers of 100 bytes and 1 s, on ranks that can each hold all. */
static void arrange(int32_t rank_count, uint32_t flags)
{
    for (int i = 0; i < LAYERS; i++)
        layers[i] = (struct gradwire_layer){.state = 100, .message = 1, .may_cut = 1};
    for (int i = 0; i < RANKS; i++)
        ranks[i] = (struct gradwire_capacity){.free = 1000, .overhead = 1};
    for (int i = 0; i < RANKS * LAYERS; i++)
        seconds[i] = 1;
    memset(links, 0, sizeof links);
    problem = (struct gradwire_stage_problem){sizeof problem, LAYERS, rank_count, 1000, flags,
                                              layers,         ranks,  seconds,    links};
}

static double draw(uint32_t *state, uint32_t limit)
{
    *state = *state * 1664525 + 1013904223;
    return (*state >> 16) % limit;
}

struct cost {
    double missing;
    double slowest;
};

static struct cost cost_of(const struct gradwire_stage *stages)
{
    struct cost cost = {0};

    for (const struct gradwire_stage *stage = stages; stage < stages + TRIED; stage++) {
        double memory = 0, time = 0;

        for (int i = stage->first; i < stage->end; i++) {
            memory += layers[i].state;
            time += seconds[stage->rank * LAYERS + i];
        }
        cost.missing += fmax(0, memory - ranks[stage->rank].free);
        cost.slowest = fmax(cost.slowest, time);
    }
    return cost;
}

static struct cost brute_force(void)
{
    static const int32_t orders[][TRIED] = {{0, 1, 2}, {0, 2, 1}, {1, 0, 2},
                                            {1, 2, 0}, {2, 0, 1}, {2, 1, 0}};
    struct cost best = {INFINITY, INFINITY};

    for (int32_t i = 0; i < 6 * LAYERS * LAYERS; i++) {
        const int32_t *order = orders[i % 6], a = i / 6 % LAYERS, b = i / 6 / LAYERS;

        if (a == 0 || b <= a || !layers[a - 1].may_cut || !layers[b - 1].may_cut)
            continue;
        const struct cost own = cost_of((struct gradwire_stage[]){
            {order[0], 0, a, 1}, {order[1], a, b, 1}, {order[2], b, LAYERS, 1}});

        if (own.missing < best.missing ||
            (own.missing == best.missing && own.slowest < best.slowest))
            best = own;
    }
    return best;
}

START_TEST(stages__lack_as_little_as_brute_force_and_are_nearly_as_fast)
{
    uint32_t state = (uint32_t)_i;

    arrange(TRIED, 0);
    layers[(int)draw(&state, LAYERS)].may_cut = 0;
    for (int i = 0; i < LAYERS; i++)
        layers[i].state = draw(&state, 100);
    for (int i = 0; i < TRIED; i++)
        ranks[i].free = draw(&state, 350);
    for (int i = 0; i < TRIED * LAYERS; i++)
        seconds[i] = 1 + draw(&state, 9);
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    const struct cost best = brute_force(), own = cost_of(plan.stages);

    ck_assert_double_eq(plan.missing, best.missing);
    ck_assert_double_eq(own.missing, best.missing);
    /* The sum of three eighth powers bounds their maximum to within 3^(1/8), or 1.15. */
    ck_assert(best.missing > 0 || own.slowest <= 1.15 * best.slowest);
}
END_TEST

START_TEST(stages__a_slow_rank_stands_by_unless_its_memory_is_needed)
{
    const int32_t count = _i ? RANKS : 2;

    arrange(count, GRADWIRE_STAGES_STAND_BY);
    for (int i = 0; i < LAYERS; i++)
        seconds[i] = 50;
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    ck_assert_int_eq(plan.stage_count, count - 1);
    ck_assert_double_eq(plan.memory[0], 0);
    for (int i = 1; i < count; i++)
        ranks[i].free = _i ? 100 : 500;
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    ck_assert_double_eq(plan.missing, 0);
    ck_assert_double_eq(plan.memory[0], 200);
}
END_TEST

START_TEST(stages__a_tied_first_layer_is_on_the_last_rank)
{
    arrange(2, GRADWIRE_STAGES_TIED);
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    ck_assert_int_eq(plan.stage_count, 3);
    ck_assert_int_eq(plan.stages[0].end, 1);
    ck_assert_int_eq(plan.stages[0].rank, plan.stages[2].rank);
    ck_assert_double_eq(plan.memory[0] + plan.memory[1], 700);
}
END_TEST

START_TEST(stages__memory_follows_the_device)
{
    arrange(1, 0);
    layers[0] = (struct gradwire_layer){.trainable = 30, .largest = 5, .kept = 8, .peak = 9};
    ranks[0] = (struct gradwire_capacity){.free = 600, .reserve = 7, .overhead = 2, .copies = 1};
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    ck_assert_double_eq(plan.missing, 7 + 2 * 8 + 30);
}
END_TEST

static void assert_refused(const char *text)
{
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_EINVAL);
    ck_assert_ptr_nonnull(strstr(gradwire_last_error(), text));
}

START_TEST(stages__bad_problems_are_named)
{
    arrange(2, GRADWIRE_STAGES_TIED);
    layers[0].may_cut = 0;
    assert_refused("at most 1 parts");
    problem.flags |= GRADWIRE_STAGES_STAND_BY;
    ck_assert_int_eq(gradwire_plan_stages(&problem, &plan), GRADWIRE_OK);
    seconds[1] = NAN;
    assert_refused("size or time");
    problem.links = NULL;
    assert_refused("NULL");
    problem.flags = 4;
    assert_refused("flags");
    problem.rank_count = 0;
    assert_refused("0 ranks");
    ck_assert_int_eq(gradwire_plan_stages(NULL, &plan), GRADWIRE_EINVAL);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("stages");
    TCase *tcase = tcase_create("stages");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, stages__lack_as_little_as_brute_force_and_are_nearly_as_fast, 0,
                        SEEDS);
    tcase_add_loop_test(tcase, stages__a_slow_rank_stands_by_unless_its_memory_is_needed, 0, 2);
    tcase_add_test(tcase, stages__a_tied_first_layer_is_on_the_last_rank);
    tcase_add_test(tcase, stages__memory_follows_the_device);
    tcase_add_test(tcase, stages__bad_problems_are_named);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed != 0;
}
