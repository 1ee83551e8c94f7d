/* SPDX-License-Identifier: MIT */
/* A ready node carries out the requests of a scripted coordinator. */
#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "bench.h"
#include <cluster/collective/collective.h>

static uint8_t body[BODY_MAX];
static struct scores scores; /* of RUN and LOADED */

static void request(struct message head)
{
    struct wire_cursor w = wire_writer(body, sizeof body);

    if (head.kind == MSG_RUN || head.kind == MSG_LOADED)
        wire_scores(&w, &scores);
    if (head.kind == MSG_RUN)
        wire_mode(&w, &(struct mode){.exchange = EXCHANGE_ALL_REDUCE});
    hear(head, body, w.len, NULL);
}

static struct status await_status(void)
{
    struct status status;

    while (bench.jobs_count > 0)
        compute();
    ck_assert(
        status_decode(&status, must(sent(MSG_STATUS))->body, must(sent(MSG_STATUS))->body_len));
    return status;
}

/* Rank 0 of one or two.  The peer never connects, so its chunks are relayed. */
static void set_view(uint32_t size)
{
    struct view view = {.group = {ROUTE_DIRECT, 0, size},
                        .cuts = {0, 6 - size, 5},
                        .peers_count = size - 1,
                        .peers = {{.rank = 1, .id = 9}}};
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_view(&w, &view);
    hear((struct message){.kind = MSG_VIEW, .view = 5}, body, w.len, NULL);
    bench.now += 2000000000;
    if (size > 1)
        tick();
    await_status();
}

static void open_in_group(uint32_t size)
{
    open_bench();
    prepare();
    set_view(size);
}

static void run(uint64_t step, uint32_t count)
{
    request((struct message){.kind = MSG_RUN, .run = {.step = step, .step_count = count}});
}

static uint64_t hash_after(uint32_t steps)
{
    uint64_t hash;

    open_in_group(1);
    run(0, steps);
    hash = await_status().hash;
    ck_assert_uint_eq(must(sent(MSG_REPORT))->head.report.step_count, steps);
    close_bench();
    return hash;
}

/* Vectors first ... end - 1 of the state, which must fit one message. */
static const struct action *fetch(uint64_t step, size_t first, size_t end)
{
    const size_t parameters = nn_model_parameters(bench.problem->model);

    request((struct message){
        .kind = MSG_FETCH,
        .fetch = {.step = step, .first_float = first * parameters, .end_float = end * parameters}});
    return must(sent(MSG_STATE));
}

static uint64_t hash_of_vector(uint64_t step, size_t idx)
{
    const struct action *state = fetch(step, idx, idx + 1);

    return nn_hash64(state->body, state->body_len);
}

START_TEST(trainer__a_chunk_leaves_before_the_backward_pass_ends)
{
    bench_config.hidden = 12000;
    open_in_group(2);
    bench_config.hidden = 16;
    run(0, 1);
    compute();
    ck_assert_uint_eq(must(sent(MSG_CHUNK))->head.chunk.receiver_id, 9);
    ck_assert_uint_gt(bench.jobs_count, 0);
    ck_assert_int_eq(bench.jobs[0]->kind, JOB_GRADIENT);
    close_bench();
}
END_TEST

START_TEST(trainer__a_halt_at_any_point_leaves_the_state_of_a_whole_step)
{
    const uint64_t want = hash_after(6);
    struct status status;

    open_in_group(1);
    run(0, 6);
    for (int i = 0; i < _i; i++)
        compute();
    request((struct message){.kind = MSG_HALT, .view = 6, .halt.tasks = 1});
    status = await_status();
    ck_assert_uint_eq(status.step, ((unsigned)_i + 1) / 2);
    ck_assert_uint_ne(status.asked_hash, 0);
    set_view(1);
    run(status.step, 6 - (uint32_t)status.step);
    ck_assert_uint_eq(await_status().hash, want);
    close_bench();
}
END_TEST

START_TEST(trainer__a_fetched_state_continues_on_another_node)
{
    const uint64_t want = hash_after(6);
    const struct action *state;
    size_t len;

    open_in_group(1);
    run(0, 2);
    await_status();
    state = fetch(2, 0, 2);
    len = state->body_len;
    memcpy(body, state->body, len);
    close_bench();

    open_bench();
    prepare();
    hear((struct message){.kind = MSG_STATE}, body, len, NULL);
    request((struct message){.kind = MSG_LOADED, .loaded.step = 2});
    set_view(1);
    run(2, 4);
    ck_assert_uint_eq(await_status().hash, want);
    close_bench();
}
END_TEST

START_TEST(trainer__the_state_survives_a_reconnect_to_the_same_or_a_resumed_run)
{
    const struct message welcome = {
        .kind = MSG_WELCOME,
        .run_id = _i ? 100 : 99,
        .welcome = {.protocol = MESSAGE_PROTOCOL,
                    .purpose = _i == 1 ? PURPOSE_RESUMED : PURPOSE_TRAINING}};

    open_in_group(1);
    run(0, 1);
    compute();
    feed((struct input){.kind = IN_CLOSED, .conn = bench.conn, .reason = RDT_CLOSED_DEAD});
    compute();
    ck_assert_ptr_null(did(ACT_SEND));
    bench.now += 1000000000;
    tick();
    connect_bench();
    hear(welcome, bench.problem->welcome, bench.problem->welcome_len, NULL);
    compute();
    request((struct message){.kind = MSG_HALT, .run_id = welcome.run_id});
    ck_assert_uint_eq(await_status().step, _i < 2);
    close_bench();
}
END_TEST

START_TEST(trainer__an_evaluation_for_a_lost_coordinator_is_dropped)
{
    open_in_group(1);
    request((struct message){.kind = MSG_EVAL, .view = 5, .eval.leaf_count = 1});
    feed((struct input){.kind = IN_CLOSED, .conn = bench.conn, .reason = RDT_CLOSED_DEAD});
    compute();
    ck_assert_ptr_null(did(ACT_SEND));
    close_bench();
}
END_TEST

START_TEST(trainer__B03_the_best_weights_stay)
{
    const uint64_t want = hash_after(3);

    open_bench();
    bench.problem->welcome[bench.problem->welcome_len - 33] = 1; /* keeps_best */
    prepare();
    set_view(1);
    run(0, 3);
    await_status();
    scores.last.step = scores.best.step = 3;
    run(3, 2);
    await_status();
    run(5, 1);
    scores.last.step = scores.best.step = 0;
    await_status();
    ck_assert_uint_eq(hash_of_vector(6, 2), want);
    close_bench();
}
END_TEST

/* Three vectors, and two runs of two steps. */
enum { FED_STEPS = 5, FED_VECTORS = 3, FED_PIECES = FED_VECTORS + 6, SECOND_RUN = FED_PIECES - 3 };

static struct {
    struct message head;
    uint8_t body[BODY_MAX];
    size_t len;
} pieces[FED_PIECES];

static void open_keeping_best(void)
{
    open_bench();
    bench.problem->welcome[bench.problem->welcome_len - 33] = 1;
    prepare();
}

/* The state after step 1 and four totals, of a run whose best weights are those after step 3. */
static void record_feed(void)
{
    struct feed_request feed = {.piece_len = TRAINING_STATE_FLOATS, .vectors = FED_VECTORS};
    struct wire_cursor w = wire_writer(body, sizeof body);

    open_keeping_best();
    set_view(1);
    run(0, 1);
    uint64_t hash = await_status().hash;

    wire_feed_request(&w, &feed);
    hear((struct message){.kind = MSG_FEED, .feed = {.step = 1, .feed_id = 7}}, body, w.len, NULL);
    request((struct message){.kind = MSG_RUN,
                             .run = {.step = 1, .step_count = 2, .weights_hash = hash}});
    hash = await_status().hash;
    scores.last.step = scores.best.step = 3;
    request((struct message){.kind = MSG_RUN,
                             .run = {.step = 3, .step_count = 2, .weights_hash = hash}});
    scores.last.step = scores.best.step = 0;
    await_status();
    for (uint32_t i = 0; i < FED_PIECES; i++) {
        hear((struct message){.kind = MSG_FEED, .feed = {.allowed_pieces = i + 1, .feed_id = 7}},
             NULL, 0, NULL);
        const struct action *piece = must(sent(MSG_PIECE));

        pieces[i].head = piece->head;
        pieces[i].len = piece->body_len;
        memcpy(pieces[i].body, piece->body, piece->body_len);
    }
    close_bench();
}

static void follow_feed(uint32_t count)
{
    open_keeping_best();
    hear((struct message){.kind = MSG_HALT, .view = 6, .halt.tasks = HALT_CATCH_UP}, NULL, 0, NULL);
    for (uint32_t i = 0; i < count; i++) {
        hear(pieces[i].head, pieces[i].body, pieces[i].len, NULL);
        if (bench.jobs_count > 0)
            compute();
    }
}

START_TEST(trainer__a_follower_reaches_the_weights_and_the_best_weights)
{
    const uint64_t best = hash_after(3), last = hash_after(FED_STEPS);

    record_feed();
    follow_feed(FED_PIECES);
    ck_assert_uint_eq(must(sent(MSG_TAKEN))->head.taken.step, FED_STEPS);
    hear((struct message){.kind = MSG_HALT, .view = 7}, NULL, 0, NULL);
    ck_assert_uint_eq(await_status().scores.best.step, 3);
    ck_assert_uint_eq(hash_of_vector(FED_STEPS, 0), last);
    ck_assert_uint_eq(hash_of_vector(FED_STEPS, 2), best);
    close_bench();
}
END_TEST

START_TEST(trainer__a_follower_gives_up_on_a_bad_piece)
{
    const uint32_t bad = _i == 3 || _i == 4 ? SECOND_RUN + 1 : SECOND_RUN;
    const uint64_t want = hash_after(3);

    record_feed();
    pieces[bad].head.piece.weights_hash += _i == 0;
    pieces[bad].head.piece.step += _i == 1;
    pieces[bad].len -= _i == 2 || _i == 3;
    pieces[bad].head.piece.remaining_bytes += _i == 4 ? UINT64_MAX : 0;
    pieces[bad].head.piece.record += _i == 5 ? PIECE_SLICE : 0;
    follow_feed(bad + 1);
    const struct status status = await_status();

    ck_assert(status.has_state);
    ck_assert_uint_eq(status.step, 3);
    ck_assert_uint_eq(hash_of_vector(3, 0), want);
    close_bench();
}
END_TEST

START_TEST(trainer__a_follower_has_no_state_until_its_first_run_ends)
{
    record_feed();
    follow_feed(SECOND_RUN - 1);
    hear((struct message){.kind = MSG_HALT, .view = 7}, NULL, 0, NULL);
    ck_assert(!await_status().has_state);
    close_bench();
}
END_TEST

START_TEST(trainer__waits_for_the_samples_it_lacks_and_asks_for_each_once)
{
    const uint64_t want = hash_after(6);
    uint64_t ids[90];

    open_bench();
    data_store_close(&bench.store);
    prepare();
    set_view(1);
    run(0, 6);
    ck_assert_uint_eq(bench.jobs_count, 0);
    ck_assert_uint_eq(must(sent(MSG_WANT))->body_len, sizeof ids);
    memcpy(ids, must(sent(MSG_WANT))->body, sizeof ids);
    for (size_t i = 0; i < 90; i++) {
        ck_assert(nn_dataset_get(bench.problem->train, ids[i], body));
        hear((struct message){.kind = MSG_SAMPLES}, body, NODE_INPUTS + 4, NULL);
        ck_assert_uint_eq(bench.jobs_count, i >= 39);
    }
    ck_assert_uint_eq(await_status().hash, want);
    close_bench();
}
END_TEST

START_TEST(trainer__a_sum_that_is_not_finite_is_a_fault_and_leaves_the_weights)
{
    const struct span leaf = {4, 1};
    const float nan = NAN;
    size_t len;

    open_in_group(2);
    run(0, 1);
    compute();
    len = must(sent(MSG_CHUNK))->body_len;
    memset(body, 0, len);
    memcpy(body + 16, &leaf, sizeof leaf);
    memcpy(body + COLLECTIVE_HEADER, &nan, sizeof nan);
    hear((struct message){.kind = MSG_CHUNK, .view = 4}, body, len, NULL);
    ck_assert_uint_eq(bench.jobs_count, 0); /* a chunk of an earlier view is ignored */
    hear((struct message){.kind = MSG_CHUNK, .view = 5}, body, len, NULL);
    const struct status status = await_status();
    ck_assert_uint_eq(must(sent(MSG_FAULT))->head.fault.cause, FAULT_WEIGHTS);
    ck_assert_uint_eq(hash_of_vector(0, 0), status.hash);
    close_bench();
}
END_TEST

START_TEST(trainer__a_request_that_does_not_fit_ends_the_connection)
{
    static const struct message bad[] = {
        {.kind = MSG_RUN},
        {.kind = MSG_RUN, .run.step_count = 7},
        {.kind = MSG_RUN, .run = {.step = 1, .step_count = 1}},
        {.kind = MSG_VIEW},
        {.kind = MSG_FETCH, .fetch.step = 1},
        {.kind = MSG_FETCH, .fetch.end_float = 100000},
        {.kind = MSG_STATE, .state.first_float = 1},
        {.kind = MSG_LOADED},
        {.kind = MSG_LOAD, .load = {.donor_id = 9, .float_count = 100000}},
        {.kind = MSG_INTRODUCE},
        {.kind = MSG_TIME_LINK, .time_link.partner_id = 0},
        {.kind = MSG_HISTORY, .history.first_step = 1},
        {.kind = MSG_EVAL},
        {.kind = MSG_EVAL, .eval = {.step = 1, .leaf_count = 1}},
        {.kind = MSG_EVAL, .eval = {.first_leaf = UINT32_MAX, .leaf_count = 2}},
        {.kind = MSG_SAMPLES, .samples.set = 2},
        {.kind = MSG_CHUNK, .view = 5},
    };

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        open_in_group(1);
        request(bad[i]);
        ck_assert_msg(did(ACT_ABORT) && bench.jobs_count == 0, "case %zu", i);
        close_bench();
    }
}
END_TEST

/* Appends the STATE messages of the last input to `state`, and returns their number. */
static uint32_t take_pieces(float *state, size_t *filled, void **user)
{
    uint32_t count = 0;

    for (size_t i = 0; i < bench.actions.count; i++) {
        const struct action *action = &bench.actions.items[i];

        if (action->kind != ACT_SEND || action->head.kind != MSG_STATE)
            continue;
        ck_assert_uint_eq(action->head.state.first_float, *filled);
        memcpy(state + *filled, action->body, action->body_len);
        *filled += action->body_len / sizeof *state;
        *user = action->user;
        count++;
    }
    return count;
}

/* In the second case, HALT ends the transfer. */
START_TEST(trainer__a_large_state_is_copied_a_window_at_a_time)
{
    bench_config.hidden = 65536;
    open_bench();
    prepare();
    bench_config.hidden = 16;
    const size_t parameters = nn_model_parameters(bench.problem->model);
    float *weights = nn_floats(2 * parameters); /* and the momentum */
    struct input released = {.kind = IN_RELEASED, .head.kind = MSG_STATE};
    size_t filled = 0;

    fetch(0, 0, 2);
    take_pieces(weights, &filled, &released.user);
    ck_assert_uint_lt(filled, 2 * parameters);
    while (_i == 0 && filled < 2 * parameters) {
        ck_assert_ptr_null(sent(MSG_STATUS));
        feed(released);
        ck_assert_uint_eq(take_pieces(weights, &filled, &released.user), 1);
    }
    if (_i == 1)
        request((struct message){.kind = MSG_HALT});
    const uint64_t hash = await_status().hash;

    ck_assert(_i == 1 || hash == nn_hash64(weights, parameters * sizeof *weights));
    feed(released);
    ck_assert_ptr_null(sent(MSG_STATE));
    nn_floats_free(weights);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("trainer");
    TCase *tcase = tcase_create("trainer");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, trainer__a_chunk_leaves_before_the_backward_pass_ends);
    tcase_add_loop_test(tcase, trainer__a_halt_at_any_point_leaves_the_state_of_a_whole_step, 0, 4);
    tcase_add_test(tcase, trainer__a_fetched_state_continues_on_another_node);
    tcase_add_loop_test(tcase, trainer__the_state_survives_a_reconnect_to_the_same_or_a_resumed_run,
                        0, 3);
    tcase_add_loop_test(tcase, trainer__a_large_state_is_copied_a_window_at_a_time, 0, 2);
    tcase_add_test(tcase, trainer__an_evaluation_for_a_lost_coordinator_is_dropped);
    tcase_add_test(tcase, trainer__B03_the_best_weights_stay);
    tcase_add_test(tcase, trainer__a_follower_reaches_the_weights_and_the_best_weights);
    tcase_add_loop_test(tcase, trainer__a_follower_gives_up_on_a_bad_piece, 0, 6);
    tcase_add_test(tcase, trainer__a_follower_has_no_state_until_its_first_run_ends);
    tcase_add_test(tcase, trainer__waits_for_the_samples_it_lacks_and_asks_for_each_once);
    tcase_add_test(tcase, trainer__a_sum_that_is_not_finite_is_a_fault_and_leaves_the_weights);
    tcase_add_test(tcase, trainer__a_request_that_does_not_fit_ends_the_connection);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
