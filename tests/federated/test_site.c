/* SPDX-License-Identifier: MIT */
/* A node with private data, against requests that a correct coordinator never makes. */
#include "study.h"

#include <cluster/runtime/pieces.h>
#include <cluster/util/text.h>
#include <coordinator/federated/groups.h>

#include <check.h>
#include <float.h>
#include <stdlib.h>

enum { THRESHOLD = 3 };

static struct worker *node;
static struct federation_config config;
static struct reaction {
    unsigned sent, jobs;
    enum message_kind kind; /* sent last */
    bool disconnected, exited;
} did;

static void feed(struct input input)
{
    struct actions actions = {.count = 0};

    input.conn.generation = 1;
    worker_step(node, &input, 1, &actions);
    for (size_t i = 0; i < actions.count; i++) {
        const struct action *action = &actions.items[i];

        free(action->owned);
        did.disconnected |= action->kind == ACT_ABORT;
        did.exited |= action->kind == ACT_EXIT;
        if (action->kind == ACT_SEND && action->head.kind <= MSG_FED_IDLE) {
            did.sent++;
            did.kind = action->head.kind;
        } else if (action->kind == ACT_CONNECT) {
            feed((struct input){.kind = IN_CONNECTED, .peer = action->peer});
        } else if (action->kind == ACT_COMPUTE) {
            did.jobs++;
            worker_run(node, action->job);
            feed((struct input){.kind = IN_COMPUTED, .job = action->job});
        }
    }
    actions_close(&actions);
}

static void request(struct message head, const void *body, size_t len)
{
    did = (struct reaction){.sent = 0};
    head.in_pieces.total_bytes = len;
    feed((struct input){.kind = IN_MESSAGE, .head = head, .body = body, .body_len = len});
}

static void welcome(uint64_t purpose)
{
    config = study_config(1);
    node = study_node(0, 1, rdt_addr_v4(10, 0, 0, 1, 1));
    feed((struct input){.kind = IN_TIME});
    request(
        (struct message){
            .kind = MSG_WELCOME,
            .welcome = {.protocol = MESSAGE_PROTOCOL, .node_id = 1, .purpose = purpose}},
        config.run.welcome, config.run.welcome_len);
}

/* Sends a run whose initial weights are zeros. */
static void describe_run(const char *constants)
{
    uint8_t body[1024];

    welcome(PURPOSE_FEDERATED);
    char *schema = nn_schema_json(config.schema);
    struct federated_setup setup = {config.settings, "", 0, schema, strlen(schema)};

    setup.settings.threshold = THRESHOLD;
    federated_digest((float[STUDY_PARAMETERS]){0}, STUDY_PARAMETERS * sizeof(float),
                     setup.settings.weights_digest);
    federated_digest(constants, strlen(constants), setup.settings.constants_digest);
    ck_assert_uint_le(federated_setup_len(&setup), sizeof body);
    federated_setup_encode(&setup, body);
    request((struct message){.kind = MSG_FED_SETUP}, body, federated_setup_len(&setup));
    free(schema);
}

static void join(void)
{
    describe_run("");
    ck_assert_int_eq(did.kind, MSG_READY);
}

/* The labels are digits. */
static void assign(enum federated_task task, const char *labels, const char *group)
{
    uint8_t numbers[SECAGG_CLIENTS_MAX], body[64];
    const struct federated_cohort cohort = {
        (uint32_t)strlen(labels), numbers, {group, strlen(group)}};
    const struct federated_plan plan = {.samples_max = STUDY_BATCH, .parts = 1, .clip = 1};
    const size_t plan_len = task == TASK_TRAIN ? FEDERATED_PLAN_LEN : 0;

    for (uint32_t i = 0; i < cohort.count; i++)
        numbers[i] = (uint8_t)(labels[i] - '0');
    federated_plan_encode(&plan, body);
    federated_cohort_encode(&cohort, body + plan_len);
    request((struct message){.kind = MSG_FED_TASK, .fed_task.type = task}, body,
            plan_len + federated_cohort_len(&cohort));
}

static void teardown(void)
{
    worker_free(node);
    nn_schema_free(config.schema);
    node = NULL;
    config.schema = NULL;
    study_offers(0)->secure_min = 0;
    study_offers(0)->list[0].group[0] = '\0';
}

START_TEST(site__prepares_no_other_job)
{
    welcome((uint64_t)_i);
    ck_assert(did.exited && did.jobs == 0 && did.kind == MSG_LEAVE);
}
END_TEST

static const struct message unfit[] = {{.kind = MSG_WANT},
                                       {.kind = MSG_FETCH},
                                       {.kind = MSG_EVAL, .eval.leaf_count = 1},
                                       {.kind = MSG_FED_SETUP},
                                       {.kind = MSG_FED_WEIGHTS},
                                       {.kind = MSG_FED_SECURE},
                                       {.kind = MSG_FED_SAVED},
                                       {.kind = MSG_FED_TASK, .fed_task.type = TASK_STATISTICS},
                                       {.kind = MSG_FED_TASK, .fed_task.type = TASK_TRAIN}};

START_TEST(site__answers_no_request_out_of_place)
{
    join();
    request(unfit[_i], &(uint64_t){0}, sizeof(uint64_t));
    ck_assert(did.disconnected && did.sent == 0 && did.jobs == 0);
}
END_TEST

START_TEST(site__holds_the_coordinator_to_its_threshold)
{
    struct secagg_params params = {
        .weight_limit = 3, .clip = 1, .client_count = 3, .threshold = (uint32_t)_i};
    struct secagg_server *server;
    struct secagg_message keys;

    join();
    assign(TASK_STATISTICS, "012", "n0");
    ck_assert(did.jobs == 1 && did.sent == 0);
    params.value_count = nn_schema_sum_count(config.schema) * FEDERATED_DIGITS;
    ck_assert_int_eq(secagg_server_open(&server, &params), 0);
    secagg_server_request(server, 0, &keys);
    secagg_server_close(server);
    request((struct message){.kind = MSG_FED_SECURE}, keys.bytes, keys.len);
    ck_assert_int_eq(did.disconnected, _i < THRESHOLD);
    ck_assert_uint_eq(did.sent, _i == THRESHOLD);
}
END_TEST

static const struct {
    const char *earlier, *now;
    bool is_allowed;
} regroupings[] = {{"", "a b n0", true},          {"a b n0", "a b n0", true},
                   {"", "a n0", false},           {"", "a b c", false},
                   {"a b c n0", "a b n0", false}, {"a b n0", "a b c n0", false},
                   {"a b n0", "a c n0", false}};

START_TEST(site__enters_sums_in_one_group_only)
{
    struct offers *offers = study_offers(0);

    offers->secure_min = THRESHOLD;
    text_format(offers->list[0].site, BODY_NAME_MAX, "n0");
    text_format(offers->list[0].group, FEDERATED_GROUP_MAX, "%s", regroupings[_i].earlier);
    join();
    assign(TASK_STATISTICS, "0000", regroupings[_i].now);
    ck_assert_int_eq(did.exited, !regroupings[_i].is_allowed);
    ck_assert(did.sent == 0 || did.kind == MSG_LEAVE);
}
END_TEST

START_TEST(site__trains_first_on_the_announced_weights)
{
    const float weights[STUDY_PARAMETERS] = {(float)_i};

    join();
    char *schema = nn_schema_json(config.schema);

    request((struct message){.kind = MSG_FED_SCHEMA}, schema, strlen(schema));
    free(schema);
    request((struct message){.kind = MSG_FED_WEIGHTS}, weights, sizeof weights);
    assign(TASK_TRAIN, "012", "n0");
    ck_assert_uint_eq(did.jobs, 1);
    ck_assert_int_eq(did.exited, _i != 0);
}
END_TEST

START_TEST(site__takes_only_the_announced_constants)
{
    describe_run("other");
    ck_assert(did.exited && did.kind == MSG_LEAVE);
}
END_TEST

START_TEST(run_hash__depends_on_every_byte)
{
    uint8_t body[FEDERATED_SETTINGS_LEN + 8], welcome_body[2] = {0};
    uint8_t first[FEDERATED_DIGEST_LEN], hash[FEDERATED_DIGEST_LEN];
    struct federated_setup setup = {{.local_epochs = 2}, "ab", 2, "cd", 2};
    unsigned tested = 0;

    memset(setup.settings.dataset, 'b', BODY_NAME_MAX - 1);
    federated_setup_encode(&setup, body);
    federated_run_hash(welcome_body, sizeof welcome_body, &setup, first);
    for (size_t i = 0; i < sizeof body + sizeof welcome_body; i++) {
        uint8_t *byte = i < sizeof body ? &body[i] : &welcome_body[i - sizeof body];

        *byte ^= 1;
        if (federated_setup_decode(&setup, body, sizeof body)) {
            federated_run_hash(welcome_body, sizeof welcome_body, &setup, hash);
            ck_assert_msg(memcmp(hash, first, sizeof hash) != 0, "byte %zu", i);
            tested++;
        }
        *byte ^= 1;
    }
    ck_assert_uint_gt(tested, sizeof body - 10);
}
END_TEST

START_TEST(groups__stay_disjoint_and_well_formed)
{
    static const char *const wrong[] = {"b c\n", "a\n",  "a b c\n", "d c\n", "c c\n",
                                        "c \n",  " c\n", "c/d\n",   "\n",    "c"};
    struct groups groups = {.text = NULL};

    ck_assert_int_eq(groups_read(&groups, "a b\nab\na b\n"), 0);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        ck_assert_int_eq(groups_read(&groups, wrong[i]), NN_EFORMAT);
    ck_assert_str_eq(groups.text, "a b\nab\n");
    ck_assert_uint_eq(groups_find(&groups, "a"), groups_find(&groups, "b"));
    ck_assert_uint_eq(groups_get(&groups, groups_find(&groups, "ab")).len, 2);
    ck_assert_uint_eq(groups_find(&groups, "c"), 0);
    groups_close(&groups);
}
END_TEST

START_TEST(digits__add_exactly_at_any_magnitude)
{
    static const double values[] = {0, -1e-18, 0.1, -1700000123.25,
                                    0x1p30 * (double)FLT_MAX * (double)FLT_MAX};
    float digits[FEDERATED_DIGITS];

    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        float sum[FEDERATED_DIGITS] = {0};

        federated_to_digits(values[i], digits);
        for (int k = 0; k < COORD_NODES_MAX; k++)
            nn_add(sum, digits, FEDERATED_DIGITS);
        ck_assert_double_eq(federated_from_digits(sum), COORD_NODES_MAX * values[i]);
    }
}
END_TEST

START_TEST(pieces__must_continue_the_body)
{
    const struct message wrong[] = {
        {.in_pieces = {.offset_bytes = 3, .total_bytes = 8}},
        {.in_pieces = {.offset_bytes = 4, .total_bytes = 9}},
        {.kind = MSG_FED_SCHEMA, .fed_schema = {.offset_bytes = 4, .total_bytes = 8}}};
    struct input input = {
        .head.in_pieces.total_bytes = 8, .body = (const uint8_t *)"abcde", .body_len = 4};
    struct pieces pieces = {.len = 0};

    ck_assert_int_eq(pieces_add(&pieces, &input, 7), PIECES_MALFORMED);
    ck_assert_int_eq(pieces_add(&pieces, &input, 9), PIECES_PARTIAL);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        input.head = wrong[i];
        ck_assert_int_eq(pieces_add(&pieces, &input, 9), PIECES_MALFORMED);
    }
    input.head = (struct message){.in_pieces = {.offset_bytes = 4, .total_bytes = 8}};
    input.body_len = 5;
    ck_assert_int_eq(pieces_add(&pieces, &input, 9), PIECES_MALFORMED);
    input.body_len = 4;
    ck_assert_int_eq(pieces_add(&pieces, &input, 9), PIECES_COMPLETE);
    ck_assert_mem_eq(pieces.bytes, "abcdabcd", 8);
    pieces_close(&pieces);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("site");
    TCase *tests = tcase_create("site");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tests, NULL, teardown);
    tcase_add_loop_test(tests, site__prepares_no_other_job, 0, PURPOSE_FEDERATED);
    tcase_add_loop_test(tests, site__answers_no_request_out_of_place, 0,
                        sizeof unfit / sizeof *unfit);
    tcase_add_loop_test(tests, site__holds_the_coordinator_to_its_threshold, THRESHOLD - 1,
                        THRESHOLD + 1);
    tcase_add_loop_test(tests, site__enters_sums_in_one_group_only, 0,
                        sizeof regroupings / sizeof *regroupings);
    tcase_add_loop_test(tests, site__trains_first_on_the_announced_weights, 0, 2);
    tcase_add_test(tests, site__takes_only_the_announced_constants);
    tcase_add_test(tests, run_hash__depends_on_every_byte);
    tcase_add_test(tests, groups__stay_disjoint_and_well_formed);
    tcase_add_test(tests, digits__add_exactly_at_any_magnitude);
    tcase_add_test(tests, pieces__must_continue_the_body);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed > 0;
}
