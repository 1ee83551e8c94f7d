/* SPDX-License-Identifier: MIT */
/* Which reports of an active member make the coordinator change the view. */
#include <coordinator/elastic/elastic.h>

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

int main(void)
{
    Suite *suite = suite_create("views");
    TCase *tcase = tcase_create("views");

    tcase_add_test(tcase, views__change_for_a_different_batch);
    tcase_add_test(tcase, views__stay_while_a_member_has_an_old_local_history);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
