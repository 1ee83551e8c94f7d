/* SPDX-License-Identifier: MIT */
/* The dispatcher in virtual time, against scripted nodes. */
#include "tests/cluster/kinds.h"
#include "tests/cluster/random.h"

#include <cluster/util/text.h>
#include <coordinator/dispatch/dispatcher.h>

#include "tests/cluster/actions.h"
#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { ROWS = 64, MANY_ROWS = 8192, BLOCK_ROWS = 8, COLS = 3, DEPTH = 3, NODES = 65, MS = 1000000 };
enum { RESULT_LEN = BLOCK_ROWS * COLS * sizeof(float), LARGE = 512 };

static float a[LARGE * LARGE], b[LARGE * LARGE], c[MANY_ROWS * COLS];
static struct dispatcher *dispatcher;
static struct operation operation;
static struct actions actions;
static uint64_t now, probe_ns;
static uint32_t threads, own_threads = 1;
static uint64_t given[NODES], answered[NODES];

static void feed(struct input input)
{
    actions_discard(&actions);
    lifecycle_step(dispatcher_lifecycle(dispatcher), &input, now, &actions);
    for (size_t i = 0; i < actions.count; i++)
        if (actions.items[i].kind == ACT_SEND && actions.items[i].head.kind == MSG_BLOCK)
            given[actions.items[i].conn.slot]++;
}

static void pass(uint64_t ms)
{
    now += ms * MS;
    feed((struct input){.kind = IN_TIME});
    if (dispatcher_deadline(dispatcher) <= now)
        feed((struct input){.kind = IN_TIME});
}

static bool did(enum action_kind kind, const char *text)
{
    for (size_t i = 0; i < actions.count; i++)
        if (actions.items[i].kind == kind && strstr(actions.items[i].text, text))
            return true;
    return false;
}

static struct rdt_conn conn_of(uint32_t idx)
{
    return (struct rdt_conn){.slot = idx, .generation = 1};
}

static void hear(uint32_t idx, struct message head, const void *body, size_t len)
{
    head.run_id = 77;
    feed((struct input){
        .kind = IN_MESSAGE, .conn = conn_of(idx), .head = head, .body = body, .body_len = len});
}

static void join(uint32_t idx)
{
    struct body_join join = {.instance = idx, .threads = threads};
    static uint8_t body[BODY_MAX];

    text_format(join.name, sizeof join.name, "n%u", idx);
    feed((struct input){.kind = IN_CONNECTED, .conn = conn_of(idx), .incoming = true});
    hear(idx, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body,
         body_join_encode(&join, body));
    hear(idx, (struct message){.kind = MSG_READY}, body,
         body_ready_encode(&(struct body_ready){.fingerprint = 5}, body));
    hear(idx,
         (struct message){
             .kind = MSG_CAPACITY, .count = threads, .aux = 1 << 30, .busy_ns = probe_ns},
         NULL, 0);
}

static void lose(uint32_t idx)
{
    feed((struct input){.kind = IN_CLOSED, .conn = conn_of(idx)});
}

static void answer(uint32_t idx, float value)
{
    float values[BLOCK_ROWS * COLS];

    for (size_t i = 0; i < BLOCK_ROWS * COLS; i++)
        values[i] = value;
    hear(idx, (struct message){.kind = MSG_RESULT, .step = answered[idx]++}, values, sizeof values);
}

static void answer_all(uint32_t idx)
{
    while (answered[idx] < given[idx])
        answer(idx, 1);
}

static void close_job(void)
{
    if (dispatcher)
        dispatcher_abort(dispatcher, "the test is over");
    dispatcher_free(dispatcher);
}

/* With no nodes to wait for it is a service, and the test submits the operation. */
static void open_job(uint32_t nodes, uint64_t rows)
{
    const struct dispatcher_config config = {
        .lifecycle = {.members = {.run_id = 77, .stuck_ns = 5000000000},
                      .nodes = nodes,
                      .wait_ns = 1000,
                      .needs_no_nodes = nodes == 0},
        .welcome.kernel = "Zen",
        .fingerprint = 5,
        .probe_ns = 100 * MS,
        .threads = own_threads,
        .cpus = own_threads,
        .is_service = nodes == 0};

    close_job();
    now = threads = 1;
    probe_ns = MS;
    memset(c, 0, sizeof c);
    memset(given, 0, sizeof given);
    memset(answered, 0, sizeof answered);
    ck_assert_int_eq(dispatcher_open(&dispatcher, &config), 0);
    operation = (struct operation){.block = {.batch = 1, .m = rows, .n = COLS, .k = 2},
                                   .data = {{a, b}, .c = c}};
    if (nodes > 0) {
        operation.block.exact = true;
        operation.where = OPERATION_NODES;
        operation.tiling = (struct tiling){.batch = 1, .m = BLOCK_ROWS, .n = COLS};
        dispatcher_submit(dispatcher, &operation);
    }
    pass(0);
}

START_TEST(product__a_result_is_stored_and_followed_by_the_next_block)
{
    open_job(1, ROWS);
    join(1);
    ck_assert_uint_eq(given[1], DEPTH);
    answer(1, 7);
    ck_assert_uint_eq(operation.done, 1);
    ck_assert_float_eq(c[BLOCK_ROWS * COLS - 1], 7);
    ck_assert_float_eq(c[BLOCK_ROWS * COLS], 0);
    ck_assert_uint_eq(given[1], DEPTH + 1);
}
END_TEST

START_TEST(product__results_that_do_not_fit_cost_the_connection)
{
    const struct {
        struct message head;
        size_t len;
    } bad[] = {
        {{.kind = MSG_RESULT, .step = DEPTH}, RESULT_LEN},
        {{.kind = MSG_RESULT, .step = UINT64_MAX}, RESULT_LEN},
        {{.kind = MSG_RESULT, .aux = 4}, RESULT_LEN},
        {{.kind = MSG_RESULT}, RESULT_LEN - 1},
        {{.kind = MSG_RESULT}, RESULT_LEN + 4},
        {{.kind = MSG_RESULT}, 0},
        {{.kind = MSG_PROGRESS, .aux = 0}, 0},
        {{.kind = MSG_PROGRESS, .aux = 1}, 0},
        {{.kind = MSG_PROGRESS, .step = DEPTH, .aux = 1}, 0},
        {{.kind = MSG_CAPACITY, .count = 1}, 0},
    };

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        open_job(1, ROWS);
        join(1);
        hear(1, bad[i].head, a, bad[i].len);
        ck_assert_msg(did(ACT_ABORT, ""), "case %zu", i);
        ck_assert_uint_eq(operation.done, 0);
        lose(1);
        join(2);
        answer_all(2);
        ck_assert_uint_eq(operation.done, 8);
        ck_assert_uint_eq(operation.repeated, DEPTH);
    }
}
END_TEST

START_TEST(product__one_member_cannot_answer_for_another)
{
    open_job(2, BLOCK_ROWS);
    join(1);
    join(2);
    answer(2, 1);
    ck_assert(did(ACT_ABORT, ""));
    ck_assert_uint_eq(operation.done, 0);
}
END_TEST

START_TEST(product__few_blocks_are_spread_but_not_to_a_very_slow_node)
{
    open_job(4, ROWS);
    for (uint32_t i = 1; i <= 3; i++)
        join(i);
    probe_ns = 100 * MS;
    join(4);
    static const uint64_t expected[] = {0, 3, 3, 2, 0};
    ck_assert_mem_eq(given, expected, sizeof expected);
}
END_TEST

/* The second node does all that it can, and is then given the blocks of the silent first. */
static void leave_one_behind(void)
{
    open_job(2, ROWS);
    join(1);
    join(2);
    answer_all(2);
    ck_assert_uint_eq(operation.done, 5);
    pass(300);
    ck_assert_uint_eq(given[2], 8);
}

START_TEST(product__blocks_of_a_late_node_are_reissued_once)
{
    leave_one_behind();
    answer(2, 1);
    lose(1);
    answer_all(2);
    ck_assert_uint_eq(given[2], 8);
    ck_assert_uint_eq(operation.repeated, 3);
    for (size_t i = 0; i < ROWS * COLS; i++)
        ck_assert_float_eq(c[i], 1);
}
END_TEST

START_TEST(product__a_late_result_counts_if_it_is_first)
{
    leave_one_behind();
    answer_all(1);
    ck_assert(did(ACT_EVENT, "end code=0"));
}
END_TEST

START_TEST(product__copies_that_differ_end_the_run)
{
    leave_one_behind();
    answer(2, 1);
    answer(1, 2);
    lose(1);
    lose(2);
    ck_assert(did(ACT_EXIT, "--check"));
}
END_TEST

START_TEST(product__many_nodes_get_all_blocks_at_once)
{
    open_job(64, MANY_ROWS);
    threads = 30;
    for (uint32_t i = 1; i <= 64; i++)
        join(i);
    for (uint32_t i = 1; i <= 64; i++)
        ck_assert_uint_eq(given[i], MANY_ROWS / BLOCK_ROWS / 64);
    ck_assert_uint_gt(dispatcher_deadline(dispatcher), now);
}
END_TEST

START_TEST(product__strangers_change_nothing)
{
    uint64_t state = random_seed();
    uint8_t junk[RESULT_LEN];

    for (int run = 0; run < 200; run++) {
        open_job(1, ROWS);
        for (int i = 0; i < 60; i++) {
            const uint32_t idx = 1 + (uint32_t)random_below(&state, 5);
            const uint64_t what = random_below(&state, 12);
            const struct message head = {.kind = any_kind(random_next(&state)),
                                         .step = random_below(&state, 3)};

            random_fill(&state, junk, sizeof junk);
            if (what <= 1)
                lose(idx);
            if (what == 0)
                join(idx);
            hear(idx, head, junk, random_below(&state, sizeof junk));
            ck_assert(!did(ACT_EXIT, ""));
        }
        ck_assert_uint_eq(operation.done, 0);
        ck_assert_mem_eq(c, a, ROWS * COLS * sizeof *c);
    }
}
END_TEST

START_TEST(members__who_returns_no_block_is_lost)
{
    open_job(1, ROWS);
    join(1);
    for (int i = 0; i < 49; i++) { /* nothing was measured yet: ten times the limit */
        pass(1000);
        ck_assert(!did(ACT_ABORT, ""));
    }
    pass(2000);
    ck_assert(did(ACT_ABORT, ""));
    lose(1);
    ck_assert(did(ACT_EVENT, "lost node=n1 reason=stuck"));
    join(2);
    ck_assert_uint_eq(given[2], DEPTH);
}
END_TEST

static struct block samples(uint64_t flops)
{
    return (struct block){BLOCK_INFER, .batch = 1,      .m = BLOCK_ROWS,      .n = COLS,
                          .k = 2,      .model_len = 64, .sample_flops = flops};
}

START_TEST(service__uses_nodes_only_when_that_is_faster)
{
    const struct block large = {.batch = 1, .m = LARGE, .n = LARGE, .k = LARGE};
    const struct {
        struct block block;
        uint64_t probe_ms; /* the coordinator's is 100 */
        bool is_local;
    } cases[] = {{large, 1, false},
                 {large, 100, true},
                 {{.batch = 1, .m = 8, .n = 8, .k = 8}, 1, true},
                 {samples(1000000), 1, false},
                 {samples(100), 1, true}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        open_job(0, 0);
        probe_ns = cases[i].probe_ms * MS;
        join(1);
        operation.block = cases[i].block;
        dispatcher_submit(dispatcher, &operation);
        pass(0);
        ck_assert_msg(operation.is_local == cases[i].is_local, "case %zu", i);
    }
}
END_TEST

START_TEST(service__a_lone_sample_goes_where_most_threads_can_share_it)
{
    const struct {
        uint32_t own_threads, node_threads;
        uint64_t probe_ms; /* the coordinator's is 100 */
        bool is_local;
    } cases[] = {{1, 1, 100, true}, {2, 8, 100, false}, {1, 1, 50, false}, {8, 1, 50, true}};

    own_threads = cases[_i].own_threads;
    open_job(0, 0);
    threads = cases[_i].node_threads;
    probe_ns = cases[_i].probe_ms * MS;
    join(1);
    operation.block = samples(1 << 30);
    operation.block.m = 1;
    dispatcher_submit(dispatcher, &operation);
    pass(0);
    ck_assert_int_eq(operation.is_local, cases[_i].is_local);
}
END_TEST

/* The coordinator's probe took 100 ms. */
START_TEST(service__a_noisy_probe_does_not_exclude_the_nodes)
{
    const bool is_really_slow = _i;

    open_job(0, ROWS);
    probe_ns = is_really_slow ? 400 * MS : 200 * MS;
    join(1);
    join(2);
    operation.block = (struct block){.batch = 1, .m = LARGE, .n = LARGE, .k = LARGE};
    dispatcher_submit(dispatcher, &operation);
    pass(0);
    ck_assert_int_eq(operation.is_local, is_really_slow);
}
END_TEST

START_TEST(service__late_samples_are_computed_locally)
{
    open_job(0, 0);
    join(1);
    operation.block = samples(1000000);
    dispatcher_submit(dispatcher, &operation);
    pass(0);
    ck_assert_uint_eq(given[1], 1);
    ck_assert_ptr_null(dispatcher_next_task(dispatcher));
    ck_assert_uint_lt(dispatcher_deadline(dispatcher), 15 * MS);
    pass(15);
    struct local_task *task = dispatcher_next_task(dispatcher);
    ck_assert_ptr_nonnull(task);
    answer(1, 7); /* the local thread owns the outputs now */
    ck_assert_float_eq(c[0], 0);
    dispatcher_task_done(dispatcher, task);
    pass(0);
    ck_assert_ptr_eq(dispatcher_next_finished(dispatcher), &operation);
    ck_assert_ptr_null(operation.error);
}
END_TEST

START_TEST(service__a_cancelled_operation_is_not_written_to)
{
    open_job(0, BLOCK_ROWS);
    join(1);
    operation.where = OPERATION_NODES;
    dispatcher_submit(dispatcher, &operation);
    pass(0);
    operation.cancelled = true;
    pass(100);
    ck_assert_ptr_eq(dispatcher_next_finished(dispatcher), &operation);
    answer(1, 7);
    ck_assert(!did(ACT_ABORT, ""));
    ck_assert_float_eq(c[0], 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("product_members");
    TCase *tcase = tcase_create("product_members");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, product__a_result_is_stored_and_followed_by_the_next_block);
    tcase_add_test(tcase, product__results_that_do_not_fit_cost_the_connection);
    tcase_add_test(tcase, product__one_member_cannot_answer_for_another);
    tcase_add_test(tcase, product__few_blocks_are_spread_but_not_to_a_very_slow_node);
    tcase_add_test(tcase, product__blocks_of_a_late_node_are_reissued_once);
    tcase_add_test(tcase, product__a_late_result_counts_if_it_is_first);
    tcase_add_test(tcase, product__copies_that_differ_end_the_run);
    tcase_add_test(tcase, product__many_nodes_get_all_blocks_at_once);
    tcase_add_test(tcase, product__strangers_change_nothing);
    tcase_add_test(tcase, members__who_returns_no_block_is_lost);
    tcase_add_test(tcase, service__uses_nodes_only_when_that_is_faster);
    tcase_add_loop_test(tcase, service__a_noisy_probe_does_not_exclude_the_nodes, 0, 2);
    tcase_add_loop_test(tcase, service__a_lone_sample_goes_where_most_threads_can_share_it, 0, 4);
    tcase_add_test(tcase, service__late_samples_are_computed_locally);
    tcase_add_test(tcase, service__a_cancelled_operation_is_not_written_to);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
