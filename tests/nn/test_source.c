/* SPDX-License-Identifier: MIT */
/* Datasets from .npy; IDX has a test of its own. */
#include "disk.h"
#include "nn/nn.h"

#include <check.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct nn_dataset *data;
static struct nn_error error;

static void set_up(void)
{
    disk_open();
    data = NULL;
    memset(&error, 0, sizeof error);
}

static void tear_down(void)
{
    nn_dataset_free(data);
    disk_close();
}

/* A file whose elements begin at no multiple of anything. */
static const char *put_npy(const char *name, const char *type, const char *shape,
                           const void *elements, size_t len)
{
    uint8_t bytes[1024] = "\x93NUMPY\1\0";
    char text[256];
    int used = snprintf(text, sizeof text, "{'descr': '%s', 'fortran_order': %s, 'shape': (%s), } ",
                        type[0] == 'F' ? type + 1 : type, type[0] == 'F' ? "True" : "False", shape);

    used -= used % 2 == 0; /* numpy would pad to a multiple of 64 */
    bytes[8] = (uint8_t)used;
    disk_lay(disk_lay(bytes + 10, text, (size_t)used), elements, len);
    return disk_put(name, bytes, 10 + (size_t)used + len);
}

static const uint8_t pixels[12] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12};
static const int64_t labels[3] = {2, 0, 1};

static const char *put_labels(void)
{
    return put_npy("y.npy", "<i8", "3,", labels, sizeof labels);
}

static void read_good(const char *samples, const char *marks)
{
    ck_assert_msg(nn_dataset_read(&data, samples, marks, 0, 3, &error) == NN_OK, "%s", error.text);
}

static void expect_failure(const char *samples, const char *marks, const char *reason)
{
    ck_assert_int_eq(nn_dataset_read(&data, samples, marks, 0, 3, &error), NN_EFORMAT);
    ck_assert_ptr_null(data);
    ck_assert_msg(strstr(error.text, reason) != NULL, "'%s' is not in: %s", reason, error.text);
}

/* Three samples of 2 x 2: their values, as floats, and labels. */
static void expect_samples(const float expected[12])
{
    static const struct nn_normalize as_is = {.scale = 1, .deviation = 1};
    static const uint64_t ids[3] = {0, 1, 2};
    uint32_t marks[3];
    float x[12];

    ck_assert_uint_eq(nn_dataset_count(data), 3);
    ck_assert_uint_eq(nn_dataset_inputs(data), 4);
    ck_assert_int_eq(nn_dataset_gather(data, &as_is, ids, 3, x, marks), NN_OK);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_int_eq(marks[i], labels[i]);
        for (size_t j = 0; j < 4; j++)
            ck_assert(x[j * 3 + i] == expected[i * 4 + j]);
    }
}

static bool is_mapped(const char *name)
{
    char line[1024];
    FILE *maps = fopen("/proc/self/maps", "r");
    bool found = false;

    while (maps && fgets(line, sizeof line, maps))
        found |= strstr(line, name) != NULL;
    fclose(maps);
    return found;
}

START_TEST(source__bytes_stay_in_their_file)
{
    static const float expected[12] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12};

    read_good(put_npy("x.npy", "|u1", "3, 2, 2", pixels, sizeof pixels), put_labels());
    ck_assert_int_eq(nn_dataset_element(data), NN_U8);
    expect_samples(expected);
    ck_assert(is_mapped("/x.npy"));
    ck_assert(!is_mapped("/y.npy"));
    nn_dataset_free(data);
    data = NULL;
    ck_assert(!is_mapped("/x.npy"));
}
END_TEST

START_TEST(source__floats_stay_in_their_file)
{
    static const float values[12] = {0.1f, -2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1e-30f};

    read_good(put_npy("x.npy", "<f4", "3, 4", values, sizeof values), put_labels());
    ck_assert_int_eq(nn_dataset_element(data), NN_F32);
    expect_samples(values);
    ck_assert(is_mapped("/x.npy"));
}
END_TEST

START_TEST(source__doubles_are_narrowed)
{
    static const double values[12] = {0.1, -2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12};
    static const float expected[12] = {0.1f, -2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12};

    read_good(put_npy("x.npy", "<f8", "3, 1, 4", values, sizeof values), put_labels());
    ck_assert_int_eq(nn_dataset_element(data), NN_F32);
    expect_samples(expected);
    ck_assert(!is_mapped("/x.npy"));
}
END_TEST

/* numpy's asfortranarray of what is 1 to 12 in C order. */
START_TEST(source__reads_fortran_order)
{
    static const uint8_t cube[12] = {1, 5, 9, 3, 7, 11, 2, 6, 10, 4, 8, 12};
    static const float flat[12] = {1, 5, 9, 2, 6, 10, 3, 7, 11, 4, 8, 12};
    static const float expected[12] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12};

    read_good(put_npy("x.npy", "F|u1", "3, 2, 2", cube, sizeof cube), put_labels());
    ck_assert_int_eq(nn_dataset_element(data), NN_U8);
    expect_samples(expected);
    nn_dataset_free(data);
    read_good(put_npy("x.npy", "F<f4", "3, 4", flat, sizeof flat), put_labels());
    expect_samples(expected);
}
END_TEST

/* A column of doubles is as good, when they are whole. */
START_TEST(source__labels_are_any_whole_numbers)
{
    static const double wide[3] = {2, 0, 1};
    static const int8_t narrow[3] = {2, 0, 1};
    const char *samples = put_npy("x.npy", "|u1", "3, 4", pixels, sizeof pixels);

    read_good(samples, put_npy("y.npy", "<f8", "3, 1", wide, sizeof wide));
    nn_dataset_free(data);
    read_good(samples, put_npy("y.npy", "|i1", "3,", narrow, sizeof narrow));
}
END_TEST

START_TEST(source__refuses_labels_out_of_range)
{
    static const int8_t negative[3] = {2, -1, 1};
    static const double half[3] = {2, 0.5, NAN};
    static const uint64_t huge[3] = {2, UINT64_MAX, 0};
    const char *samples = put_npy("x.npy", "|u1", "3, 4", pixels, sizeof pixels);

    expect_failure(samples, put_npy("y.npy", "|i1", "3,", negative, sizeof negative),
                   "y.npy: label -1 of sample 1 is not a label from 0 to 2");
    expect_failure(samples, put_npy("y.npy", "<f8", "3,", half, sizeof half),
                   "label nan of sample 2");
    expect_failure(samples, put_npy("y.npy", "<u8", "3,", huge, sizeof huge), "label 1.84467");
    ck_assert_int_eq(nn_dataset_read(&data, samples, put_labels(), 0, 2, &error), NN_EFORMAT);
    ck_assert_ptr_nonnull(strstr(error.text, "label 2 of sample 0"));
    ck_assert_int_eq(nn_dataset_read(&data, samples, put_labels(), 0, 0, &error), NN_EINVAL);
    ck_assert_ptr_nonnull(strstr(error.text, "the model has 0 outputs"));
}
END_TEST

START_TEST(source__refuses_what_is_not_finite)
{
    static const float values[12] = {[7] = NAN};
    const char *samples = put_npy("x.npy", "<f4", "3, 4", values, sizeof values);

    expect_failure(samples, put_labels(), "x.npy: value 3 of sample 1 is nan");
    /* It is not among the first. */
    ck_assert_int_eq(nn_dataset_read(&data, samples, put_labels(), 1, 3, &error), NN_OK);
    ck_assert_uint_eq(nn_dataset_count(data), 1);
}
END_TEST

START_TEST(source__refuses_shapes_and_kinds_that_do_not_fit)
{
    const char *good = put_npy("x.npy", "|u1", "3, 4", pixels, sizeof pixels);

    expect_failure(good, put_npy("y.npy", "<i8", "2,", labels, 16), "3 samples, but 2 labels in");
    expect_failure(good, good, "x.npy: row 0 of the labels is not one-hot");
    expect_failure(put_labels(), put_labels(), "y.npy: the samples have 1 dimensions");
    expect_failure(put_npy("z.npy", "|S2", "3, 2", pixels, sizeof pixels), put_labels(),
                   "z.npy: the samples are strings; expected numbers");
    expect_failure(put_npy("z.npy", "|u1", "3, 5", pixels, sizeof pixels), put_labels(),
                   "z.npy: truncated: 3 x 5 elements");
    expect_failure(disk_put("z.csv", "1,2\n3,4\n", 8), put_labels(), "z.csv: neither IDX nor .npy");
}
END_TEST

static void expect_targets(const char *targets, uint32_t outputs, const float *expected)
{
    static const uint64_t ids[3] = {0, 1, 2};
    const char *samples = put_npy("x.npy", "|u1", "3, 4", pixels, sizeof pixels);
    float got[6];

    ck_assert_msg(nn_dataset_read_targets(&data, samples, targets, 0, outputs, &error) == NN_OK,
                  "%s", error.text);
    ck_assert_uint_eq(nn_dataset_targets(data), outputs);
    nn_dataset_gather_targets(data, ids, 3, got);
    for (size_t i = 0; i < 3 * outputs; i++)
        ck_assert(got[i] == expected[i]);
    nn_dataset_free(data);
    data = NULL;
}

START_TEST(source__targets_are_any_numbers)
{
    static const double doubles[6] = {0.5, -1, 0.1, 1e9, 7, 0};
    static const float one[3] = {0.5f, -1, 0.1f};
    static const float two[6] = {0.5f, 0.1f, 7, -1, 1e9f, 0}; /* (outputs, count) */
    static const float turned[6] = {0.5f, -1, 0.1f, 1e9f, 7, 0};
    static const float whole[3] = {2, 0, 1};

    expect_targets(put_npy("y.npy", "<f8", "3,", doubles, 24), 1, one);
    expect_targets(put_npy("y.npy", "<f8", "3, 1", doubles, 24), 1, one);
    expect_targets(put_npy("y.npy", "<f8", "3, 2", doubles, 48), 2, two);
    expect_targets(put_npy("y.npy", "F<f8", "3, 2", doubles, 48), 2, turned);
    expect_targets(put_labels(), 1, whole);
}
END_TEST

START_TEST(source__refuses_targets_that_do_not_fit)
{
    static const double bad[2][6] = {{0, 1, 2, NAN}, {0, 1, 1e300}};
    const char *samples = put_npy("x.npy", "|u1", "3, 4", pixels, sizeof pixels);
    const struct {
        const char *targets, *reason;
    } cases[] = {
        {put_npy("a.npy", "<f8", "3, 2", bad[0], 48), "a.npy: target 1 of sample 1 is nan"},
        {put_npy("b.npy", "<f8", "3, 2", bad[1], 48), "target 0 of sample 1 is 1e+300, outside"},
        {put_npy("c.npy", "<f8", "3,", bad[0], 24), "c.npy: 1 targets per sample"},
        {put_npy("d.npy", "<f8", "2, 2", bad[0], 32), "3 samples, but 2 targets in"},
        {put_npy("e.npy", "<f4", "3, 1, 2", bad[0], 24),
         "in 3 dimensions; expected the shape (samples, 2)"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        ck_assert_int_eq(nn_dataset_read_targets(&data, samples, cases[i].targets, 0, 2, &error),
                         NN_EFORMAT);
        ck_assert_msg(strstr(error.text, cases[i].reason) != NULL, "'%s' is not in: %s",
                      cases[i].reason, error.text);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("source");
    TCase *tests = tcase_create("source");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, set_up, tear_down);
    tcase_add_test(tests, source__bytes_stay_in_their_file);
    tcase_add_test(tests, source__floats_stay_in_their_file);
    tcase_add_test(tests, source__doubles_are_narrowed);
    tcase_add_test(tests, source__reads_fortran_order);
    tcase_add_test(tests, source__labels_are_any_whole_numbers);
    tcase_add_test(tests, source__refuses_labels_out_of_range);
    tcase_add_test(tests, source__refuses_what_is_not_finite);
    tcase_add_test(tests, source__refuses_shapes_and_kinds_that_do_not_fit);
    tcase_add_test(tests, source__targets_are_any_numbers);
    tcase_add_test(tests, source__refuses_targets_that_do_not_fit);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
