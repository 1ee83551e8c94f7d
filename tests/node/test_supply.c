/* SPDX-License-Identifier: MIT */
/* A node's supply of samples against the coordinator's service. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "tests/cluster/actions.h"
#include <coordinator/train/service.h>
#include <node/train/supply.h>

static struct supply supply;
static struct nn_dataset *source, *copy;
static struct actions wants;
static struct uplink uplink = {.out = &wants};
static uint8_t sample[TRAINING_WANT_BYTES + 5];

static void open_sets(uint64_t count, size_t len)
{
    ck_assert_int_eq(nn_dataset_open(&source, count, len, NN_U8, 0), 0);
    ck_assert_int_eq(nn_dataset_open(&copy, count, len, NN_U8, 0), 0);
    memset(sample, 0, len);
    for (uint64_t id = 0; id < count; id++) {
        for (size_t i = 0; i < len - sizeof(uint32_t); i++)
            sample[i] = (uint8_t)((id + i) % 251);
        nn_dataset_put(source, id, sample);
    }
    ck_assert_int_eq(supply_open(&supply, copy, BODY_TRAIN, 2), 0);
}

static void close_sets(void)
{
    actions_discard(&wants);
    supply_close(&supply);
    nn_dataset_free(source);
    nn_dataset_free(copy);
}

/* Returns the number of samples sent. */
static uint64_t serve(void)
{
    static struct actions answers;
    static struct members members;
    static struct roster roster;
    static struct coord_node row;
    struct roster_node node = {.member = members.all};

    members.out = &answers;
    roster.members = &members;
    roster.rows = &row;
    row.samples_sent = 0;
    supply_flush(&supply, &uplink);
    for (size_t i = 0; i < wants.count; i++) {
        const struct action *want = &wants.items[i];
        const struct input input = {
            .head = want->head, .body = want->body, .body_len = want->body_len};

        ck_assert(service_samples(&roster, &node, source, &input));
    }
    for (size_t i = 0; i < answers.count; i++) {
        ck_assert_uint_le(answers.items[i].body_len, BODY_MAX);
        ck_assert_ptr_null(
            supply_on_samples(&supply, answers.items[i].body, answers.items[i].body_len));
    }
    actions_discard(&wants);
    actions_discard(&answers);
    return row.samples_sent;
}

START_TEST(supply__samples_of_any_size_arrive_once)
{
    static const size_t lens[] = {5, 30001, BODY_MAX, BODY_MAX + 1, sizeof sample};
    static uint8_t got[sizeof sample];
    const uint64_t count = _i == 0 ? 3 * SUPPLY_QUEUE : 20;
    uint64_t sent = 0;

    open_sets(count, lens[_i]);
    for (uint64_t i = 0; i < 2 * count; i++)
        while (!supply_want(&supply, i * 7 % count))
            sent += serve();
    ck_assert_uint_eq(sent + serve(), count);
    ck_assert_uint_eq(supply.missing, 0);
    for (uint64_t id = 0; id < count; id++) {
        ck_assert(nn_dataset_get(source, id, sample) && nn_dataset_get(copy, id, got));
        ck_assert_mem_eq(got, sample, lens[_i]);
    }
    close_sets();
}
END_TEST

START_TEST(supply__unrequested_samples_and_unknown_labels_are_errors)
{
    open_sets(1, 5);
    ck_assert_ptr_nonnull(supply_on_samples(&supply, sample, 5));
    supply_want(&supply, 0);
    supply_flush(&supply, &uplink);
    sample[1] = 2;
    ck_assert_ptr_nonnull(supply_on_samples(&supply, sample, 5));
    ck_assert(!nn_dataset_has(copy, 0));
    close_sets();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("supply");
    TCase *tcase = tcase_create("supply");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_loop_test(tcase, supply__samples_of_any_size_arrive_once, 0, 5);
    tcase_add_test(tcase, supply__unrequested_samples_and_unknown_labels_are_errors);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
