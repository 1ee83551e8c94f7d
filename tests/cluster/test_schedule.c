/* SPDX-License-Identifier: MIT */
#include "random.h"

#include <cluster/schedule/schedule.h>

#include <check.h>
#include <stdlib.h>

/* Leaf by leaf: one behind the other, and only the last may be short. */
static bool leaves_make_up(const struct schedule *schedule, uint64_t step)
{
    struct schedule_step now = schedule_step(schedule, step);
    uint64_t at = now.slice.position;
    bool good = now.leaves >= 1 && now.leaves <= schedule_leaves_max(schedule);

    for (uint32_t leaf = 0; leaf < now.leaves; leaf++) {
        struct slice slice = schedule_leaf(schedule, step, leaf);

        good = good && slice.position == at && slice.count >= 1 && slice.count <= schedule->leaf;
        good = good && (slice.count == schedule->leaf || leaf == now.leaves - 1);
        at += slice.count;
    }
    return good && at == now.slice.position + now.slice.count;
}

/* Walks a whole run: positions must come one after another, each exactly once an epoch. */
static bool walks(const struct schedule *schedule)
{
    uint64_t per_epoch = schedule_epoch_steps(schedule);
    uint64_t used = schedule->drop_last ? schedule->samples / schedule->batch * schedule->batch
                                        : schedule->samples;
    uint64_t at = 0;
    bool good = schedule_steps(schedule) == per_epoch * schedule->epochs;

    for (uint64_t step = 0; step < schedule_steps(schedule); step++) {
        struct schedule_step now = schedule_step(schedule, step);

        good = good && now.epoch == step / per_epoch && now.slice.position == at;
        good = good && now.last_of_epoch == ((step + 1) % per_epoch == 0);
        good = good && now.slice.count <= schedule_gradient_max(schedule);
        good = good && leaves_make_up(schedule, step);
        at += now.slice.count;
        if (now.last_of_epoch) {
            good = good && at == used;
            at = 0;
        }
    }
    return good;
}

START_TEST(schedule__B07_every_position_once_an_epoch)
{
    static const uint64_t samples[] = {1, 2, 31, 64, 97, 256, 1009};
    static const uint32_t sizes[] = {1, 3, 32, 64, 100};

    for (size_t s = 0; s < sizeof samples / sizeof *samples; s++) {
        for (size_t b = 0; b < 5; b++) {
            for (size_t l = 0; l < 5; l++) {
                struct schedule schedule = {
                    .samples = samples[s], .batch = sizes[b], .leaf = sizes[l], .epochs = 2};

                ck_assert(walks(&schedule));
                schedule.drop_last = true;
                ck_assert(walks(&schedule));
            }
        }
    }
}
END_TEST

START_TEST(schedule__random_runs_cover_their_samples)
{
    uint64_t state = random_seed();

    for (int i = 0; i < 300; i++) {
        struct schedule schedule = {.samples = 1 + random_below(&state, 3000),
                                    .batch = 1 + (uint32_t)random_below(&state, 400),
                                    .leaf = 1 + (uint32_t)random_below(&state, 80),
                                    .epochs = 1 + (uint32_t)random_below(&state, 2),
                                    .drop_last = random_below(&state, 2) != 0};

        ck_assert(walks(&schedule));
    }
}
END_TEST

/* ---------- rounds ---------- */

/* The local steps of one worker: one behind the other, none empty, none longer than its part of a
 * batch. */
static bool steps_make_up(const struct schedule *schedule, const struct schedule_work *work)
{
    uint64_t at = work->slice.position;
    bool good = work->steps >= 1;

    for (uint32_t i = 0; i < work->steps; i++) {
        struct slice slice = schedule_local(work, i);

        good = good && slice.position == at && slice.count >= 1;
        good = good && slice.count <= (schedule->batch + schedule->workers - 1) / schedule->workers;
        good = good && slice.count <= schedule_gradient_max(schedule);
        good = good && schedule_pieces(schedule, slice) <= schedule_pieces_max(schedule);
        at += slice.count;
    }
    return good && at == work->slice.position + work->slice.count;
}

/* The workers of a round: one behind the other, and equal but for one sample. */
static bool workers_make_up(const struct schedule *schedule, uint64_t round, uint64_t first)
{
    struct schedule_step now = schedule_step(schedule, round);
    uint64_t at = now.slice.position;
    uint32_t least = now.slice.count / now.leaves;
    bool good = now.leaves >= 1 && now.leaves <= schedule_leaves_max(schedule);

    for (uint32_t worker = 0; worker < now.leaves; worker++) {
        struct schedule_work work = schedule_work(schedule, round, worker);
        struct slice slice = schedule_leaf(schedule, round, worker);

        good = good && work.first == first && work.steps <= schedule->sync_every;
        good = good && slice.position == at && slice.position == work.slice.position;
        good = good && slice.count == work.slice.count;
        good = good && (slice.count == least || slice.count == least + 1);
        good = good && steps_make_up(schedule, &work);
        at += slice.count;
    }
    return good && at == now.slice.position + now.slice.count;
}

/* Walks a run of rounds: every position once an epoch, local steps counted like those of sync. */
static bool rounds_walk(const struct schedule *schedule)
{
    uint64_t batches = schedule_epoch_batches(schedule);
    uint64_t used = schedule->drop_last ? batches * schedule->batch : schedule->samples;
    uint64_t at = 0, first = 0;
    bool good = true;

    for (uint64_t round = 0; round < schedule_steps(schedule); round++) {
        struct schedule_step now = schedule_step(schedule, round);
        uint64_t rest = (now.epoch + 1) * batches - first;

        good = good && now.slice.position == at && workers_make_up(schedule, round, first);
        good = good && now.last_of_epoch == (rest <= schedule->sync_every);
        first += rest < schedule->sync_every ? rest : schedule->sync_every;
        at += now.slice.count;
        if (now.last_of_epoch) {
            good = good && at == used;
            at = 0;
        }
    }
    return good && first == batches * schedule->epochs;
}

START_TEST(schedule__B07_every_position_once_an_epoch_in_rounds_too)
{
    static const uint64_t samples[] = {1, 2, 31, 97, 256, 1009};
    static const uint32_t batches[] = {1, 3, 32, 100};
    static const uint32_t everies[] = {1, 2, 7, 1000};
    static const uint32_t workers[] = {1, 2, 3, 5, 7, 64};

    for (size_t s = 0; s < sizeof samples / sizeof *samples; s++) {
        for (size_t i = 0; i < 4 * 4 * 6; i++) {
            struct schedule schedule = {.samples = samples[s],
                                        .batch = batches[i % 4],
                                        .leaf = 5,
                                        .epochs = 2,
                                        .workers = workers[i / 16],
                                        .sync_every = everies[i / 4 % 4]};

            ck_assert(rounds_walk(&schedule));
            schedule.drop_last = true;
            ck_assert(rounds_walk(&schedule));
        }
    }
}
END_TEST

START_TEST(schedule__rounds_do_not_depend_on_anything_but_the_run)
{
    /* 1009 samples in batches of 100: 11 batches, so rounds of 4, 4 and 3. */
    const struct schedule schedule = {
        .samples = 1009, .batch = 100, .leaf = 32, .epochs = 3, .workers = 4, .sync_every = 4};
    struct schedule_work work = schedule_work(&schedule, 5, 3);

    ck_assert_uint_eq(schedule_steps(&schedule), 9);
    ck_assert_uint_eq(schedule_step(&schedule, 5).slice.position, 800);
    ck_assert_uint_eq(schedule_step(&schedule, 5).slice.count, 209);
    ck_assert(schedule_step(&schedule, 5).last_of_epoch);
    ck_assert_uint_eq(work.first, 11 + 8);
    ck_assert_uint_eq(work.steps, 3);
    ck_assert_uint_eq(work.slice.position, 800 + 53 + 52 + 52);
    ck_assert_uint_eq(work.slice.count, 52);
    ck_assert_uint_eq(schedule_local(&work, 0).count, 18);
    ck_assert_uint_eq(schedule_local(&work, 2).position, 957 + 18 + 17);
    ck_assert_uint_eq(schedule_local(&work, 2).count, 17);
}
END_TEST

START_TEST(schedule__drop_last_of_too_few_samples_leaves_no_step)
{
    struct schedule schedule = {
        .samples = 10, .batch = 11, .leaf = 4, .epochs = 3, .drop_last = true};

    ck_assert_uint_eq(schedule_steps(&schedule), 0);
}
END_TEST

START_TEST(schedule__huge_runs_do_not_wrap)
{
    struct schedule schedule = {
        .samples = UINT64_C(1000000000000000), .batch = 1, .leaf = 1, .epochs = 1000};
    struct schedule_step last = schedule_step(&schedule, schedule_steps(&schedule) - 1);

    ck_assert_uint_eq(schedule_steps(&schedule), UINT64_C(1000000000000000000));
    ck_assert_uint_eq(last.epoch, 999);
    ck_assert_uint_eq(last.slice.position, UINT64_C(999999999999999));
}
END_TEST

START_TEST(schedule__B10_test_samples_are_evaluated_once)
{
    static const uint64_t samples[] = {1, 255, 256, 257, 10007};

    for (size_t s = 0; s < sizeof samples / sizeof *samples; s++) {
        uint64_t at = 0;

        for (uint32_t leaf = 0; leaf < schedule_eval_leaves(samples[s]); leaf++) {
            struct slice slice = schedule_eval_leaf(samples[s], leaf);

            ck_assert_uint_eq(slice.position, at);
            ck_assert_uint_le(slice.count, SCHEDULE_EVAL_LEAF);
            at += slice.count;
        }
        ck_assert_uint_eq(at, samples[s]);
    }
    ck_assert_uint_eq(schedule_eval_leaves(0), 0);
}
END_TEST

START_TEST(schedule__a_thread_has_room_for_leaves_of_both_kinds)
{
    const struct schedule schedule = {.samples = 900, .batch = 64, .leaf = 32, .epochs = 1};

    ck_assert_uint_eq(schedule_leaf_max(&schedule, 0), 32);
    ck_assert_uint_eq(schedule_leaf_max(&schedule, 100), 100);
    ck_assert_uint_eq(schedule_leaf_max(&schedule, UINT64_MAX), SCHEDULE_EVAL_LEAF);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("schedule");
    TCase *tcase = tcase_create("schedule");
    SRunner *runner;
    int failed;

    tcase_add_test(tcase, schedule__B07_every_position_once_an_epoch);
    tcase_add_test(tcase, schedule__random_runs_cover_their_samples);
    tcase_add_test(tcase, schedule__B07_every_position_once_an_epoch_in_rounds_too);
    tcase_add_test(tcase, schedule__rounds_do_not_depend_on_anything_but_the_run);
    tcase_add_test(tcase, schedule__drop_last_of_too_few_samples_leaves_no_step);
    tcase_add_test(tcase, schedule__huge_runs_do_not_wrap);
    tcase_add_test(tcase, schedule__a_thread_has_room_for_leaves_of_both_kinds);
    tcase_add_test(tcase, schedule__B10_test_samples_are_evaluated_once);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
