/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <gradwire/gradwire.h>

#include <math.h>
#include <string.h>

enum { COUNT = 130 };

static const struct {
    const char *name;
    size_t len;
    float error;
} codecs[] = {
    {"f32", 520, 0}, {"bf16", 260, 0x1p-8F}, {"f16", 260, 0x1p-11F}, {"int8", 134, 0x1p-7F}};

static float values[COUNT], decoded[COUNT];
static uint8_t bytes[sizeof values];

START_TEST(codec__keeps_values_within_its_error)
{
    size_t len;

    for (int i = 0; i < COUNT; i++)
        values[i] = sinf((float)i);
    ck_assert_int_eq(gradwire_encoded_len(codecs[_i].name, COUNT, &len), GRADWIRE_OK);
    ck_assert_uint_eq(len, codecs[_i].len);
    ck_assert_int_eq(gradwire_encode(codecs[_i].name, values, COUNT, bytes), GRADWIRE_OK);
    ck_assert_int_eq(gradwire_decode(codecs[_i].name, bytes, len, decoded, COUNT), GRADWIRE_OK);
    for (int i = 0; i < COUNT; i++)
        ck_assert(fabsf(decoded[i] - values[i]) <= codecs[_i].error);
}
END_TEST

START_TEST(codec__refuses_bad_arguments_and_bytes)
{
    size_t len;

    ck_assert_int_eq(gradwire_encoded_len("topk", COUNT, &len), GRADWIRE_EINVAL);
    ck_assert_ptr_nonnull(strstr(gradwire_last_error(), "use f32, bf16, f16 or int8"));
    ck_assert_int_eq(gradwire_encoded_len(NULL, COUNT, &len), GRADWIRE_EINVAL);
    ck_assert_int_eq(gradwire_encoded_len("f32", SIZE_MAX, &len), GRADWIRE_EINVAL);
    ck_assert_int_eq(gradwire_encoded_len("f32", COUNT, NULL), GRADWIRE_EINVAL);
    ck_assert_int_eq(gradwire_encode("f32", NULL, COUNT, bytes), GRADWIRE_EINVAL);
    ck_assert_int_eq(gradwire_decode("f32", bytes, sizeof bytes, NULL, COUNT), GRADWIRE_EINVAL);
    ck_assert_int_eq(gradwire_decode("f32", bytes, 1, decoded, COUNT), GRADWIRE_EINVAL);
    memset(bytes, UINT8_MAX, sizeof bytes);
    ck_assert_int_eq(gradwire_decode("int8", bytes, 134, decoded, COUNT), GRADWIRE_EINVAL);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("compression");
    TCase *tcase = tcase_create("compression");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, codec__keeps_values_within_its_error, 0,
                        sizeof codecs / sizeof *codecs);
    tcase_add_test(tcase, codec__refuses_bad_arguments_and_bytes);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed != 0;
}
