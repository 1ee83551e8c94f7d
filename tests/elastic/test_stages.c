/* SPDX-License-Identifier: MIT */
/* The coordinator's views of a split model, from the ranks' messages. */
#include <coordinator/elastic/elastic.h>

#include <check.h>
#include <stdlib.h>

static const uint64_t second_ns = 1000000000, grace_ns = 30000000000;

static struct elastic *job;
static struct actions out;

/* What each rank reports, and what it has received. */
static struct rank {
    struct member *member;
    struct split_report split;
    struct elastic_report report;
    struct split_view view;
    uint32_t starts, halts;
    char refusal[BODY_TEXT_MAX];
} ranks[SPLIT_RANKS_MAX + 1];

static void setup(void)
{
    job = calloc(1, sizeof *job);
    ck_assert_ptr_nonnull(job);
    elastic_init(job, &(struct lifecycle_config){.nodes = 1, .members.run_id = 7},
                 &(struct elastic_config){.grace_ns = grace_ns});
    job->life.phase = LIFECYCLE_RUN;
    job->life.members.out = &out;
    job->life.members.now = second_ns;
}

static void teardown(void)
{
    actions_close(&out);
    free(job);
    out = (struct actions){.count = 0};
    memset(ranks, 0, sizeof ranks);
}

static void receive(struct rank *rank, const struct action *action)
{
    struct wire_cursor r = wire_reader(action->body, action->body_len);

    rank->starts += action->head.kind == MSG_GROUP_START;
    rank->halts += action->head.kind == MSG_GROUP_HALT;
    if (action->head.kind == MSG_GROUP_HALT && action->head.group_halt.mode == HALT_ALL)
        rank->report.halted = action->head.view;
    if (action->head.kind == MSG_REFUSE)
        ck_assert(body_refuse_decode(rank->refusal, action->body, action->body_len));
    if (action->head.kind != MSG_SPLIT_VIEW)
        return;
    wire_split_view(&r, &rank->view);
    ck_assert(read_done(&r));
    rank->report.installed = rank->view.size > 0 ? action->head.view : 0;
    rank->report.is_view_over = false;
    rank->split.last_size = rank->view.size;
}

static void advance(void)
{
    job->life.type->advance(job);
    for (const struct action *at = out.items; at && at < out.items + out.count; at++) {
        if (at->kind == ACT_SEND)
            receive(&ranks[at->conn.slot], at);
        free(at->owned);
    }
    out.count = 0;
}

static void deliver(const struct rank *rank, enum message_kind kind, const uint8_t *body,
                    size_t len)
{
    job->life.type->message(job, rank->member,
                            &(struct input){.head.kind = kind, .body = body, .body_len = len});
}

static void report(struct rank *rank)
{
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_split_report(&w, &rank->split);
    deliver(rank, MSG_SPLIT_REPORT, body, w.len);
    w = wire_writer(body, sizeof body);
    wire_elastic_report(&w, &rank->report);
    deliver(rank, MSG_GROUP_REPORT, body, w.len);
    advance();
}

static struct rank *describe(uint32_t idx, enum elastic_mode mode)
{
    struct elastic_model model = {.count = 1, .mode = mode, .codec = CODEC_F32};
    struct rank *rank = &ranks[idx];
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);
    char details[ACTION_TEXT_MAX] = "";

    rank->member = &job->life.members.all[idx];
    *rank->member =
        (struct member){.state = MEMBER_JOINING, .idx = idx, .id = idx + 1, .conn.slot = idx};
    rank->report.wants_work = true;
    wire_elastic_model(&w, &model);
    if (job->life.type->member_up(job, rank->member, &(struct body_ready){0}, details)) {
        member_accept(&job->life.members, rank->member);
        deliver(rank, MSG_GROUP_DESCRIBE, body, w.len);
    }
    advance();
    return rank;
}

static void launch(uint32_t idx, struct split_report split)
{
    describe(idx, ELASTIC_SPLIT)->split = split;
    report(&ranks[idx]);
}

/* The ranks arrive in the reverse order. */
static void start(uint32_t size, bool needs_all)
{
    for (uint32_t idx = size; idx-- > 0;)
        launch(idx, (struct split_report){
                        .launch_rank = idx, .launch_size = size, .needs_all = needs_all});
    for (uint32_t idx = 0; idx < size; idx++)
        report(&ranks[idx]);
}

static void set_absent(const struct rank *rank, bool is_absent)
{
    char details[ACTION_TEXT_MAX] = "";

    if (is_absent)
        rank->member->heard_ns = job->life.members.now;
    member_set_absent(&job->life.members, rank->member, is_absent);
    (is_absent ? job->life.type->member_absent : job->life.type->member_returned)(job, rank->member,
                                                                                  details);
    advance();
}

static void assert_place(const struct rank *rank, uint32_t place, uint32_t size)
{
    ck_assert_uint_eq(rank->view.rank, place);
    ck_assert_uint_eq(rank->view.size, size);
}

START_TEST(stages__the_most_ranks_start_in_the_launchers_order)
{
    start(SPLIT_RANKS_MAX, false);
    for (uint32_t idx = 0; idx < SPLIT_RANKS_MAX; idx++) {
        assert_place(&ranks[idx], idx, SPLIT_RANKS_MAX);
        ck_assert_uint_eq(ranks[0].view.peers[idx].id, ranks[idx].member->id);
        ck_assert_uint_eq(ranks[idx].starts, 1);
    }
    ck_assert_str_eq(describe(SPLIT_RANKS_MAX, ELASTIC_SPLIT)->refusal,
                     "the group already has the maximum of 256 members");
}
END_TEST

START_TEST(stages__members_with_whole_models_keep_their_lower_limit)
{
    for (uint32_t idx = 0; idx < ELASTIC_MEMBERS_MAX; idx++)
        ck_assert_str_eq(describe(idx, ELASTIC_SYNC)->refusal, "");
    ck_assert_str_eq(describe(ELASTIC_MEMBERS_MAX, ELASTIC_SYNC)->refusal,
                     "the group already has the maximum of 64 members");
    struct group_member *late = table_add(&job->table, &job->life.members.all[SPLIT_RANKS_MAX]);

    job->table.all[3].member = NULL;
    ck_assert(table_move_forward(&job->table, late));
    ck_assert_ptr_eq(table_find(&job->table, &job->life.members.all[SPLIT_RANKS_MAX]),
                     &job->table.all[3]);
    ck_assert_ptr_null(late->member);
}
END_TEST

START_TEST(stages__a_new_member_with_a_whole_model_is_joining_before_it_reports)
{
    struct rank *first = describe(0, ELASTIC_SYNC);
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_elastic_report(&w, &first->report);
    deliver(first, MSG_GROUP_REPORT, body, w.len);
    advance();
    ck_assert(describe(1, ELASTIC_SYNC)->member->plan.is_joining);
}
END_TEST

START_TEST(stages__early_ranks_learn_which_are_absent_or_used_twice)
{
    launch(0, (struct split_report){.launch_rank = 1, .launch_size = 3});
    ck_assert_str_eq(ranks[0].view.reason, "no process with RANK=0, 2 of WORLD_SIZE=3");
    launch(1, (struct split_report){.launch_rank = 1, .launch_size = 3});
    for (uint32_t idx = 0; idx < 2; idx++)
        ck_assert_ptr_nonnull(strstr(ranks[idx].refusal, "two processes have RANK=1"));
}
END_TEST

START_TEST(stages__a_silent_rank_is_left_out_at_once_and_returns_last)
{
    start(3, false);
    set_absent(&ranks[0], true);
    assert_place(&ranks[1], 0, 2);
    assert_place(&ranks[2], 1, 2);
    set_absent(&ranks[0], false);
    report(&ranks[0]);
    for (uint32_t idx = 1; idx < 3; idx++) {
        ck_assert_uint_eq(ranks[idx].halts, 1);
        ck_assert_uint_eq(ranks[idx].view.size, 2);
        ranks[idx].report.is_view_over = true;
        report(&ranks[idx]);
    }
    assert_place(&ranks[0], 2, 3);
}
END_TEST

START_TEST(stages__ranks_that_need_all_wait_a_minute_and_keep_their_order)
{
    start(3, true);
    const uint64_t first = ranks[1].report.installed;

    set_absent(&ranks[0], true);
    job->life.members.now += 59 * second_ns;
    set_absent(&ranks[0], false);
    ck_assert_uint_eq(ranks[1].report.installed, first);
    report(&ranks[0]);
    ck_assert_uint_gt(ranks[0].report.installed, first);
    assert_place(&ranks[0], 0, 3);
    set_absent(&ranks[0], true);
    job->life.members.now += 60 * second_ns;
    advance();
    assert_place(&ranks[1], 0, 2);
}
END_TEST

START_TEST(stages__a_hung_rank_is_named_while_others_wait_and_then_left_out)
{
    start(2, false);
    ranks[1].report.pace.busy_ns = 6 * second_ns;
    report(&ranks[1]);
    job->life.type->tick(job);
    ck_assert_int_eq(ranks[1].member->plan.lag, LAG_NONE);
    ranks[0].report.pace.is_waiting = true;
    report(&ranks[0]);
    job->life.type->tick(job);
    ck_assert_int_eq(ranks[0].member->plan.lag, LAG_NONE);
    ck_assert_int_eq(ranks[1].member->plan.lag, LAG_AWAITED_SCRIPT);
    ranks[1].report.overdue_ns = grace_ns + 1;
    report(&ranks[1]);
    assert_place(&ranks[0], 0, 1);
    job->life.type->tick(job);
    ck_assert_int_eq(ranks[1].member->plan.lag, LAG_BUSY);
    job->step_ns = 2 * second_ns; /* long steps are no hang */
    job->life.type->tick(job);
    ck_assert_int_eq(ranks[1].member->plan.lag, LAG_NONE);
}
END_TEST

START_TEST(stages__a_malformed_report_drops_its_sender)
{
    start(2, false);
    deliver(&ranks[1], MSG_SPLIT_REPORT, (const uint8_t[]){0}, 1);
    advance();
    ck_assert(ranks[1].member->dropped);
    assert_place(&ranks[0], 0, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("stages");
    TCase *tcase = tcase_create("stages");

    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, stages__the_most_ranks_start_in_the_launchers_order);
    tcase_add_test(tcase, stages__members_with_whole_models_keep_their_lower_limit);
    tcase_add_test(tcase, stages__a_new_member_with_a_whole_model_is_joining_before_it_reports);
    tcase_add_test(tcase, stages__early_ranks_learn_which_are_absent_or_used_twice);
    tcase_add_test(tcase, stages__a_silent_rank_is_left_out_at_once_and_returns_last);
    tcase_add_test(tcase, stages__ranks_that_need_all_wait_a_minute_and_keep_their_order);
    tcase_add_test(tcase, stages__a_hung_rank_is_named_while_others_wait_and_then_left_out);
    tcase_add_test(tcase, stages__a_malformed_report_drops_its_sender);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
