/* SPDX-License-Identifier: MIT */
/* A node as rank 0 of two, whose peer is the test. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "bench.h"
#include <cluster/collective/collective.h>

enum { VIEW = 5 };

static uint8_t body[BODY_MAX];

static void join_view(void)
{
    struct view view = {.group = {ROUTE_DIRECT, 0, 2},
                        .cuts = {0, 4, 5},
                        .peers_count = 1,
                        .peers = {{.rank = 1, .id = 9}}};
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_view(&w, &view);
    hear((struct message){.kind = MSG_VIEW, .view = VIEW}, body, w.len, NULL);
    bench.now += 2000000000;
    tick();
}

static void open_node(void)
{
    open_bench();
    prepare();
    join_view();
}

static void run(uint64_t step, struct mode mode)
{
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_scores(&w, &(struct scores){.stale = 0});
    wire_mode(&w, &mode);
    hear((struct message){.kind = MSG_RUN, .run = {.step = step, .step_count = 1}}, body, w.len,
         NULL);
}

/* A gradient of zeros for the last leaf. */
static void send_peer_chunk(void)
{
    const size_t len =
        COLLECTIVE_HEADER + nn_model_parameters(bench.problem->model) * sizeof(float);
    const struct span leaf = {4, 1};

    memset(body, 0, len);
    memcpy(body + 16, &leaf, sizeof leaf);
    hear((struct message){.kind = MSG_CHUNK, .view = VIEW}, body, len, NULL);
}

static void compute_all(void)
{
    while (bench.jobs_count > 0)
        compute();
}

static uint64_t waited_ns(void)
{
    hear((struct message){.kind = MSG_POLL}, body, 0, NULL);
    return must(sent(MSG_ACTIVITY))->head.activity.peer_wait_ns;
}

START_TEST(executor__a_chunk_that_comes_before_its_run_is_kept)
{
    open_node();
    for (uint64_t step = 0; step < 2; step++) {
        send_peer_chunk();
        run(step, (struct mode){0});
        compute_all();
        ck_assert_uint_eq(must(sent(MSG_REPORT))->head.report.first_step, step);
    }
    close_bench();
}
END_TEST

START_TEST(executor__a_new_view_drops_early_chunks)
{
    open_node();
    send_peer_chunk();
    hear((struct message){.kind = MSG_HALT, .view = VIEW}, body, 0, NULL);
    join_view();
    run(0, (struct mode){0});
    compute_all();
    must(sent(MSG_CHUNK));
    ck_assert_ptr_null(sent(MSG_REPORT));
    close_bench();
}
END_TEST

START_TEST(executor__only_the_wait_for_peers_counts_as_waiting)
{
    open_node();
    run(0, (struct mode){0});
    bench.now += 100;
    ck_assert_uint_eq(waited_ns(), 0);
    compute_all();
    bench.now += 700;
    ck_assert_uint_eq(waited_ns(), 700);
    send_peer_chunk();
    compute_all();
    ck_assert_uint_eq(waited_ns(), 0);
    /* A job would hide a straggler. */
    ck_assert_uint_eq(must(sent(MSG_ACTIVITY))->head.activity.jobs_done, 0);
    close_bench();
}
END_TEST

START_TEST(executor__a_mode_that_the_strategy_lacks_ends_the_connection)
{
    open_node();
    run(0, (struct mode){.exchange = EXCHANGE_DELTAS,
                         .workers = 5,
                         .batch_scale = 1,
                         .reset = true,
                         .period = 1});
    ck_assert_ptr_nonnull(did(ACT_ABORT));
    ck_assert_uint_eq(bench.jobs_count, 0);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("executor");
    TCase *tcase = tcase_create("executor");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, executor__a_chunk_that_comes_before_its_run_is_kept);
    tcase_add_test(tcase, executor__a_new_view_drops_early_chunks);
    tcase_add_test(tcase, executor__only_the_wait_for_peers_counts_as_waiting);
    tcase_add_test(tcase, executor__a_mode_that_the_strategy_lacks_ends_the_connection);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
