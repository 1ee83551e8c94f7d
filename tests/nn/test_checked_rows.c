/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* memfd_create */

#include "nn/mapping.h"
#include "nn/src/readers/data/load.h"

#include <check.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

/* A sample has two whole pieces and a part of one, and a batch has a group of eight and a rest. */
enum { COUNT = 11, INPUTS = 2 * CHECKED_PIECE_LEN + 13, HEADER_LEN = 12 };

static const uint64_t ids[COUNT] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10};
static const size_t places[] = {0, CHECKED_PIECE_LEN, 3 * INPUTS - 1, COUNT *(size_t)INPUTS - 1};

static int fd, reports;
static char path[32];
static uint8_t values[COUNT * INPUTS], sample[INPUTS + 4];
static float x[INPUTS * COUNT];
static struct nn_dataset *data;

static void count_report(const char *changed)
{
    ck_assert_str_eq(changed, path);
    reports++;
}

static void set_up(void)
{
    const uint8_t header[HEADER_LEN] = {0,           0, 8, 2, 0, 0, 0, COUNT, 0, 0, INPUTS / 256,
                                        INPUTS % 256};

    for (size_t i = 0; i < sizeof values; i++)
        values[i] = (uint8_t)(i % 251);
    fd = memfd_create("samples", 0);
    ck_assert(write(fd, header, sizeof header) == sizeof header);
    ck_assert(write(fd, values, sizeof values) == sizeof values);
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    ck_assert_int_eq(nn_dataset_read(&data, path, NULL, 0, 2, NULL), NN_OK);
    ck_assert(nn_dataset_is_mapped(data));
    reports = 0;
    nn_set_changed_file_handler(count_report);
}

static void tear_down(void)
{
    nn_dataset_free(data);
    close(fd);
}

static void write_value(size_t place, uint8_t value)
{
    ck_assert(pwrite(fd, &value, 1, (off_t)(HEADER_LEN + place)) == 1);
}

static int gather(void)
{
    return nn_dataset_gather(data, &(struct nn_normalize){1, 0, 1}, ids, COUNT, x, NULL);
}

static void assert_gathers_the_values(void)
{
    size_t wrong = 0;

    ck_assert_int_eq(gather(), NN_OK);
    for (size_t i = 0; i < sizeof values; i++)
        wrong += x[i % INPUTS * COUNT + i / INPUTS] != (float)values[i];
    ck_assert_uint_eq(wrong, 0);
}

START_TEST(checked_rows__a_mapped_set_equals_its_copy)
{
    const struct nn_digest mapped = nn_dataset_digest(data);

    assert_gathers_the_values();
    ck_assert_int_eq(dataset_make_writable(data, NN_U8), NN_OK);
    const struct nn_digest copied = nn_dataset_digest(data);
    ck_assert_mem_eq(mapped.bytes, copied.bytes, sizeof mapped.bytes);
    ck_assert_int_eq(dataset_make_writable(data, NN_F32), NN_OK);
    assert_gathers_the_values();
    ck_assert_int_eq(reports, 0);
}
END_TEST

START_TEST(checked_rows__no_reader_returns_a_changed_sample)
{
    const size_t place = places[_i];
    const struct nn_digest before = nn_dataset_digest(data);

    write_value(place, values[place] ^ 1);
    ck_assert_int_eq(gather(), NN_EIO);
    for (uint64_t id = 0; id < COUNT; id++)
        ck_assert_int_eq(nn_dataset_get(data, id, sample), id != place / INPUTS);
    ck_assert_int_eq(dataset_make_writable(data, NN_F32), NN_EIO);
    ck_assert_int_eq(reports, 3);
    const struct nn_digest after = nn_dataset_digest(data);
    ck_assert_mem_eq(before.bytes, after.bytes, sizeof before.bytes);

    write_value(place, values[place]);
    assert_gathers_the_values();
}
END_TEST

/* The rest of the page reads as zeros, and raises no SIGBUS. */
START_TEST(checked_rows__a_truncation_within_the_last_page_is_noticed)
{
    nn_set_changed_file_handler(NULL);
    ck_assert_int_eq(ftruncate(fd, HEADER_LEN + sizeof values - 2), 0);
    ck_assert_int_eq(gather(), NN_EIO);
}
END_TEST

START_TEST(load__a_file_that_is_written_meanwhile_is_refused)
{
    const struct nn_source sources[] = {{.path = path}, {.path = "", .answers_path = path}};
    const struct nn_data_options options = {.outputs = 2};
    struct load load = nn_load_plain(&sources[_i], &options, NULL);
    struct nn_dataset converted = {.count = 0};

    nn_load_begin(&load);
    ck_assert_int_eq(nn_load_end(&load, &converted), NN_OK);
    write_value(sizeof values, 1);
    ck_assert_int_eq(nn_load_end(&load, &converted), NN_EIO);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("checked_rows");
    TCase *tests = tcase_create("checked_rows");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, set_up, tear_down);
    tcase_add_test(tests, checked_rows__a_mapped_set_equals_its_copy);
    tcase_add_loop_test(tests, checked_rows__no_reader_returns_a_changed_sample, 0,
                        sizeof places / sizeof *places);
    tcase_add_test(tests, checked_rows__a_truncation_within_the_last_page_is_noticed);
    tcase_add_loop_test(tests, load__a_file_that_is_written_meanwhile_is_refused, 0, 2);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
