/* SPDX-License-Identifier: MIT */
#include "nn/internal/suspects.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { ROWS = NN_SUSPECTS_ROWS, COLS_MAX = 68 };

enum others { EMBEDDING, MEASUREMENTS, COUNTS, MIXED };

/* Row r has first + r * step % period. */
struct column {
    double first;
    size_t step, period;
};

static const struct column row_numbers = {0, 1, ROWS}, classes = {0, 1, 10}, ages = {18, 7, 50},
                           large = {20000, 7919, 90001}, fractions = {0.5, 1, 3};

static double other_cell(enum others others, size_t row, size_t col)
{
    const double count = (double)((row * 5 + col * 3) % 7), fraction = (count - 2.5) / 4;

    if (others == MEASUREMENTS)
        return fraction * (col % 2 ? 1 : 301);
    return others == COUNTS || (others == MIXED && col % 2) ? count : fraction;
}

/* The verdict on the first of `cols` columns.  No other may be a suspect. */
static char verdict(const char *name, struct column column, enum others others, size_t cols)
{
    static double values[ROWS * COLS_MAX];
    const char *names[COLS_MAX];
    char out[COLS_MAX + 1] = "";

    for (size_t i = 0; i < ROWS * cols; i++) {
        const size_t row = i / cols, col = i % cols;

        values[i] = col > 0 ? other_cell(others, row, col)
                            : column.first + (double)(row * column.step % column.period);
        names[col] = col > 0 ? "x" : name;
    }
    nn_suspects_find(values, ROWS, cols, name ? names : NULL, out);
    ck_assert_uint_eq(strspn(out + 1, "-"), cols - 1);
    return out[0];
}

static void check_name(const char *name, char expected)
{
    const struct column columns[] = {row_numbers, classes, ages, large, fractions, {NAN, 0, 1}};

    for (size_t i = 0; i < sizeof columns / sizeof *columns; i++)
        for (enum others others = EMBEDDING; others <= MIXED; others++)
            for (size_t cols = 2; cols <= COLS_MAX; cols += cols < 24 ? 11 : 44)
                ck_assert_msg(verdict(name, columns[i], others, cols) == expected, "%s", name);
}

START_TEST(suspects__a_name_decides_whatever_the_columns_hold)
{
    const char *const labels[] = {"label",      "Labels",     "CLASS",        " target ",
                                  "true_label", "classLabel", "meta.cluster", "TRUE LABEL",
                                  "class.",     "Cluster#",   "label (0/1)",  "(label)"};
    const char *const amounts[] = {"age", "Population", "word_count", "medianIncome"};

    for (size_t i = 0; i < sizeof labels / sizeof *labels; i++)
        check_name(labels[i], NN_SUSPECT_LABELS);
    for (size_t i = 0; i < sizeof amounts / sizeof *amounts; i++)
        check_name(amounts[i], NN_SUSPECT_NONE);
}
END_TEST

START_TEST(suspects__only_the_last_whole_word_counts)
{
    const char *const names[] = {"class_size", "pclass", "label_3", "relabel", "", "_", "größe"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        ck_assert_int_eq(verdict(names[i], classes, COUNTS, 5), NN_SUSPECT_NONE);
    ck_assert_int_eq(verdict("page", large, EMBEDDING, 20), NN_SUSPECT_IDS);
}
END_TEST

START_TEST(suspects__unnamed_amounts_are_features)
{
    const struct column years = {1950, 1, ROWS}, rising_ages = {18, 1, ROWS};

    for (enum others others = EMBEDDING; others <= MIXED; others++) {
        ck_assert_int_eq(verdict(NULL, large, others, 6), NN_SUSPECT_NONE);
        ck_assert_int_eq(verdict(NULL, years, others, 6), NN_SUSPECT_NONE);
        ck_assert_int_eq(verdict(NULL, rising_ages, others, 6), NN_SUSPECT_NONE);
    }
    ck_assert_int_eq(verdict(NULL, ages, MEASUREMENTS, 20), NN_SUSPECT_NONE);
    ck_assert_int_eq(verdict(NULL, large, MIXED, 20), NN_SUSPECT_NONE);
    ck_assert_int_eq(verdict(NULL, row_numbers, EMBEDDING, 2), NN_SUSPECT_NONE);
}
END_TEST

START_TEST(suspects__row_numbers_and_integers_beside_vectors_are_found)
{
    for (enum others others = EMBEDDING; others <= MIXED; others++) {
        ck_assert_int_eq(verdict(NULL, row_numbers, others, 3), NN_SUSPECT_IDS);
        ck_assert_int_eq(verdict(NULL, (struct column){1001, 1, ROWS}, others, 3), NN_SUSPECT_IDS);
    }
    for (enum others others = EMBEDDING; others < MIXED; others++)
        ck_assert_int_eq(verdict(NULL, large, others, 20), NN_SUSPECT_IDS);
    ck_assert_int_eq(verdict("sku", large, EMBEDDING, 9), NN_SUSPECT_IDS);
    ck_assert_int_eq(verdict(NULL, classes, EMBEDDING, 20), NN_SUSPECT_IDS);
    ck_assert_int_eq(verdict(NULL, classes, MEASUREMENTS, COLS_MAX), NN_SUSPECT_IDS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {suspects__a_name_decides_whatever_the_columns_hold,
                                  suspects__only_the_last_whole_word_counts,
                                  suspects__unnamed_amounts_are_features,
                                  suspects__row_numbers_and_integers_beside_vectors_are_found};

    return RUN_SUITE("suspects", tests);
}
