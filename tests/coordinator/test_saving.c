/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <coordinator/train/save.h>

#include <check.h>
#include <string.h>

static const struct span all = {0, 5};

/* One node that is ready and has the weights of step 0, which are ours again.  Where its sum of all
 * leaves lands. */
static struct landing_of open_keeping(uint32_t every)
{
    struct landing_of landing;

    bench_keep_every = every;
    open_bench(1);
    join(0, 1);
    ready(0);
    landing = landing_of(all);
    take_weights(BENCH_NOBODY);
    return landing;
}

/* The node computes the step; the job that commits it is run and comes back. */
static void make_step(struct landing_of landing)
{
    void *job;

    land(0, landing, all, 0);
    job = must(did(ACT_COMPUTE))->job;
    ck_assert_ptr_null(coord_save(bench.coord, job));
    coord_run(bench.coord, job);
    feed((struct input){.kind = IN_COMPUTED, .job = job});
}

/* The checkpoint that is asked for, announced before; asserts that it is. */
static struct save *the_save(void)
{
    const struct action *job = must(did(ACT_COMPUTE));
    struct save *save = coord_save(bench.coord, job->job);
    bool announced = false;

    ck_assert_ptr_nonnull(save);
    for (const struct action *action = bench.actions.items; action < job; action++)
        announced |= action->kind == ACT_RECORD &&
                     ((const struct record *)action->record)->kind == RECORD_SAVE;
    ck_assert(announced);
    ck_assert_uint_eq(save->step, coord_steps(bench.coord));
    ck_assert_ptr_eq(save->weights, coord_weights(bench.coord));
    return save;
}

static void come_back(struct save *save, enum save_outcome outcome, const char *why)
{
    save->outcome = outcome;
    memcpy(save->why, why, strlen(why) + 1);
    feed((struct input){.kind = IN_COMPUTED, .job = save});
}

START_TEST(saving__a_commit_waits_for_the_checkpoint)
{
    struct landing_of landing = open_keeping(1);
    struct save *save;

    make_step(landing);
    save = the_save();
    ck_assert(sent(MSG_STEP)); /* the nodes do not wait */
    landing = landing_of(all);
    land(0, landing, all, 0);
    ck_assert_ptr_null(did(ACT_COMPUTE));
    come_back(save, SAVE_DONE, "");
    ck_assert_str_eq(must(did(ACT_EVENT))->text, "checkpoint step=1");
    ck_assert_ptr_nonnull(did(ACT_COMPUTE));
    ck_assert_ptr_null(coord_save(bench.coord, must(did(ACT_COMPUTE))->job));
    close_bench();
}
END_TEST

START_TEST(saving__the_end_waits_for_the_checkpoint)
{
    struct landing_of landing;
    struct save *save;

    open_keeping(1000);
    feed((struct input){.kind = IN_STOP});
    ck_assert_ptr_null(did(ACT_COMPUTE)); /* nothing is lost yet */
    close_bench();

    landing = open_keeping(1000);
    feed((struct input){.kind = IN_STOP});
    make_step(landing);
    save = the_save();
    lose(0);
    ck_assert_ptr_null(did(ACT_EXIT));
    come_back(save, SAVE_DONE, "");
    ck_assert_int_eq(the_exit()->code, EXIT_STOPPED);
    close_bench();
}
END_TEST

START_TEST(saving__a_full_disk_ends_the_run)
{
    struct landing_of landing = open_keeping(1); /* while it goes on */
    struct save *save;

    make_step(landing);
    come_back(the_save(), SAVE_FAILED, "no room");
    ck_assert(sent(MSG_BYE));
    lose(0);
    ck_assert_int_eq(the_exit()->code, EXIT_OTHER);
    ck_assert_str_eq(the_exit()->text, "no room");
    close_bench();

    landing = open_keeping(1000); /* at its end: exit code 4 would promise a checkpoint */
    feed((struct input){.kind = IN_STOP});
    make_step(landing);
    save = the_save();
    lose(0);
    come_back(save, SAVE_FAILED, "no room");
    ck_assert_int_eq(the_exit()->code, EXIT_OTHER);
    ck_assert_str_eq(the_exit()->text, "no room");
    close_bench();
}
END_TEST

START_TEST(saving__what_is_refused_costs_a_warning)
{
    make_step(open_keeping(1));
    come_back(the_save(), SAVE_REFUSED, "not finite");
    ck_assert_str_eq(must(did(ACT_EVENT))->text,
                     "warning checkpoint=none step=1 reason=\"not finite\"");
    ck_assert(!sent(MSG_BYE));
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("saving");
    TCase *tests = tcase_create("saving");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tests);
    tcase_add_test(tests, saving__a_commit_waits_for_the_checkpoint);
    tcase_add_test(tests, saving__the_end_waits_for_the_checkpoint);
    tcase_add_test(tests, saving__a_full_disk_ends_the_run);
    tcase_add_test(tests, saving__what_is_refused_costs_a_warning);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
