/* SPDX-License-Identifier: MIT */
/* The fast probabilities and their text, against the C library. */
#include <coordinator/inference/probabilities.h>
#include <coordinator/store/float_text.h>

#include <check.h>
#include <float.h>
#include <math.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WIDTH_MAX = 3001, ROWS = 150, PATTERN_STRIDE = 9973 };

static const size_t widths[] = {1, 2, 17, 1000, WIDTH_MAX};
static const float spreads[] = {0, 0.1f, 5, 120, 1000, 3e38f};

static void fill(float *logits, size_t count, float spread, uint64_t *state)
{
    for (size_t i = 0; i < count; i++) {
        *state = *state * 6364136223846793005U + 1442695040888963407U;
        logits[i] = spread * ((float)(*state >> 40) * 0x1p-23f - 1);
    }
}

START_TEST(probabilities__have_the_bits_of_the_plain_formulas)
{
    static float logits[WIDTH_MAX], found[WIDTH_MAX], expected[WIDTH_MAX];
    const size_t count = widths[_i];
    uint64_t state = 1;

    for (size_t row = 0; row < ROWS; row++) {
        float largest = -INFINITY;
        double sum = 0;

        fill(logits, count, spreads[row % (sizeof spreads / sizeof *spreads)], &state);
        for (size_t i = 0; i < count; i++)
            largest = fmaxf(largest, logits[i]);
        for (size_t i = 0; i < count; i++)
            sum += exp((double)logits[i] - (double)largest);
        for (size_t i = 0; i < count; i++)
            expected[i] = (float)(exp((double)logits[i] - (double)largest) / sum);
        probabilities_softmax(logits, count, largest, found);
        ck_assert_mem_eq(found, expected, count * sizeof *found);

        for (size_t i = 0; i < count; i++)
            expected[i] = (float)(1 / (1 + exp(-(double)logits[i])));
        probabilities_sigmoid(logits, count, found);
        ck_assert_mem_eq(found, expected, count * sizeof *found);
    }
}
END_TEST

START_TEST(probabilities__of_nan_are_nan)
{
    const float logits[] = {1, NAN};
    float found[2];

    probabilities_softmax(logits, 2, 1, found);
    ck_assert_float_nan(found[0]);
    probabilities_sigmoid(logits, 2, found);
    ck_assert_float_nan(found[1]);
}
END_TEST

static void expect_printf(float value)
{
    char found[FLOAT_TEXT_MAX], expected[FLOAT_TEXT_MAX];

    found[float_text(value, found)] = '\0';
    snprintf(expected, sizeof expected, "%.9g", (double)value);
    if (strcmp(found, expected) != 0) /* a passing assertion costs a system call */
        ck_assert_str_eq(found, expected);
    if (!isnan(value) && strtof(found, NULL) != value)
        ck_abort_msg("%s does not read back as %a", found, (double)value);
}

static void expect_printf_of_double(double value)
{
    char found[FLOAT_TEXT_MAX], expected[FLOAT_TEXT_MAX];

    found[double_text(value, found)] = '\0';
    snprintf(expected, sizeof expected, "%.17g", value);
    if (strcmp(found, expected) != 0)
        ck_assert_str_eq(found, expected);
    if (!isnan(value) && strtod(found, NULL) != value)
        ck_abort_msg("%s does not read back as %a", found, value);
}

START_TEST(float_text__is_that_of_printf)
{
    static const float special[] = {0.0f, -0.0f,     INFINITY, 1234567.125f, 1234567.375f, 0.5f,
                                    100,  -INFINITY, FLT_MAX,  -FLT_MIN,     FLT_TRUE_MIN};

    for (size_t i = 0; i < sizeof special / sizeof *special; i++)
        expect_printf(special[i]);
    for (int exponent = -45; exponent <= 38; exponent++) {
        const float power = (float)pow(10, exponent);

        expect_printf(nextafterf(power, 0));
        expect_printf(power);
        expect_printf(-nextafterf(power, INFINITY));
    }
    for (uint64_t pattern = 0; pattern <= UINT32_MAX; pattern += PATTERN_STRIDE) {
        const uint32_t bits = (uint32_t)pattern;
        float value;

        memcpy(&value, &bits, sizeof value);
        expect_printf(value);
    }
}
END_TEST

START_TEST(double_text__is_that_of_printf)
{
    static const double special[] = {0.0, -0.0,    INFINITY, -INFINITY,
                                     NAN, DBL_MAX, -DBL_MIN, DBL_TRUE_MIN};
    uint64_t state = 1;

    for (size_t i = 0; i < sizeof special / sizeof *special; i++)
        expect_printf_of_double(special[i]);
    for (int exponent = -20; exponent <= 20; exponent++) {
        const double power = pow(10, exponent);

        expect_printf_of_double(nextafter(power, 0));
        expect_printf_of_double(power);
        expect_printf_of_double(-nextafter(power, INFINITY));
    }
    for (int i = 0; i < 40000; i++) {
        double any;

        state = state * 6364136223846793005U + 1442695040888963407U;
        memcpy(&any, &state, sizeof any);
        if (i % 16 == 0) {
            expect_printf_of_double(any);
            expect_printf_of_double(ldexp((double)(state >> 12), DBL_MIN_EXP - DBL_MANT_DIG));
        }
        /* Short significands give ties and trailing zeros. */
        expect_printf_of_double(ldexp((double)(state >> 11), i % 89 - 80));
        expect_printf_of_double(-ldexp((double)(state >> (11 + i % 53)), -(i % 31)));
    }
}
END_TEST

START_TEST(index_text__is_that_of_printf)
{
    char found[FLOAT_TEXT_MAX], expected[FLOAT_TEXT_MAX];

    for (uint64_t value = 0; value <= UINT32_MAX; value += 1 + value / 1000) {
        found[index_text((uint32_t)value, found)] = '\0';
        snprintf(expected, sizeof expected, "%u", (unsigned)value);
        if (strcmp(found, expected) != 0)
            ck_assert_str_eq(found, expected);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("prediction_numbers");
    TCase *tcase = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, probabilities__have_the_bits_of_the_plain_formulas, 0,
                        sizeof widths / sizeof *widths);
    tcase_add_test(tcase, probabilities__of_nan_are_nan);
    tcase_add_test(tcase, float_text__is_that_of_printf);
    tcase_add_test(tcase, double_text__is_that_of_printf);
    tcase_add_test(tcase, index_text__is_that_of_printf);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
