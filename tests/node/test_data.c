/* SPDX-License-Identifier: MIT */
#include <node/train/data.h>

#include <check.h>
#include <stdlib.h>

/* A coordinator may say anything: a set of an earlier run that has this digest, but other samples,
 * would be read beyond its end. */
START_TEST(data__a_digest_alone_names_no_set)
{
    struct body_set want = {.digest = {1}, .count = 3, .sample_bytes = 8, .images = "/nowhere"};
    struct data_store store = {.sets = {{.data = NULL}}};
    struct nn_dataset *first, *again, *other;

    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &first), 0);
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &again), 0);
    ck_assert_ptr_eq(again, first);
    want.sample_bytes = 20;
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &other), 0);
    ck_assert_uint_eq(nn_dataset_sample_bytes(other), 20);
    want.count = 4;
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &other), 0);
    ck_assert_uint_eq(nn_dataset_count(other), 4);
    ck_assert(!nn_dataset_has(other, 0));
    data_store_close(&store);
}
END_TEST

/* An honest coordinator has the same labels under the same digest; another one would make a label
 * look up an output that is not there. */
START_TEST(data__labels_of_a_larger_model_are_not_taken_for_a_smaller_one)
{
    struct body_set want = {.digest = {1}, .count = 3, .sample_bytes = 8, .images = "/nowhere"};
    struct data_store store = {.sets = {{.data = NULL}}};
    const uint8_t sample[8] = {0, 0, 0, 0, 2};
    struct nn_dataset *large, *small, *again;

    ck_assert_int_eq(data_find(&store, &want, NULL, 3, &large), 0);
    nn_dataset_put(large, 0, sample);
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &small), 0);
    ck_assert(!nn_dataset_has(small, 0));
    ck_assert_int_eq(data_find(&store, &want, NULL, 4, &again), 0);
    ck_assert_ptr_eq(again, small); /* which a larger model may fill with labels of its own */
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &again), 0);
    ck_assert_ptr_ne(again, small);
    data_store_close(&store);
}
END_TEST

/* A run's sets for training and for testing are used together: finding the second must not cost the
 * first its place, however old that is. */
START_TEST(data__the_sets_of_a_run_stay_together)
{
    struct body_set want = {.count = 3, .sample_bytes = 8, .images = "/nowhere"};
    struct data_store store = {.sets = {{.data = NULL}}};
    const uint8_t sample[8] = {0};
    struct nn_dataset *train, *test, *again;

    for (int set = 1; set <= DATA_STORE_MAX; set++) {
        want.digest[0] = (uint8_t)set;
        ck_assert_int_eq(data_find(&store, &want, NULL, 2, &test), 0);
    }
    want.digest[0] = 1; /* of an earlier run, with another set for testing */
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &train), 0);
    nn_dataset_put(train, 2, sample);
    want.digest[0] = DATA_STORE_MAX + 1;
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &test), 0);
    want.digest[0] = 1;
    ck_assert_int_eq(data_find(&store, &want, NULL, 2, &again), 0);
    ck_assert(nn_dataset_has(again, 2));
    data_store_close(&store);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("data");
    TCase *tcase = tcase_create("data");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, data__a_digest_alone_names_no_set);
    tcase_add_test(tcase, data__labels_of_a_larger_model_are_not_taken_for_a_smaller_one);
    tcase_add_test(tcase, data__the_sets_of_a_run_stay_together);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
