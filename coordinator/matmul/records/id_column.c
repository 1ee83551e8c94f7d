/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/id_column.h>

#include <math.h>
#include <stdbool.h>

enum { TELLING_ROWS = 10, RARE_COLUMNS = 4, LARGER_FACTOR = 4, EMBEDDING_LEN = 16 };

struct sample {
    const double *values;
    size_t rows, cols;
};

static double cell(const struct sample *sample, size_t row, size_t col)
{
    return sample->values[row * sample->cols + col];
}

static bool is_whole(const struct sample *sample, size_t col)
{
    for (size_t row = 0; row < sample->rows; row++)
        if (cell(sample, row, col) != floor(cell(sample, row, col)))
            return false;
    return true;
}

static double magnitude(const struct sample *sample, size_t col)
{
    double largest = 0;

    for (size_t row = 0; row < sample->rows; row++)
        largest = fmax(largest, fabs(cell(sample, row, col)));
    return largest;
}

static bool is_distinct(const struct sample *sample, size_t col)
{
    for (size_t row = 1; row < sample->rows; row++)
        for (size_t earlier = 0; earlier < row; earlier++)
            if (cell(sample, row, col) == cell(sample, earlier, col))
                return false;
    return true;
}

static bool counts_rows(const struct sample *sample, size_t col)
{
    for (size_t row = 1; row < sample->rows; row++)
        if (cell(sample, row, col) != cell(sample, row - 1, col) + 1)
            return false;
    return true;
}

static bool is_largest(const struct sample *sample, size_t col)
{
    const double own = magnitude(sample, col);

    for (size_t other = 0; other < sample->cols; other++)
        if (other != col && LARGER_FACTOR * magnitude(sample, other) > own)
            return false;
    return true;
}

static bool stands_out(const struct sample *sample, size_t col, bool are_rare)
{
    const bool is_outer = col == 0 || col == sample->cols - 1;

    if (!is_whole(sample, col) || magnitude(sample, col) <= 1)
        return false;
    if (are_rare && sample->cols >= EMBEDDING_LEN)
        return true;
    if (sample->rows < TELLING_ROWS || !is_distinct(sample, col))
        return false;
    return are_rare || (is_outer && (counts_rows(sample, col) || is_largest(sample, col)));
}

size_t id_column_find(const double *values, size_t rows, size_t cols)
{
    const struct sample sample = {values, rows, cols};
    size_t wholes = 0, col = 0;

    if (rows < 2 || cols < 2)
        return cols;
    for (size_t i = 0; i < cols; i++)
        wholes += is_whole(&sample, i);
    while (col < cols && !stands_out(&sample, col, wholes <= RARE_COLUMNS && 2 * wholes < cols))
        col++;
    return col;
}
