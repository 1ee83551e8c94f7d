/* SPDX-License-Identifier: MIT */
#include "nn/nn.h"
#include "nn/src/readers/text/cell.h"

#include <check.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

static const struct {
    const char *text;
    char decimal;
    enum number_form form;
    double value;
} numbers[] = {
    {"1,234.5", '.', NUMBER_DECIMAL, 1234.5},
    {"1.234,5", ',', NUMBER_DECIMAL, 1234.5},
    {"1,234", '.', NUMBER_GROUPED, 1234},
    {"1,234", ',', NUMBER_AMBIGUOUS, 1.234},
    {"0,234", ',', NUMBER_DECIMAL, 0.234},
    {"1 234 567", '.', NUMBER_WHOLE, 1234567},
    {"-$12.50", '.', NUMBER_DECIMAL, -12.5},
    {"12,5 \u20ac", ',', NUMBER_DECIMAL, 12.5},
    {"(3)", '.', NUMBER_WHOLE, -3},
    {"\u22127", '.', NUMBER_WHOLE, -7},
    {"12.3%", '.', NUMBER_DECIMAL, 0.123},
    {"1e-99999999999", '.', NUMBER_WHOLE, 0},
    {"-123.456", '.', NUMBER_AMBIGUOUS, -123.456},
    {"1234.567", '.', NUMBER_DECIMAL, 1234.567},
    {".5", '.', NUMBER_DECIMAL, 0.5},
    {"123456789,", ',', NUMBER_DECIMAL, 123456789},
    {"9007199254740993", '.', NUMBER_WHOLE, 9007199254740992.0}, /* a tie goes to the even one */
    {"9007199254740993.001", '.', NUMBER_DECIMAL, 9007199254740994.0},
    {"18446744073709551617", '.', NUMBER_WHOLE, 18446744073709551616.0},
    {"0.000000012345678901234567891", '.', NUMBER_DECIMAL, 0.000000012345678901234567891},
    {"18446744073709551615", '.', NUMBER_WHOLE, 18446744073709551615.0},
    {"1234567890123456.5", '.', NUMBER_DECIMAL, 1234567890123456.5},
    {"1.2345678901.5", '.', NUMBER_NONE, 0},
    {"1.2.3", '.', NUMBER_NONE, 0},
    {"1234567.8.9", '.', NUMBER_NONE, 0},
    {"12345678901x", '.', NUMBER_NONE, 0},
    {"1,23", '.', NUMBER_NONE, 0},
    {"0,234", '.', NUMBER_NONE, 0},
    {"1 2", '.', NUMBER_NONE, 0},
    {"(3", '.', NUMBER_NONE, 0},
    {"1e", '.', NUMBER_NONE, 0},
    {"-.", '.', NUMBER_NONE, 0},
    {"2024-01-02", '.', NUMBER_NONE, 0},
    {"01.02.2024", ',', NUMBER_NONE, 0},
};

START_TEST(cell__reads_spreadsheet_numbers)
{
    double value = 0;

    ck_assert_int_eq(nn_cell_number(nn_cell_of(numbers[_i].text), numbers[_i].decimal, &value),
                     numbers[_i].form);
    ck_assert_double_eq(value, numbers[_i].value);
}
END_TEST

/* Weights trained from a table depend on every bit of this. */
START_TEST(cell__rounds_as_strtod_does)
{
    for (uint64_t i = 0; i < 50000; i++) {
        uint32_t words[4];
        char text[128];
        double value;

        nn_philox(1, i, 0, words);
        snprintf(text, sizeof text, i % 2 ? "%.*f" : "%.*g", (int)(words[0] % 20),
                 ldexp((int32_t)words[1], (int)(words[2] % 80) - 60));
        const double expected = strtod(text, NULL);
        if (!nn_cell_number(nn_cell_of(text), '.', &value) || value != expected ||
            !signbit(value) != !signbit(expected))
            ck_abort_msg("%s", text);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("cell");
    TCase *tests = tcase_create("cell");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tests);
    tcase_add_loop_test(tests, cell__reads_spreadsheet_numbers, 0,
                        (int)(sizeof numbers / sizeof *numbers));
    tcase_add_test(tests, cell__rounds_as_strtod_does);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
