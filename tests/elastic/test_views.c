/* SPDX-License-Identifier: MIT */
/* Which reports make the coordinator change the view, and what a new view does to a member. */
#include "tests/cluster/actions.h"

#include <coordinator/elastic/elastic.h>
#include <coordinator/elastic/views.h>

#include <check.h>
#include <stdlib.h>

enum { VIEW = 3, BATCH = 8 };

/* In a synchronous view of one member. */
static enum change change_after(struct elastic_totals totals)
{
    static struct member member;
    struct elastic *job = calloc(1, sizeof *job);
    struct elastic_report report = {.installed = VIEW, .totals = totals};
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    ck_assert_ptr_nonnull(job);
    elastic_init(job, &(struct lifecycle_config){.nodes = 1}, &(struct elastic_config){.run = 0});
    struct group_member *who = job->table.all;

    member.state = MEMBER_READY;
    *who = (struct group_member){.member = &member, .has_model = true, .role = ROLE_ACTIVE};
    job->running = (struct plan){.size = 1, .batch = BATCH, .micro_batch = 1};
    job->view = VIEW;
    job->phase = ELASTIC_RUNNING;
    job->wanted = CHANGE_NONE;
    report.totals.samples = BATCH; /* totals without samples are ignored */
    wire_elastic_report(&w, &report);
    job->life.type->message(
        job, &member,
        &(struct input){.head.kind = MSG_GROUP_REPORT, .body = body, .body_len = w.len});
    ck_assert(who->has_report);
    const enum change change = job->wanted;

    free(job);
    return change;
}

START_TEST(views__change_for_a_different_batch)
{
    ck_assert_int_eq(change_after((struct elastic_totals){.batch = BATCH + 1, .micro_batch = 1}),
                     CHANGE_NOW);
}
END_TEST

/* Each new view would start its transfer again, so it would never catch up. */
START_TEST(views__stay_while_a_member_has_an_old_local_history)
{
    const struct elastic_totals totals = {.batch = BATCH, .micro_batch = 1, .is_local = true};

    ck_assert_int_eq(change_after(totals), CHANGE_NONE);
}
END_TEST

/* The other member has finished.  The one that fell behind has the state, or lacks five steps. */
START_TEST(views__let_a_member_that_fell_behind_work_when_no_other_can)
{
    enum { STEPS = 20, LACKING_STEPS = 5 };
    static struct member members[] = {{.id = 1, .state = MEMBER_READY},
                                      {.id = 2, .state = MEMBER_READY}};
    struct actions actions = {.count = 0};
    const bool has_state = _i == 0;
    const uint64_t steps[] = {has_state ? STEPS : STEPS - LACKING_STEPS, STEPS};
    struct elastic *job = calloc(1, sizeof *job);

    ck_assert_ptr_nonnull(job);
    elastic_init(job, &(struct lifecycle_config){.nodes = 2}, &(struct elastic_config){.run = 0});
    struct group_member *behind = &job->table.all[0], *finished = &job->table.all[1];

    for (size_t i = 0; i < 2; i++) {
        const uint64_t samples = steps[i] * BATCH;
        const struct elastic_report report = {
            .history = {.position = steps[i], .samples = samples},
            .totals = {.applied = steps[i], .samples = samples, .batch = BATCH, .micro_batch = 1}};

        job->table.all[i] = (struct group_member){.member = &members[i],
                                                  .has_report = true,
                                                  .model = {.count = 1, .mode = ELASTIC_SYNC},
                                                  .report = report,
                                                  .role = ROLE_STANDBY};
    }
    behind->is_behind = true;
    finished->role = ROLE_ACTIVE;
    finished->report.is_finished = true;
    job->life.members.out = &actions;
    job->phase = ELASTIC_HALTING;
    views_install(job);
    ck_assert_int_eq(behind->role, has_state ? ROLE_ACTIVE : ROLE_FOLLOWER);
    ck_assert(group_member_is_willing(behind));
    actions_discard(&actions);
    free(job);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("views");
    TCase *tcase = tcase_create("views");

    tcase_add_test(tcase, views__change_for_a_different_batch);
    tcase_add_test(tcase, views__stay_while_a_member_has_an_old_local_history);
    tcase_add_loop_test(tcase, views__let_a_member_that_fell_behind_work_when_no_other_can, 0, 2);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
