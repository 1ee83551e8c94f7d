/* SPDX-License-Identifier: MIT */
#include "nn/internal/suspects.h"

#include <math.h>
#include <stdbool.h>
#include <string.h>

enum {
    TELLING_ROWS = 10, /* in fewer, any column of integers may be distinct */
    SERIES_LEN = 2,    /* a count and one value are a series or a histogram */
    LONG_LEN = 16,
    WIDE_LEN = 64, /* so many fractions are an embedding, whatever their scales */
    SHORT_EMBEDDING_LEN = 8,
    RARE_COLUMNS = 4,
    LARGER_FACTOR = 4,
    EMBEDDING_SPREAD = 32, /* between the magnitudes of its columns, at most */
    AGE_END = 100,
    YEAR_MIN = 1500,
    YEAR_MAX = 2100
};

static const char punctuation[] = " \t!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~";
static const char label_words[] = "label labels class classes target targets cluster category";
static const char amount_words[] =
    "age ages population populations pop count counts total amount quantity price income salary";

struct sample {
    const double *values;
    size_t rows, cols;
    size_t whole_count;                /* columns of integers */
    double fraction_min, fraction_max; /* among the magnitudes of the other columns */
};

/* ---------- names ---------- */

static bool is_lower(char c)
{
    return c >= 'a' && c <= 'z';
}

static bool is_upper(char c)
{
    return c >= 'A' && c <= 'Z';
}

static bool is_listed(const char *word, size_t len, const char *list)
{
    for (size_t known; *list; list += known + (list[known] == ' ')) {
        size_t same = 0;

        known = strcspn(list, " ");
        while (known == len && same < len && (word[same] | ('a' - 'A')) == list[same])
            same++;
        if (known == len && same == len)
            return true;
    }
    return false;
}

/* The length without punctuation at the end, and without a remark as in `label (0/1)`. */
static size_t bare_len(const char *name)
{
    const char *opening = strrchr(name, '('), *closing = opening ? strchr(opening, ')') : NULL;
    const bool has_remark = closing && opening > name && !closing[strspn(closing, punctuation)];
    size_t end = has_remark ? (size_t)(opening - name) : strlen(name);

    while (end > 0 && strchr(punctuation, name[end - 1]))
        end--;
    return end;
}

/* The last word says what a column is: `true_label` and `classLabel` are labels, but `class_size`
 * is not.  A number after it makes the column one of many, as `label_3` is among probabilities. */
static bool ends_in(const char *name, const char *words)
{
    const size_t end = bare_len(name);
    size_t start = end;

    while (start > 0 && is_lower(name[start - 1]))
        start--;
    if (start < end && start > 0 && is_upper(name[start - 1]))
        return is_listed(name + start - 1, end - start + 1, words);
    while (start > 0 && is_upper(name[start - 1]))
        start--;
    return is_listed(name + start, end - start, words);
}

/* ---------- values ---------- */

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

static bool is_largest(const struct sample *sample, size_t col)
{
    const double own = magnitude(sample, col);

    for (size_t other = 0; other < sample->cols; other++)
        if (other != col && LARGER_FACTOR * magnitude(sample, other) > own)
            return false;
    return true;
}

/* Ages and years may rise by one in each row too. */
static bool numbers_rows(const struct sample *sample, size_t col)
{
    const double first = cell(sample, 0, col);
    const bool is_year = first >= YEAR_MIN && first <= YEAR_MAX;

    for (size_t row = 1; row < sample->rows; row++)
        if (cell(sample, row, col) != cell(sample, row - 1, col) + 1)
            return false;
    return first == 0 || first == 1 || (first >= AGE_END && !is_year);
}

static bool looks_like_ids(const struct sample *sample, size_t col)
{
    const bool is_long = sample->cols >= LONG_LEN;
    const bool is_rare = sample->whole_count <= RARE_COLUMNS;
    const bool is_outer = col == 0 || col == sample->cols - 1;
    const bool has_one_scale = sample->fraction_max <= EMBEDDING_SPREAD * sample->fraction_min;

    if (sample->rows < 2 || !is_whole(sample, col) || magnitude(sample, col) <= 1)
        return false;
    if (is_long && is_rare &&
        (has_one_scale || sample->cols >= WIDE_LEN || sample->rows < TELLING_ROWS))
        return true;
    if (!is_outer || sample->rows < TELLING_ROWS || sample->cols <= SERIES_LEN)
        return false;
    /* A table that mixes many integers with fractions is one of amounts. */
    const size_t fraction_count = sample->cols - sample->whole_count;
    const bool is_vector = is_long
                               ? is_rare || fraction_count == 0
                               : is_rare && has_one_scale && fraction_count >= SHORT_EMBEDDING_LEN;
    return numbers_rows(sample, col) ||
           (is_vector && is_distinct(sample, col) && is_largest(sample, col));
}

void nn_suspects_find(const double *values, size_t rows, size_t cols, const char *const *names,
                      char *out)
{
    struct sample sample = {values, rows, cols, .fraction_min = HUGE_VAL};

    for (size_t col = 0; col < cols; col++)
        sample.whole_count += is_whole(&sample, col);
    for (size_t col = 0; sample.whole_count > 0 && col < cols; col++) {
        if (is_whole(&sample, col))
            continue;
        sample.fraction_min = fmin(sample.fraction_min, magnitude(&sample, col));
        sample.fraction_max = fmax(sample.fraction_max, magnitude(&sample, col));
    }
    for (size_t col = 0; col < cols; col++) {
        const char *name = names ? names[col] : "";

        if (ends_in(name, label_words))
            out[col] = NN_SUSPECT_LABELS;
        else if (!ends_in(name, amount_words) && looks_like_ids(&sample, col))
            out[col] = NN_SUSPECT_IDS;
        else
            out[col] = NN_SUSPECT_NONE;
    }
}
