/* SPDX-License-Identifier: MIT */
/* A node that computes blocks, against a scripted coordinator. */
#include "tests/cluster/kinds.h"
#include "tests/cluster/random.h"

#include <blocks/panel_hash.h>
#include <blocks/tile_compute.h>
#include <cluster/proto/panels.h>
#include <cluster/util/text.h>
#include <nn/internal/inference.h>
#include <node/node.h>

#include "tests/cluster/actions.h"
#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { RUN_ID = 99, MEMORY = 4096 };

static const struct block product = {.batch = 1, .m = 2, .n = 2, .k = 2};
static const float a[] = {1, 2, 3, 4}, b[] = {5, 6, 7, 8}, ab[] = {19, 22, 43, 50};

static struct {
    struct worker *worker;
    struct data_store store;
    struct actions actions;
    struct rdt_conn conn;
    uint64_t now;
    void *job;
    bool aborted;
    struct action exit, capacity, progress, pulled, result;
} bench;

static void feed(struct input input)
{
    actions_discard(&bench.actions);
    input.conn = bench.conn;
    worker_step(bench.worker, &input, bench.now, &bench.actions);
    for (size_t i = 0; i < bench.actions.count; i++) {
        const struct action *action = &bench.actions.items[i];

        bench.aborted |= action->kind == ACT_ABORT;
        if (action->kind == ACT_COMPUTE)
            bench.job = action->job;
        if (action->kind == ACT_EXIT)
            bench.exit = *action;
        if (action->head.kind == MSG_CAPACITY)
            bench.capacity = *action;
        if (action->head.kind == MSG_PROGRESS)
            bench.progress = *action;
        if (action->head.kind == MSG_PULLED)
            bench.pulled = *action;
        if (action->head.kind == MSG_RESULT)
            bench.result = *action;
    }
}

static void compute(void)
{
    for (void *job; (job = bench.job);) {
        bench.job = NULL;
        worker_run(bench.worker, job);
        feed((struct input){.kind = IN_COMPUTED, .job = job, .busy_ns = 1000});
    }
}

static void hear(struct message head, const void *body, size_t len)
{
    head.run_id = RUN_ID;
    feed((struct input){.kind = IN_MESSAGE, .head = head, .body = body, .body_len = len});
}

static void send_operand(uint32_t slot, const float values[4])
{
    hear((struct message){.kind = MSG_OPERAND, .first = slot, .total_len = sizeof a}, values,
         sizeof a);
}

static void send_slice(struct block block, struct message head)
{
    uint8_t body[BLOCK_BODY_MAX];

    head.kind = MSG_BLOCK;
    head.step = 9;
    hear(head, body, block_encode(&block, body));
}

static void send_block(struct block block, uint32_t a_slot, uint32_t b_slot)
{
    send_slice(block, (struct message){.first = a_slot, .count = b_slot, .slices = 1});
}

static void send_part(struct panel_chunk chunk, const float values[4])
{
    uint8_t body[PANEL_CHUNK_HEADER + sizeof a];

    chunk.kind = PANEL_PART;
    panel_chunk_encode(&chunk, body);
    memcpy(body + PANEL_CHUNK_HEADER, values, sizeof a);
    hear((struct message){.kind = MSG_CHUNK}, body, sizeof body);
}

static void join(uint64_t needed)
{
    struct block_welcome welcome = {.needed = needed};
    uint8_t body[BLOCK_BODY_MAX];

    ck_assert_int_eq(nn_blas_open(NULL, NULL), 0);
    text_format(welcome.kernel, sizeof welcome.kernel, "%s", nn_blas_kernel());
    bench.conn.generation++;
    bench.now += UINT64_C(60000000000);
    feed((struct input){.kind = IN_TIME});
    feed((struct input){.kind = IN_CONNECTED, .peer = rdt_addr_v4(10, 0, 0, 1, 7)});
    hear((struct message){.kind = MSG_WELCOME, .first = MESSAGE_PROTOCOL, .aux = PURPOSE_PRODUCT},
         body, block_welcome_encode(&welcome, body));
    compute();
}

static void open_bench(uint64_t memory)
{
    const struct node_config config = {.worker = {.peers = {rdt_addr_v4(10, 0, 0, 1, 7)},
                                                  .peers_count = 1,
                                                  .name = "bench",
                                                  .threads = 2,
                                                  .wait_ns = UINT64_MAX},
                                       .store = &bench.store,
                                       .memory = memory};

    memset(&bench, 0, sizeof bench);
    ck_assert_int_eq(node_open(&bench.worker, &config), 0);
}

static void get_ready(void)
{
    open_bench(MEMORY);
    join(0);
    send_operand(0, a);
    send_operand(1, b);
    ck_assert(!bench.aborted);
}

static void close_bench(void)
{
    actions_discard(&bench.actions);
    worker_free(bench.worker);
}

START_TEST(matrix__reports_its_capacity_and_keeps_operands_and_lent_results)
{
    get_ready();
    ck_assert_uint_eq(bench.capacity.head.count, 2);
    ck_assert_uint_eq(bench.capacity.head.aux, MEMORY);
    ck_assert_uint_eq(bench.capacity.head.busy_ns, 1000);
    send_block(product, 0, 1);
    compute();
    const struct action first = bench.result;
    send_block(product, 0, 0);
    compute();
    ck_assert_uint_eq(first.head.step, 9);
    ck_assert_mem_eq(first.body, ab, sizeof ab);
    ck_assert_mem_eq(bench.result.body, ((float[]){7, 10, 15, 22}), sizeof ab);
    close_bench();
}
END_TEST

START_TEST(matrix__operands_that_do_not_fit_cost_the_connection)
{
    const struct message bad[] = {
        {MSG_OPERAND, .first = BLOCK_SLOTS, .total_len = sizeof a},
        {MSG_OPERAND, .first = 0, .total_len = sizeof a}, /* in use */
        {MSG_OPERAND, .first = 2, .total_len = sizeof a - 1},
        {MSG_OPERAND, .first = 2, .total_len = MEMORY},
        {MSG_OPERAND, .first = 2, .total_len = 64, .aux = 4},
        {MSG_OPERAND, .first = 2, .total_len = sizeof a, .count = PANEL_IS_PACKED},
        {MSG_OPERAND, .first = 2, .total_len = sizeof a, .count = PANEL_IS_PACKED + 1},
        {MSG_PULL, .first = 0, .count = 5, .total_len = sizeof a}, /* in use */
        {MSG_PULL, .first = 2, .count = 5, .total_len = MEMORY},
        {MSG_PULL, .first = 2, .count = 5, .total_len = 0},
        {MSG_PULL, .first = 2, .count = 0, .total_len = sizeof a},
        {MSG_PULL, .first = 2, .count = 5, .total_len = sizeof a, .aux = BLOCK_SLOTS},
        {MSG_PEERS, .step = 1},
    };

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        get_ready();
        send_block(product, 0, 1);
        hear(bad[i], a, sizeof a);
        ck_assert_msg(bench.aborted, "case %zu", i);
        close_bench();
    }
}
END_TEST

START_TEST(matrix__blocks_that_do_not_fit_cost_the_connection)
{
    const struct {
        struct block block;
        uint32_t slot;
    } bad[] = {{product, 2},
               {product, BLOCK_SLOTS},
               {{.batch = 1, .m = 3, .n = 2, .k = 2}, 1},
               {{.broadcast = {true, true}, .batch = MEMORY, .m = 2, .n = 2, .k = 2}, 1},
               {{BLOCK_INFER, .batch = 1, .m = 2, .n = 2, .k = 2, .model_len = sizeof b}, 1}};

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        get_ready();
        send_block(bad[i].block, 0, bad[i].slot);
        compute();
        ck_assert_msg(bench.aborted, "case %zu", i);
        close_bench();
    }
}
END_TEST

/* Each piece has five words, of which only the lowest bytes are given. */
static void send_pieces(const uint8_t words[][5], size_t count)
{
    uint8_t body[BLOCK_BODY_MAX + 3 * 20] = {0};
    size_t len = block_encode(&product, body);

    for (size_t i = 0; i < 5 * count; i++, len += 4)
        body[len] = words[i / 5][i % 5];
    hear((struct message){.kind = MSG_BLOCK, .step = 9, .slices = 1}, body, len);
}

/* B's first row is the second of b.  Below it are the first element of b, and the last of a. */
START_TEST(matrix__puts_b_together_from_pieces)
{
    const uint8_t pieces[][5] = {{1, 8, 8, 1, 8}, {1, 0, 8, 1, 4}, {0, 12, 8, 1, 4}};
    static const float expected[] = {17, 16, 41, 40};

    get_ready();
    send_pieces(pieces, 3);
    compute();
    ck_assert(!bench.aborted);
    ck_assert_mem_eq(bench.result.body, expected, sizeof expected);
    close_bench();
}
END_TEST

START_TEST(matrix__pieces_that_do_not_fit_cost_the_connection)
{
    const uint8_t bad[][2][5] = {{{1, 0, 8, 2, 4}, {2, 0, 8, 2, 4}},  /* an empty slot */
                                 {{1, 0, 8, 2, 4}, {1, 8, 8, 2, 4}},  /* beyond its source */
                                 {{1, 0, 8, 2, 4}, {1, 0, 8, 2, 8}},  /* too wide */
                                 {{1, 0, 8, 1, 8}, {1, 0, 8, 2, 8}},  /* too high */
                                 {{1, 0, 8, 2, 4}, {1, 0, 8, 1, 4}},  /* unlike its neighbour */
                                 {{1, 0, 8, 1, 8}, {1, 0, 8, 1, 4}},  /* a gap */
                                 {{1, 0, 8, 2, 8}, {1, 0, 8, 0, 8}}}; /* empty */

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        get_ready();
        send_pieces(bad[i], 2);
        ck_assert_msg(bench.aborted, "case %zu", i);
        close_bench();
    }
}
END_TEST

START_TEST(matrix__adds_the_slices_of_a_tile)
{
    get_ready();
    send_slice(product, (struct message){.count = 1, .aux = 0, .slices = 2});
    compute();
    ck_assert_uint_eq(bench.progress.head.aux, 1);
    ck_assert_ptr_null(bench.result.body);
    send_operand(1, a);
    send_slice(product, (struct message){.count = 1, .aux = 1, .slices = 2});
    compute();
    ck_assert_mem_eq(bench.result.body, ((float[]){19 + 7, 22 + 10, 43 + 15, 50 + 22}), sizeof ab);
    close_bench();
}
END_TEST

START_TEST(matrix__a_slice_that_does_not_continue_its_tile_costs_the_connection)
{
    const struct {
        struct block block;
        struct message head;
    } bad[] = {{product, {.aux = 0, .slices = 3}},
               {product, {.aux = 2, .slices = 3}},
               {product, {.aux = 1, .slices = 2}},
               {{.batch = 1, .m = 4, .n = 4, .k = 1}, {.aux = 1, .slices = 3}}};

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        get_ready();
        send_slice(product, (struct message){.slices = 3});
        ck_assert(!bench.aborted);
        send_slice(bad[i].block, bad[i].head);
        ck_assert_msg(bench.aborted, "case %zu", i);
        close_bench();
    }
}
END_TEST

START_TEST(matrix__confirms_a_cancel_when_the_slots_are_free)
{
    get_ready();
    send_slice(product, (struct message){.aux = 0, .slices = 2});
    send_slice(product, (struct message){.aux = 1, .slices = 2});
    hear((struct message){.kind = MSG_CANCEL, .step = 9}, NULL, 0);
    ck_assert_int_ne(bench.result.head.kind, MSG_RESULT);
    compute();
    ck_assert_uint_eq(bench.result.head.step, 9);
    ck_assert_uint_eq(bench.result.body_len, 0);
    send_operand(0, b);
    ck_assert(!bench.aborted);
    close_bench();
}
END_TEST

START_TEST(matrix__takes_a_pulled_panel_only_from_its_source_and_reports_its_hash)
{
    const struct panel_chunk right = {.sender = 5, .to = {2, 30}};

    get_ready();
    hear((struct message){MSG_PULL, .step = 30, .first = 2, .count = 5, .total_len = sizeof b},
         NULL, 0);
    send_part((struct panel_chunk){.sender = 6, .to = right.to}, a);
    send_part((struct panel_chunk){.sender = 5, .to = {2, 29}}, a);
    send_part((struct panel_chunk){.sender = 5, .to = right.to, .offset = 4}, a);
    ck_assert_int_ne(bench.pulled.head.kind, MSG_PULLED);
    send_part(right, b);
    ck_assert_uint_eq(bench.pulled.head.hash, nn_hash64(b, sizeof b));
    send_part(right, a);
    send_block(product, 0, 2);
    compute();
    ck_assert_mem_eq(bench.result.body, ab, sizeof ab);
    close_bench();
}
END_TEST

/* A run of bytes that all have this value. */
static void send_run(size_t offset, uint32_t len, uint8_t value)
{
    static uint8_t body[BODY_MAX];
    const struct panel_chunk chunk = {PANEL_PACKED, .sender = 5, .to = {2, 30}, .offset = offset};
    const uint8_t header[] = {1, 1,     (uint8_t)len, (uint8_t)(len >> 8), (uint8_t)(len >> 16),
                              0, value, value};

    panel_chunk_encode(&chunk, body);
    memcpy(body + PANEL_CHUNK_HEADER, header, sizeof header);
    hear((struct message){.kind = MSG_CHUNK}, body, PANEL_CHUNK_HEADER + sizeof header + len / 8);
}

START_TEST(matrix__a_packed_run_fills_only_whole_parts_that_are_missing)
{
    enum { PART = PANEL_PART_LEN, LEN = 2 * PART + 8 };
    static uint8_t expected[LEN];

    open_bench(1 << 20);
    join(0);
    hear((struct message){MSG_PULL, .step = 30, .first = 2, .count = 5, .total_len = LEN}, NULL, 0);
    send_run(0, PART + 8, 9);    /* it ends within a part */
    send_run(PART, 2 * PART, 9); /* beyond the panel */
    send_run(8, PART, 9);
    send_run(PART, PART, 1);
    ck_assert_int_ne(bench.pulled.head.kind, MSG_PULLED);
    send_run(0, LEN, 2);
    memset(expected, 2, LEN);
    memset(expected + PART, 1, PART);
    ck_assert_uint_eq(bench.pulled.head.hash, panel_hash(expected, LEN));
    ck_assert_uint_eq(bench.pulled.head.pulled_len, 8 + PART / 8 + 8 + LEN / 8);
    close_bench();
}
END_TEST

START_TEST(matrix__survives_any_message)
{
    uint64_t state = random_seed();

    for (int run = 0; run < 60; run++) {
        get_ready();
        for (int i = 0; i < 40 && !bench.aborted && bench.exit.kind != ACT_EXIT; i++) {
            const uint64_t kind = any_kind(random_next(&state));
            const struct message head = {.kind = i % 4 ? MSG_BLOCK : (enum message_kind)kind,
                                         .step = (uint64_t)i,
                                         .first = (uint32_t)random_below(&state, 2),
                                         .total_len = random_below(&state, 100)};
            uint8_t body[BLOCK_BODY_MAX];
            const size_t len = block_encode(&product, body);

            body[random_below(&state, sizeof body)] = (uint8_t)random_below(&state, 64);
            hear(head, body, len);
            if (random_below(&state, 2))
                compute();
        }
        feed((struct input){.kind = IN_CLOSED});
        compute();
        close_bench();
    }
}
END_TEST

START_TEST(matrix__a_lost_connection_begins_anew)
{
    get_ready();
    send_block(product, 0, 1);
    feed((struct input){.kind = IN_CLOSED, .reason = RDT_CLOSED_DEAD});
    compute();
    join(0);
    ck_assert_ptr_null(bench.result.body);
    ck_assert(!bench.aborted);
    send_block(product, 0, 1);
    ck_assert(bench.aborted);
    close_bench();
}
END_TEST

START_TEST(matrix__b25_a_b_larger_than_the_machine_is_refused_with_its_size)
{
    open_bench(0);
    join(UINT64_C(16000000000000));
    ck_assert_int_eq(bench.exit.code, WORKER_NOT_STARTED);
    ck_assert_ptr_nonnull(strstr(bench.exit.text, "15258794 MiB"));
    close_bench();
}
END_TEST

/* ---------- models ---------- */

enum { MODEL_LEN = 1500 }; /* two fit the memory beside their panels */

static uint32_t packings;

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names */
int __real_nn_inference_open(struct nn_inference **, const struct nn_model *, const float *);
int __wrap_nn_inference_open(struct nn_inference **, const struct nn_model *, const float *);
size_t __wrap_nn_inference_bytes(const struct nn_model *model);

int __wrap_nn_inference_open(struct nn_inference **out, const struct nn_model *model,
                             const float *weights)
{
    packings++;
    return __real_nn_inference_open(out, model, weights);
}

size_t __wrap_nn_inference_bytes(const struct nn_model *model)
{
    (void)model;
    return MODEL_LEN;
}
/* NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming) */

/* All of its weights and its bias have this value.  Returns its block for the sample `a`. */
static struct block send_model(uint32_t slot, float value)
{
    static const char json[] = "{\"input\": [4], \"loss\": \"mse\", \"layers\": [{\"dense\": 1}]}";
    const size_t parameters = 5;
    size_t len;
    struct packed_model *packed = packed_model_new(parameters, json, sizeof json - 1, &len);

    for (size_t i = 0; i < parameters; i++)
        packed->weights[i] = value;
    hear((struct message){.kind = MSG_OPERAND, .first = slot, .total_len = len}, packed, len);
    free(packed);
    return (struct block){BLOCK_INFER, .batch = 1, .m = 1, .n = 1, .k = 4, .model_len = len};
}

static void expect_model(struct block block, uint32_t slot, float value, uint32_t packed_so_far)
{
    const float output = (1 + 2 + 3 + 4) * value + value;

    send_block(block, 0, slot);
    compute();
    ck_assert(!bench.aborted);
    ck_assert_mem_eq(bench.result.body, &output, sizeof output);
    ck_assert_uint_eq(packings, packed_so_far);
}

START_TEST(matrix__packs_a_model_once_and_again_when_its_slot_gets_other_weights)
{
    get_ready();
    const struct block block = send_model(1, 1);
    send_model(2, 2);
    expect_model(block, 1, 1, 1);
    expect_model(block, 2, 2, 2);
    expect_model(block, 1, 1, 2);
    send_model(1, 3);
    expect_model(block, 1, 3, 3);
    expect_model(block, 2, 2, 3);
    close_bench();
}
END_TEST

START_TEST(matrix__packed_models_give_way_to_panels_and_newer_models)
{
    static const uint8_t large[MODEL_LEN];

    get_ready();
    const struct block block = send_model(1, 1);
    send_model(2, 2);
    send_model(3, 3);
    expect_model(block, 1, 1, 1);
    expect_model(block, 2, 2, 2);
    expect_model(block, 1, 1, 2);
    expect_model(block, 3, 3, 3); /* the second has been unused for longest */
    expect_model(block, 1, 1, 3);
    expect_model(block, 2, 2, 4);
    hear((struct message){.kind = MSG_OPERAND, .first = 4, .total_len = sizeof large}, large,
         sizeof large);
    expect_model(block, 2, 2, 4);
    expect_model(block, 1, 1, 5);
    close_bench();
}
END_TEST

START_TEST(matrix__a_tile_can_be_cancelled_while_its_model_is_packed)
{
    get_ready();
    const struct block block = send_model(1, 1);
    send_block(block, 0, 1);
    hear((struct message){.kind = MSG_CANCEL, .step = 9}, NULL, 0);
    compute();
    ck_assert_uint_eq(bench.result.head.step, 9);
    ck_assert_uint_eq(bench.result.body_len, 0);
    expect_model(block, 1, 1, 1);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("matrix");
    TCase *tcase = tcase_create("matrix");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, matrix__reports_its_capacity_and_keeps_operands_and_lent_results);
    tcase_add_test(tcase, matrix__operands_that_do_not_fit_cost_the_connection);
    tcase_add_test(tcase, matrix__blocks_that_do_not_fit_cost_the_connection);
    tcase_add_test(tcase, matrix__puts_b_together_from_pieces);
    tcase_add_test(tcase, matrix__pieces_that_do_not_fit_cost_the_connection);
    tcase_add_test(tcase, matrix__adds_the_slices_of_a_tile);
    tcase_add_test(tcase, matrix__a_slice_that_does_not_continue_its_tile_costs_the_connection);
    tcase_add_test(tcase, matrix__confirms_a_cancel_when_the_slots_are_free);
    tcase_add_test(tcase, matrix__takes_a_pulled_panel_only_from_its_source_and_reports_its_hash);
    tcase_add_test(tcase, matrix__a_packed_run_fills_only_whole_parts_that_are_missing);
    tcase_add_test(tcase, matrix__survives_any_message);
    tcase_add_test(tcase, matrix__a_lost_connection_begins_anew);
    tcase_add_test(tcase, matrix__b25_a_b_larger_than_the_machine_is_refused_with_its_size);
    tcase_add_test(tcase, matrix__packs_a_model_once_and_again_when_its_slot_gets_other_weights);
    tcase_add_test(tcase, matrix__packed_models_give_way_to_panels_and_newer_models);
    tcase_add_test(tcase, matrix__a_tile_can_be_cancelled_while_its_model_is_packed);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
