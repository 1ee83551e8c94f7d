/* SPDX-License-Identifier: MIT */
/* A coordinator that gathers more sites than one secure sum holds. */
#include "study.h"

#include <cluster/util/text.h>

#include <check.h>
#include <stdlib.h>

static struct federation_config config;
static struct federation *fed;

/* Returns whether the coordinator has answered with a refusal. */
static bool feed(uint32_t idx, struct input input)
{
    struct actions actions = {.count = 0};
    bool is_refused = false;

    input.conn = (struct rdt_conn){.slot = idx, .generation = 1};
    lifecycle_step(federation_lifecycle(fed), &input, 1, &actions);
    for (size_t i = 0; i < actions.count; i++) {
        const struct action *action = &actions.items[i];

        is_refused |= action->kind == ACT_SEND && action->head.kind == MSG_REFUSE;
        free(action->owned);
    }
    actions_close(&actions);
    return is_refused;
}

static bool is_admitted(uint32_t idx)
{
    const struct members *members = &federation_lifecycle(fed)->members;
    const uint32_t before = members->able;
    struct body_join join = {.instance = idx + 1, .threads = 1};
    const struct body_ready ready = {.fingerprint = config.run.fingerprint, .samples = STUDY_BATCH};
    uint8_t body[BODY_MAX];
    struct input message = {.kind = IN_MESSAGE, .body = body};

    text_format(join.name, sizeof join.name, "n%u", idx);
    feed(idx, (struct input){.kind = IN_CONNECTED, .incoming = true});
    message.head = (struct message){.kind = MSG_JOIN, .join.protocol = MESSAGE_PROTOCOL};
    message.body_len = body_join_encode(&join, body);
    ck_assert(!feed(idx, message));
    message.head = (struct message){.kind = MSG_READY, .run_id = members->config.run_id};
    message.body_len = body_ready_encode(&ready, body);
    const bool is_refused = feed(idx, message);

    ck_assert_uint_eq(members->able, before + !is_refused);
    return !is_refused;
}

START_TEST(admission__a_run_that_needs_all_sites_takes_one_secure_sum)
{
    const bool needs_all_sites = _i & 1, is_secure = _i & 2;

    config = study_config(COORD_NODES_MAX);
    config.needs_all_sites = needs_all_sites;
    config.settings.threshold = is_secure ? 3 : 0;
    ck_assert_int_eq(federation_open(&fed, &config), 0);
    for (uint32_t idx = 0; idx < SECAGG_CLIENTS_MAX; idx++)
        ck_assert(is_admitted(idx));
    ck_assert(is_admitted(SECAGG_CLIENTS_MAX) == !(needs_all_sites && is_secure));

    feed(0, (struct input){.kind = IN_CLOSED});
    ck_assert(is_admitted(SECAGG_CLIENTS_MAX + 1));
    federation_free(fed);
    nn_schema_free(config.schema);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("admission");
    TCase *tests = tcase_create("admission");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tests, admission__a_run_that_needs_all_sites_takes_one_secure_sum, 0, 4);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed > 0;
}
