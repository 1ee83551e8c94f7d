/* SPDX-License-Identifier: MIT */
/* What the coordinator asks of scripted nodes in a run without failures. */
#include <check.h>
#include <stdlib.h>

#include "bench.h"

static void configure_with_test_set(uint32_t nodes)
{
    struct problem_config config = bench_config;

    config.test_samples = 1000; /* four leaves */
    config.epochs = 4;
    configure_bench(&config, nodes);
}

START_TEST(coord__a_node_that_joins_late_gets_the_state_and_a_share)
{
    open_running(1);
    join(1, 2);
    ready(1);
    answer(1);
    ck_assert_int_eq(bench.nodes[0].request.kind, MSG_RUN);
    ck_assert(run_until(MSG_LOADED) && sent(MSG_STATE));
    expect_exit(EXIT_DONE);
    ck_assert_uint_eq(bench.nodes[1].status.step, 6);
    ck_assert_uint_eq(bench.steps_recorded, 6);
    ck_assert_uint_eq(bench.records[RECORD_STEP].samples, 10);
    ck_assert_float_eq(coord_result(bench.coord)[0], 6);
    close_bench();
}
END_TEST

/* Both nodes join with one thread, and report the same time for a leaf on each of their threads. */
START_TEST(coord__shares_follow_the_threads_that_nodes_have_chosen)
{
    configure_bench(&bench_config, 2);
    start_bench();
    for (uint32_t i = 0; i < 2; i++) {
        join(i, i + 1);
        bench.nodes[i].status.leaf_ns = 1000000000;
        bench.nodes[i].status.threads = i == (uint32_t)_i ? 4 : 1;
        ready(i);
    }
    ck_assert(run_until(MSG_RUN));
    const struct view *view = &bench.nodes[_i].view;

    ck_assert_uint_eq(view->group.size, 2);
    ck_assert_uint_eq(view->cuts[view->group.rank + 1] - view->cuts[view->group.rank], 4);
    close_bench();
}
END_TEST

START_TEST(coord__more_nodes_than_leaves_is_a_warning)
{
    configure_bench(&bench_config, 6);
    bench.config.schedule.workers = _i ? 5 : 0;
    bench.config.schedule.sync_every = 1;
    start_running();
    ck_assert(said(_i ? "warning nodes=6 workers=5 idle=1" : "warning nodes=6 leaves=5 idle=1"));
    ck_assert(said("standby node=n5"));
    expect_exit(EXIT_DONE);
    close_bench();
}
END_TEST

START_TEST(coord__evaluation_survives_a_lost_or_silent_node)
{
    configure_with_test_set(2);
    start_running();
    ck_assert(run_until(MSG_EVAL));
    bench.muted[1] = true;
    if (_i)
        lose(1);
    for (int i = 0; i < 8 && !run_until(MSG_RUN); i++)
        pass_seconds(1);
    ck_assert_uint_eq(bench.records[RECORD_EVAL].correct, 4);
    ck_assert_double_eq(bench.records[RECORD_EVAL].loss, 4.0 / 1000);
    expect_exit(EXIT_DONE);
    close_bench();
}
END_TEST

START_TEST(coord__more_correct_samples_than_there_are_cost_the_connection)
{
    uint8_t body[BODY_RESULT];
    struct message head;

    configure_with_test_set(1);
    start_running();
    ck_assert(run_until(MSG_EVAL));
    head = bench.nodes[0].evals[0];
    head.kind = MSG_EVALUATED;
    ck_assert_uint_eq(head.evaluated.leaf_count, 1);
    body_evaluated_put(body, 0, &(struct body_result){1, SCHEDULE_EVAL_LEAF + 1});
    hear(0, head, body, sizeof body);
    ck_assert_ptr_nonnull(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(coord__early_stopping_fetches_the_best_weights)
{
    configure_with_test_set(1);
    bench.config.stop = (struct best_config){BEST_TEST_LOSS, 1, 0};
    start_running();
    expect_exit(EXIT_DONE);
    ck_assert_str_eq(the_exit()->text, "stopped early");
    ck_assert_uint_eq(coord_steps(bench.coord), 6);
    ck_assert_uint_eq(bench.nodes[0].status.scores.best.step, 3);
    /* The last FETCH ended with the third vector of the state. */
    ck_assert_uint_eq(bench.nodes[0].request.fetch.end_float,
                      3 * nn_model_parameters(bench.config.model));
    close_bench();
}
END_TEST

START_TEST(coord__chunks_are_relayed_within_their_view)
{
    struct message head = {.kind = MSG_CHUNK};

    open_running(2);
    head.chunk.receiver_id = bench.nodes[0].view.peers[0].id;
    head.view = bench.nodes[0].request.view;
    hear(0, head, "body", 4);
    ck_assert_uint_eq(must(did(ACT_SEND))->conn.slot, 1);
    ck_assert_mem_eq(must(did(ACT_SEND))->body, "body", 4);
    head.view--;
    hear(0, head, "body", 4);
    ck_assert_uint_eq(bench.actions.count, 0);
    close_bench();
}
END_TEST

START_TEST(coord__a_ring_is_ordered_by_measured_round_trips)
{
    static const int places[] = {0, 3, 1, 4, 2}; /* on a line */

    configure_bench(&bench_config, 5);
    bench.config.reduce = REDUCE_RING;
    start_bench();
    for (uint32_t i = 0; i < 5; i++) {
        join(i, 1 + i);
        ready(i);
    }
    ck_assert(run_until(MSG_VIEW));
    for (uint32_t i = 0; i < 5; i++) {
        struct fake_node *node = &bench.nodes[i];

        node->status.links_count = node->view.peers_count;
        for (uint32_t k = 0; k < node->view.peers_count; k++) {
            const struct view_peer *peer = &node->view.peers[k];

            node->status.links[k] = (struct status_link){
                peer->id, 1000 * (uint32_t)abs(places[i] - places[peer->contact.observed.ip[15]])};
        }
    }
    ck_assert(run_until(MSG_RUN));
    for (uint32_t i = 0; i < 5; i++)
        ck_assert_int_eq(bench.nodes[i].view.group.rank, places[i]);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("coord");
    TCase *tcase = tcase_create("coord");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, coord__a_node_that_joins_late_gets_the_state_and_a_share);
    tcase_add_loop_test(tcase, coord__shares_follow_the_threads_that_nodes_have_chosen, 0, 2);
    tcase_add_loop_test(tcase, coord__more_nodes_than_leaves_is_a_warning, 0, 2);
    tcase_add_loop_test(tcase, coord__evaluation_survives_a_lost_or_silent_node, 0, 2);
    tcase_add_test(tcase, coord__more_correct_samples_than_there_are_cost_the_connection);
    tcase_add_test(tcase, coord__early_stopping_fetches_the_best_weights);
    tcase_add_test(tcase, coord__chunks_are_relayed_within_their_view);
    tcase_add_test(tcase, coord__a_ring_is_ordered_by_measured_round_trips);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
