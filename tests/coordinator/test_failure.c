/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <coordinator/membership/patience.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

static size_t steps_sent(void)
{
    size_t count = 0;

    for (size_t i = 0; i < bench.actions.count; i++)
        count +=
            bench.actions.items[i].kind == ACT_SEND && bench.actions.items[i].head.kind == MSG_STEP;
    return count;
}

/* What a lost node has sent is kept; the rest goes to the others in the same step. */
START_TEST(failure__only_what_is_missing_is_asked_again)
{
    struct landing_of pieces[3];

    open_three(&bench_config);
    pieces[0] = landing_of((struct span){0, 2});
    pieces[1] = landing_of((struct span){2, 2});
    pieces[2] = landing_of((struct span){4, 1});
    land(0, pieces[0], (struct span){0, 2}, 0);
    lose(0);
    ck_assert(!sent(MSG_STEP));
    lose(1);
    ck_assert_uint_eq(steps_sent(), 1);
    ck_assert_uint_eq(must(did(ACT_POST))->head.first, 2);
    ck_assert_uint_eq(must(did(ACT_POST))->head.count, 2);
    ck_assert_uint_eq(must(did(ACT_POST))->conn.slot, 2);
    ck_assert(!sent(MSG_WEIGHTS));
    pieces[1] = landing_of((struct span){2, 2});
    land(2, pieces[2], (struct span){4, 1}, 0);
    ck_assert_ptr_null(did(ACT_COMPUTE));
    land(2, pieces[1], (struct span){2, 2}, 0);
    ck_assert_ptr_nonnull(did(ACT_COMPUTE));
    close_bench();
}
END_TEST

/* The leaves of one node are shared by all others. */
START_TEST(failure__leaves_of_a_lost_node_are_shared)
{
    open_three(&bench_config);
    lose(1);
    ck_assert_uint_eq(steps_sent(), 2);
    landing_of((struct span){2, 1});
    landing_of((struct span){3, 1});
    close_bench();
}
END_TEST

START_TEST(failure__who_joins_in_mid_step_is_used_in_the_next_one)
{
    open_bench(1);
    join(0, 1);
    ready(0);
    join(1, 2);
    ready(1);
    ck_assert(!sent(MSG_STEP));
    ck_assert(!sent(MSG_WEIGHTS));
    lose(0); /* unless nobody else is left */
    ck_assert(sent(MSG_WEIGHTS));
    ck_assert_uint_eq(steps_sent(), 2); /* from here on; these leaves */
    landing_of((struct span){0, 5});
    close_bench();
}
END_TEST

START_TEST(failure__a_covering_partial_takes_the_place_of_lost_ones)
{
    static uint8_t body[BODY_MAX];
    struct message head = {.kind = MSG_PARTIAL, .first = 0, .count = 4};
    struct arena_config strict = bench_config;
    struct landing_of first, last;
    size_t len;

    strict.min_nodes = 3;
    open_three(&strict);
    first = landing_of((struct span){0, 2});
    last = landing_of((struct span){4, 1});
    land(0, first, (struct span){0, 2}, 0);
    len = partial_body(body, (struct span){0, 4}, 0, &head.hash);
    hear(2, head, body, len); /* its right half is about to land elsewhere */
    land(2, last, (struct span){4, 1}, 0);
    ck_assert_ptr_null(did(ACT_COMPUTE));
    lose(1);
    ck_assert(!sent(MSG_STEP)); /* too few to go on, but not too few to take what comes */
    hear(2, head, body, len);
    ck_assert_ptr_nonnull(did(ACT_COMPUTE));
    close_bench();
}
END_TEST

START_TEST(failure__too_few_nodes_end_the_run_after_a_wait)
{
    open_bench(1);
    join(0, 1);
    ready(0);
    bench.now += 1000;
    lose(0);
    ck_assert_ptr_null(did(ACT_EXIT));
    ck_assert_uint_eq(coord_deadline(bench.coord), bench.now + 60000000000);
    bench.now += 60000000000;
    feed((struct input){.kind = IN_TIME});
    ck_assert_int_eq(the_exit()->code, EXIT_NODES);
    ck_assert_ptr_nonnull(strstr(the_exit()->text, "node someone lost at step 0 (silent)"));
    close_bench();
}
END_TEST

START_TEST(failure__a_stop_does_not_wait_for_nodes)
{
    open_bench(1);
    join(0, 1);
    ready(0);
    feed((struct input){.kind = IN_STOP});
    ck_assert_ptr_null(did(ACT_EXIT));
    lose(0);
    ck_assert_int_eq(the_exit()->code, EXIT_STOPPED);
    close_bench();
}
END_TEST

START_TEST(failure__all_processes_that_ended_are_dropped_at_once)
{
    size_t aborts = 0;

    open_three(&bench_config); /* all of one name */
    coord_drop(bench.coord, "nobody");
    coord_drop(bench.coord, "someone");
    ck_assert_uint_eq(coord_deadline(bench.coord), 0);
    feed((struct input){.kind = IN_TIME});
    for (size_t i = 0; i < bench.actions.count; i++)
        aborts += bench.actions.items[i].kind == ACT_ABORT;
    ck_assert_uint_eq(aborts, 3);
    close_bench();
}
END_TEST

/* ---------- alive, and of no use ---------- */

static void pass_seconds(uint64_t seconds)
{
    for (uint64_t i = 0; i < seconds; i++) {
        bench.now += 1000000000;
        feed((struct input){.kind = IN_TIME});
        if (did(ACT_ABORT))
            return;
    }
}

START_TEST(failure__who_never_delivers_is_lost_and_others_compute)
{
    struct landing_of left, middle, again;

    open_three(&bench_config);
    left = landing_of((struct span){0, 2});
    middle = landing_of((struct span){2, 2});
    take_weights(BENCH_NOBODY);
    pass_seconds(30); /* nobody has delivered anything: nobody can be called slow */
    ck_assert_ptr_null(did(ACT_ABORT));
    land(0, left, (struct span){0, 2}, 0);
    land(1, middle, (struct span){2, 2}, 0);
    /* 30 s for two leaves: 20 times 15 s for the one that is missing. */
    pass_seconds(200);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(101);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 2);
    feed((struct input){.kind = IN_CLOSED, .conn = conn_of(2), .reason = RDT_CLOSED_LOCAL});
    ck_assert_ptr_nonnull(strstr(must(did(ACT_EVENT))->text, "lost node=someone reason=stuck"));
    again = landing_of((struct span){4, 1});
    ck_assert(sent(MSG_STEP));
    land(0, again, (struct span){4, 1}, 0);
    ck_assert_ptr_nonnull(did(ACT_COMPUTE));
    close_bench();
}
END_TEST

/* What the weights come back with. */
static void *loan_of_weights(void)
{
    for (size_t i = 0; i < bench.actions.count; i++)
        if (bench.actions.items[i].head.kind == MSG_WEIGHTS)
            return bench.actions.items[i].user;
    return NULL;
}

static void land_three(const struct landing_of pieces[3])
{
    land(0, pieces[0], (struct span){0, 2}, 0);
    land(1, pieces[1], (struct span){2, 2}, 0);
    land(2, pieces[2], (struct span){4, 1}, 0);
}

static void landings_of_three(struct landing_of pieces[3])
{
    pieces[0] = landing_of((struct span){0, 2});
    pieces[1] = landing_of((struct span){2, 2});
    pieces[2] = landing_of((struct span){4, 1});
}

/* It computes, but the place of the weights of step 0 is that of those after step 1. */
START_TEST(failure__who_never_takes_weights_holds_up_no_commit_for_good)
{
    struct landing_of pieces[3];
    void *kept, *job;

    open_three(&bench_config);
    landings_of_three(pieces);
    kept = loan_of_weights();
    take_weights(2);
    land_three(pieces);
    job = must(did(ACT_COMPUTE))->job;
    coord_run(bench.coord, job);
    feed((struct input){.kind = IN_COMPUTED, .job = job});
    landings_of_three(pieces);
    take_weights(BENCH_NOBODY);
    land_three(pieces);
    ck_assert_ptr_null(did(ACT_COMPUTE));
    pass_seconds(4);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(2);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 2);
    feed((struct input){.kind = IN_RELEASED, .conn = conn_of(2), .user = kept});
    ck_assert_ptr_nonnull(did(ACT_COMPUTE));
    close_bench();
}
END_TEST

START_TEST(failure__a_slow_node_that_delivers_is_kept)
{
    struct landing_of left, middle;

    open_three(&bench_config);
    left = landing_of((struct span){0, 2});
    middle = landing_of((struct span){2, 2});
    take_weights(BENCH_NOBODY);
    bench.now += 10000000;
    land(0, left, (struct span){0, 2}, 0);
    pass_seconds(4); /* the configured limit is 5 s, the others are done in no time */
    land(1, middle, (struct span){2, 2}, 0);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(35); /* 20 times 2 s now, 4 of them have passed */
    ck_assert_ptr_null(did(ACT_ABORT));
    close_bench();
}
END_TEST

static uint64_t moved; /* bytes of the last node; the others say a word now and then */

static uint64_t payload(void *context, struct rdt_conn conn)
{
    (void)context;
    return conn.slot == 2 ? moved : moved / 100;
}

START_TEST(failure__bytes_on_their_way_are_a_sign_of_life)
{
    struct landing_of left;

    open_three(&bench_config);
    left = landing_of((struct span){0, 2});
    take_weights(BENCH_NOBODY);
    land(0, left, (struct span){0, 2}, 0);
    coord_watch(bench.coord, payload, NULL, bench.now);
    for (int i = 0; i < 4; i++) {
        pass_seconds(1);
        moved += 10000;
        coord_watch(bench.coord, payload, NULL, bench.now);
    }
    pass_seconds(3);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 1); /* not the one that still sends */
    close_bench();
}
END_TEST

/* What counts is how long it computed, not how long ago the last bytes of the sum came. */
START_TEST(failure__a_sum_that_takes_its_time_to_arrive_was_slow)
{
    struct landing_of left, middle;

    open_three(&bench_config);
    left = landing_of((struct span){0, 2});
    middle = landing_of((struct span){2, 2});
    take_weights(BENCH_NOBODY);
    land(0, left, (struct span){0, 2}, 0);
    pass_seconds(4);
    moved += 10000000;
    coord_watch(bench.coord, payload, NULL, bench.now);
    land(1, middle, (struct span){2, 2}, 0);
    pass_seconds(35); /* 20 times 2 s for the leaf that is missing */
    ck_assert_ptr_null(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(failure__what_was_delivered_already_is_nothing)
{
    static uint8_t body[BODY_MAX];
    struct message head = {.kind = MSG_PARTIAL, .count = 2};
    struct landing_of pieces[3];
    size_t len;

    open_three(&bench_config);
    landings_of_three(pieces);
    take_weights(BENCH_NOBODY);
    land(0, pieces[0], (struct span){0, 2}, 0);
    land(1, pieces[1], (struct span){2, 2}, 0);
    lose(2);
    ck_assert_uint_eq(must(did(ACT_POST))->conn.slot, 0);
    len = partial_body(body, (struct span){0, 2}, 0, &head.hash);
    for (int i = 0; i < 4; i++) {
        pass_seconds(1);
        ck_assert_ptr_null(did(ACT_ABORT));
        hear(0, head, body, len);
    }
    pass_seconds(2);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 0);
    close_bench();
}
END_TEST

START_TEST(failure__a_coordinator_that_slept_blames_nobody)
{
    struct landing_of left;

    open_three(&bench_config);
    left = landing_of((struct span){0, 2});
    take_weights(BENCH_NOBODY);
    land(0, left, (struct span){0, 2}, 0);
    pass_seconds(2);
    bench.now += 3600000000000;
    feed((struct input){.kind = IN_TIME});
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(4);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(2);
    ck_assert_ptr_nonnull(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(failure__who_lies_about_finite_numbers_is_named)
{
    struct landing_of left;
    float *floats;

    open_bench(1);
    join(0, 1);
    ready(0);
    left = landing_of((struct span){0, 5});
    land(0, left, (struct span){0, 5}, 0);
    floats = (float *)(void *)((uint8_t *)left.buf + MESSAGE_HEADER);
    floats[3] = (float)NAN;
    coord_run(bench.coord, must(did(ACT_COMPUTE))->job);
    feed((struct input){.kind = IN_COMPUTED});
    pass_seconds(3);
    ck_assert_int_eq(the_exit()->code, EXIT_NUMERIC);
    ck_assert_ptr_nonnull(strstr(the_exit()->text, "node someone sent a sum of leaves 0 to 4"));
    close_bench();
}
END_TEST

START_TEST(patience__follows_what_was_measured)
{
    struct patience patience = {.stuck_ns = 60};

    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, 3, 0), 600);
    ck_assert_uint_eq(patience_prepare(&patience), 600);
    patience_took(&patience, PATIENCE_WORK, 2, 2);
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, 1, 0), 60);
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, 3, 0), 120);
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, 3, 2), 480);
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_EVAL, 3, 0), 600);
    patience_took(&patience, PATIENCE_WORK, 0, UINT64_MAX - 1);
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, UINT64_MAX, UINT32_MAX),
                      UINT64_C(31536000) * 1000000000);
    patience.stuck_ns = 0;
    ck_assert_uint_eq(patience_limit(&patience, PATIENCE_WORK, 3, 0), UINT64_MAX);
    ck_assert_uint_eq(patience_prepare(&patience), UINT64_MAX);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("failure");
    TCase *tcase = tcase_create("failure");
    SRunner *runner;
    int failed;

    tcase_add_test(tcase, failure__who_never_delivers_is_lost_and_others_compute);
    tcase_add_test(tcase, failure__who_never_takes_weights_holds_up_no_commit_for_good);
    tcase_add_test(tcase, failure__a_slow_node_that_delivers_is_kept);
    tcase_add_test(tcase, failure__bytes_on_their_way_are_a_sign_of_life);
    tcase_add_test(tcase, failure__a_sum_that_takes_its_time_to_arrive_was_slow);
    tcase_add_test(tcase, failure__what_was_delivered_already_is_nothing);
    tcase_add_test(tcase, failure__a_coordinator_that_slept_blames_nobody);
    tcase_add_test(tcase, failure__who_lies_about_finite_numbers_is_named);
    tcase_add_test(tcase, patience__follows_what_was_measured);
    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, failure__only_what_is_missing_is_asked_again);
    tcase_add_test(tcase, failure__leaves_of_a_lost_node_are_shared);
    tcase_add_test(tcase, failure__who_joins_in_mid_step_is_used_in_the_next_one);
    tcase_add_test(tcase, failure__a_covering_partial_takes_the_place_of_lost_ones);
    tcase_add_test(tcase, failure__too_few_nodes_end_the_run_after_a_wait);
    tcase_add_test(tcase, failure__a_stop_does_not_wait_for_nodes);
    tcase_add_test(tcase, failure__all_processes_that_ended_are_dropped_at_once);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
