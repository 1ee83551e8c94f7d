/* SPDX-License-Identifier: MIT */
/* All rows decide what a column is, although the parser guesses from the first ones. */
#include "disk.h"
#include "nn/data.h"
#include "suite.h"

#include <stdio.h>
#include <string.h>

enum { ROWS = 3000, FEW = 200, ROW_BYTES_MAX = 64 };

/* A few rows have `few`, and the others have the two of `many` in turn. */
static const struct type_case {
    const char *few, *many[2];
    enum nn_column_kind kind;
    uint64_t distinct, missing;
} cases[] = {
    {"red", {"green", "a long name of a blue"}, NN_COLUMN_TEXT, 3, 0},
    {"7", {"green", "blue"}, NN_COLUMN_TEXT, 3, 0},
    {"", {"green", "blue"}, NN_COLUMN_TEXT, 2, FEW},
    {"#DIV/0!", {"green", "blue"}, NN_COLUMN_TEXT, 2, FEW},
    {"None", {"green", "yes"}, NN_COLUMN_TEXT, 3, 0},
    {"red", {"1", "2"}, NN_COLUMN_MIXED, 3, 0},
    {"NA", {"1.5", "-2"}, NN_COLUMN_REAL, 2, FEW},
    {"TRUE", {"yes", "No"}, NN_COLUMN_BOOLEAN, 2, 0},
    {"\"a\"\"b\"", {"a\"\"b", "a\"b"}, NN_COLUMN_TEXT, 2, 0},
    {"\" red\"", {"red ", " \"red\""}, NN_COLUMN_TEXT, 1, 0},
};

static void check_case(const struct type_case *c, size_t first_of_few)
{
    static char text[ROWS * ROW_BYTES_MAX];
    size_t len = (size_t)sprintf(text, "x,c,y\n");
    struct nn_error error = {.key = ""};
    struct nn_profile profile;

    for (size_t row = 0; row < ROWS; row++) {
        const bool is_of_few = row >= first_of_few && row < first_of_few + FEW;

        len += (size_t)sprintf(text + len, "%zu.5,%s,%zu\n", row % 7,
                               is_of_few ? c->few : c->many[row % 2], row % 3);
    }
    const struct nn_source source = {NN_TABLE, disk_put("t.csv", text, len), NN_TARGETS,
                                     .columns = "y"};
    const int err = nn_profile_open(&profile, &source, &(struct nn_csv){.decimal = 0}, &error);

    ck_assert_msg(err == NN_OK, "%s: %s", c->few, error.text);
    const struct nn_column *column = &profile.columns[1];
    ck_assert_uint_eq(profile.rows, ROWS);
    ck_assert_msg(column->kind == c->kind && column->distinct == c->distinct &&
                      column->missing == c->missing,
                  "%s from row %zu", c->few, first_of_few);
    nn_profile_close(&profile);
}

START_TEST(column_types__do_not_depend_on_the_first_rows)
{
    disk_open();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        check_case(&cases[i], 0);
        check_case(&cases[i], ROWS - FEW);
    }
    disk_close();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {column_types__do_not_depend_on_the_first_rows};

    return RUN_SUITE("column_types", tests);
}
