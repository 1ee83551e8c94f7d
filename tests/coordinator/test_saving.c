/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <coordinator/train/save.h>
#include <coordinator/train/snapshot.h>

#include <check.h>
#include <stdlib.h>
#include <string.h>

static enum save_outcome outcome;

static void write_checkpoint(void *context, struct save *save)
{
    (void)context;
    ck_assert_uint_eq(bench.records[RECORD_SAVE].step, save->step);
    ck_assert_float_eq(save->weights[0], (float)save->step);
    ck_assert_float_eq(save->optimizer[0], (float)save->step);
    save->outcome = outcome;
    strcpy(save->why, "no room");
}

/* Runs as far as it can while the first checkpoint is being written.  0: stops in the first step.
 */
static void open_saving(uint32_t every)
{
    configure_bench(&bench_config, 1);
    bench.config.save = write_checkpoint;
    bench.config.save_every = every;
    start_running();
    if (every == 0)
        feed((struct input){.kind = IN_STOP});
    run_until(MSG_KIND_END);
}

static void finish_save(enum save_outcome result)
{
    ck_assert_ptr_nonnull(bench.save);
    outcome = result;
    lifecycle_run(bench.life, bench.save);
    feed((struct input){.kind = IN_COMPUTED, .job = bench.save});
}

START_TEST(saving__steps_continue_up_to_the_next_checkpoint)
{
    open_saving(2);
    ck_assert_uint_eq(bench.steps_recorded, 4);
    finish_save(SAVE_DONE);
    run_until(MSG_KIND_END);
    finish_save(SAVE_DONE);
    expect_exit(EXIT_DONE);
    ck_assert(said("checkpoint step=2") && said("checkpoint step=4"));
    close_bench();
}
END_TEST

START_TEST(saving__the_end_waits_for_the_checkpoint)
{
    open_saving(0);
    lose(0);
    pass_seconds(5);
    ck_assert_ptr_null(did(ACT_EXIT));
    finish_save(SAVE_DONE);
    expect_exit(EXIT_STOPPED);
    ck_assert(said("checkpoint step=1"));
    close_bench();
}
END_TEST

/* Also after a stop request: exit code 4 would promise a checkpoint. */
START_TEST(saving__a_failed_checkpoint_is_repeated_before_the_run_goes_on)
{
    open_saving((uint32_t)_i);
    for (int i = 0; i < 3; i++) {
        const size_t steps = bench.steps_recorded;

        finish_save(SAVE_FAILED);
        ck_assert(!bench.life->computing);
        run_until(MSG_KIND_END);
        pass_seconds(1);
        ck_assert(bench.life->computing);
        ck_assert_uint_eq(bench.steps_recorded, steps);
        ck_assert_int_eq(bench.life->phase, LIFECYCLE_RUN);
    }
    while (bench.life->computing) {
        finish_save(SAVE_DONE);
        run_until(MSG_KIND_END);
    }
    expect_exit(_i == 0 ? EXIT_STOPPED : EXIT_DONE);
    close_bench();
}
END_TEST

START_TEST(save_clock__keeps_the_cost_at_one_percent)
{
    const uint64_t s = 1000000000;
    struct save_clock clock = {.every_ns = 30 * s};

    save_clock_start(&clock, 100 * s);
    ck_assert(!save_clock_is_due(&clock, 129 * s, 0));
    ck_assert(save_clock_is_due(&clock, 130 * s, 0));
    save_clock_start(&clock, 130 * s);
    save_clock_end(&clock, 132 * s, false);
    ck_assert(!save_clock_is_due(&clock, 331 * s, 0));
    ck_assert(save_clock_is_due(&clock, 332 * s, 0));
    ck_assert(!save_clock_is_due(&clock, 332 * s, s));
    clock.every_ns = 0;
    ck_assert(!save_clock_is_due(&clock, 9999 * s, 0));
}
END_TEST

START_TEST(saving__what_is_refused_costs_a_warning)
{
    open_saving(4);
    finish_save(SAVE_REFUSED);
    ck_assert(said("warning checkpoint=none step=4 reason="));
    expect_exit(EXIT_DONE);
    close_bench();
}
END_TEST

START_TEST(snapshot__workers_in_transit_outlive_the_next_commit)
{
    static struct actions actions;
    static struct members members = {.out = &actions};
    static struct roster roster = {.members = &members};
    static const float workers[] = {1, 2, 3, 4};
    struct roster_node node = {.member = members.all};
    struct snapshot snapshot;

    ck_assert(snapshot_open(&snapshot, 1, 2, 2));
    memcpy(snapshot.workers.data, workers, sizeof workers);
    snapshot_send(&snapshot, &roster, &node, (struct span){0, 2});
    snapshot_commit(&snapshot, &(struct position){.step = 1}, 0);
    ck_assert_uint_eq(actions.items[1].body_len, sizeof workers);
    ck_assert_mem_eq(actions.items[1].body, workers, sizeof workers);
    for (; actions.count > 0; actions.count--)
        free(actions.items[actions.count - 1].owned);
    actions_close(&actions);
    snapshot_close(&snapshot);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("saving");
    TCase *tcase = tcase_create("saving");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, saving__steps_continue_up_to_the_next_checkpoint);
    tcase_add_test(tcase, saving__the_end_waits_for_the_checkpoint);
    tcase_add_loop_test(tcase, saving__a_failed_checkpoint_is_repeated_before_the_run_goes_on, 0,
                        2);
    tcase_add_test(tcase, save_clock__keeps_the_cost_at_one_percent);
    tcase_add_test(tcase, saving__what_is_refused_costs_a_warning);
    tcase_add_test(tcase, snapshot__workers_in_transit_outlive_the_next_commit);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
