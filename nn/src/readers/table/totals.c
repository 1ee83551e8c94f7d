/* SPDX-License-Identifier: MIT */
#include "totals.h"

#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* Among small integers, one is often the sum of a few others by chance. */
enum { TERMS_CAPTIONED = 2, TERMS_SEVERAL_SUMS = 4, TERMS_ONE_SUM = 10 };

static const double tolerance = 1e-3; /* an export rounds each number */

/* Of each column's numbers so far: (width) each.  The loops over a row have no branches, so that
 * the compiler can vectorize them. */
struct sums {
    float *factors; /* 1, or NaN if the column is not numeric */
    double *values;
    float *largest;
    uint32_t *terms; /* that are not 0 */
};

static size_t count_sums(const struct totals_table *table, const struct sums *sums,
                         const float *row, size_t terms_min)
{
    size_t count = 0;

    for (size_t i = 0; i < table->width; i++) {
        const float size = fabsf(row[i]);

        count += sums->terms[i] >= terms_min && size > sums->largest[i] &&
                 fabs((double)row[i] - sums->values[i]) <= tolerance * (double)size;
    }
    return count;
}

/* A caption may be an ordinary value, such as the brand Total, so half of the numbers must be sums.
 * They may be those of a single row. */
static bool holds_captioned_sums(const struct totals_table *table, const struct sums *sums,
                                 size_t idx)
{
    const float *row = table->cells + idx * table->width;
    size_t numbers = 0, matches = 0, several = count_sums(table, sums, row, TERMS_CAPTIONED);

    for (size_t i = 0; i < table->width; i++) {
        const double size = fabs((double)(row[i] * sums->factors[i]));

        numbers += size > 0;
        matches += size > 0 && fabs((double)row[i] - sums->values[i]) <= tolerance * size;
    }
    return several > 0 ? 2 * matches >= numbers : matches > 0 && matches == numbers;
}

/* terms_min: for a row without a caption. */
static bool holds_sums(const struct totals_table *table, const struct sums *sums, size_t idx,
                       size_t terms_min)
{
    const float *row = table->cells + idx * table->width;
    const bool is_last = idx + 1 == table->rows;
    unsigned numbers = 0, new_extremes = 0;

    if (is_last && table->has_caption)
        return count_sums(table, sums, row, TERMS_CAPTIONED) > 0;
    for (size_t i = 0; i < table->width; i++) {
        const float size = fabsf(row[i] * sums->factors[i]);

        numbers += size >= 0;
        new_extremes += size > sums->largest[i];
    }
    if (2 * new_extremes <= numbers) /* a sum is larger than each of its terms */
        return false;
    const size_t count = count_sums(table, sums, row, terms_min);
    if (count == 1)
        return is_last && numbers == 1 && count_sums(table, sums, row, TERMS_ONE_SUM) == 1;
    return 2 * count > numbers;
}

static void add_row(const struct sums *sums, const float *row, size_t width)
{
    for (size_t i = 0; i < width; i++) {
        const float cell = row[i] * sums->factors[i], size = fabsf(cell);

        sums->largest[i] = size > sums->largest[i] ? size : sums->largest[i];
        sums->terms[i] += size > 0;
    }
    for (size_t i = 0; i < width; i++) {
        const float cell = row[i] * sums->factors[i];
        const float term = isnan(cell) ? 0 : cell;

        sums->values[i] += (double)term;
    }
}

/* Close the sums even after a failure. */
static bool open_sums(struct sums *sums, const struct totals_table *table)
{
    *sums = (struct sums){.factors = calloc(table->width, sizeof *sums->factors),
                          .values = calloc(table->width, sizeof *sums->values),
                          .largest = calloc(table->width, sizeof *sums->largest),
                          .terms = calloc(table->width, sizeof *sums->terms)};
    for (size_t i = 0; sums->factors && i < table->width; i++)
        sums->factors[i] = table->is_numeric[i] ? 1 : NAN;
    return sums->factors && sums->values && sums->largest && sums->terms;
}

static void close_sums(const struct sums *sums)
{
    free(sums->factors);
    free(sums->values);
    free(sums->largest);
    free(sums->terms);
}

/* Adds a finished group to the sums of the earlier ones. */
static void add_sums(const struct sums *to, const struct sums *from, size_t width)
{
    for (size_t i = 0; i < width; i++) {
        to->values[i] += from->values[i];
        to->largest[i] = fmaxf(to->largest[i], from->largest[i]);
        to->terms[i] += from->terms[i];
    }
}

static void clear_sums(const struct sums *sums, size_t width)
{
    memset(sums->values, 0, width * sizeof *sums->values);
    memset(sums->largest, 0, width * sizeof *sums->largest);
    memset(sums->terms, 0, width * sizeof *sums->terms);
}

static bool is_total(const struct totals_table *table, const struct sums *sums, size_t idx,
                     enum totals_mark mark, size_t terms_min)
{
    return holds_sums(table, sums, idx, terms_min) ||
           (mark == TOTALS_CAPTIONED && holds_captioned_sums(table, sums, idx));
}

bool nn_totals_find(const struct totals_table *table, enum totals_mark *marks)
{
    const size_t width = table->width;
    struct sums group, all = {.factors = NULL}; /* since the latest total, and before it */
    const bool ok = open_sums(&group, table) && open_sums(&all, table);
    size_t terms_min = TERMS_SEVERAL_SUMS;

    for (size_t row = 0; ok && row < table->rows; row++) {
        const float *cells = table->cells + row * width;

        if (is_total(table, &group, row, marks[row], terms_min)) {
            marks[row] = TOTALS_FOUND;
            add_sums(&all, &group, width);
            clear_sums(&group, width);
            terms_min = TERMS_CAPTIONED; /* where there is one subtotal, others are no chance */
        } else if (row > 0 && marks[row - 1] == TOTALS_FOUND &&
                   is_total(table, &all, row, marks[row], terms_min)) {
            marks[row] = TOTALS_FOUND;
        } else {
            add_row(&group, cells, width);
        }
    }
    close_sums(&group);
    close_sums(&all);
    return ok;
}
