/* SPDX-License-Identifier: MIT */
#include "column_sample.h"

#include "record_request.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { SAMPLE_ROWS = 64, SAMPLE_CELLS = 1 << 19 };

static struct cell cell_at(const struct column_sample *sample, size_t row, size_t column)
{
    return sample->cells[row * sample->frame->width + column];
}

/* The decimal mark is settled only when the whole table has been parsed. */
static bool value_of(struct cell cell, double *out)
{
    const bool has_comma = memchr(cell.at, ',', cell.len) != NULL;

    if ((has_comma && nn_cell_number(cell, ',', out)) || nn_cell_number(cell, '.', out))
        return true;
    *out = nn_cell_boolean(cell);
    return *out >= 0;
}

static bool is_missing(struct cell cell)
{
    return nn_cell_is_missing(cell, NULL, true) || nn_cell_is_error(cell, true);
}

static size_t leading_digits(struct cell cell)
{
    size_t len = 0;

    while (len < cell.len && cell.at[len] >= '0' && cell.at[len] <= '9')
        len++;
    return len;
}

static bool has_leading_zero(const struct column_sample *sample, size_t column)
{
    for (size_t row = 0; row < sample->rows; row++) {
        const struct cell cell = cell_at(sample, row, column);

        if (leading_digits(cell) > 1 && cell.at[0] == '0')
            return true;
    }
    return false;
}

/* A few words among numbers are typing errors, and so is one within a lone row.  Among ids they
 * show that the numbers are codes, as arXiv's 2101.00001 is beside hep-th/9901001. */
static struct sampled_column judge(const struct column_sample *sample, size_t column)
{
    struct sampled_column judged = {.is_whole = true, .counts_rows = true};
    size_t values = 0, texts = 0;
    double value, above = 0;

    for (size_t row = 0; row < sample->rows; row++) {
        const struct cell cell = cell_at(sample, row, column);

        if (!value_of(cell, &value)) {
            texts += !is_missing(cell);
            judged.is_whole = false;
            continue;
        }
        values++;
        judged.is_whole &= value == floor(value);
        judged.counts_rows &= row == 0 || value - above == 1;
        above = value;
    }
    const bool is_lone_row = sample->rows == 1 && !sample->frame->header.present;
    const bool has_codes = nn_record_is_id_name(nn_frame_name(sample->frame, column)) &&
                           (texts > 1 || has_leading_zero(sample, column));
    judged.counts_rows &= judged.is_whole;
    judged.is_text = !is_lone_row && (texts > values || has_codes);
    return judged;
}

/* Under a name and beside fractions, 007 is a code.  Otherwise it is a number of fixed width. */
static void find_codes(struct column_sample *sample)
{
    const struct frame *frame = sample->frame;
    bool has_fractions = false;

    for (size_t i = 0; i < frame->width; i++)
        has_fractions |= !sample->columns[i].is_text && !sample->columns[i].is_whole;
    for (size_t i = 0; frame->header.present && has_fractions && i < frame->width; i++)
        sample->columns[i].is_text |= sample->columns[i].is_whole && has_leading_zero(sample, i);
}

int nn_column_sample_open(struct column_sample *sample, const struct frame *frame)
{
    const size_t width = frame->width, fitting = SAMPLE_CELLS / width + 1;
    const size_t rows_max = fitting < SAMPLE_ROWS ? fitting : SAMPLE_ROWS;
    struct record record = {.count = 0};
    struct csv csv = frame->body;

    *sample = (struct column_sample){.frame = frame,
                                     .cells = calloc(rows_max * width, sizeof *sample->cells),
                                     .columns = calloc(width, sizeof *sample->columns)};
    if (!sample->cells || !sample->columns)
        return load_no_memory(frame->load);
    while (sample->rows < rows_max && nn_frame_next(frame, &csv, &record) && record.count >= width)
        memcpy(&sample->cells[sample->rows++ * width], record.cells, width * sizeof *record.cells);
    nn_record_close(&record);
    for (size_t i = 0; i < width; i++)
        sample->columns[i] = judge(sample, i);
    find_codes(sample);
    return NN_OK;
}

void nn_column_sample_close(struct column_sample *sample)
{
    free(sample->cells);
    free(sample->columns);
}

double nn_column_sample_value(const struct column_sample *sample, size_t row, size_t column)
{
    double value;

    return value_of(cell_at(sample, row, column), &value) ? value : (double)NAN;
}

/* Digits stay as they are, because a double would round a long id.  A fraction is written in
 * binary, which takes no time and has the same form in every locale. */
static void describe_cell(struct cell cell, bool is_text, FILE *out)
{
    char text[CELL_TEXT_MAX];
    uint64_t bits;
    double value;

    if (is_text || leading_digits(cell) == cell.len) {
        fputs(nn_cell_text(cell, text), out);
    } else if (value_of(cell, &value)) {
        memcpy(&bits, &value, sizeof bits);
        if (value == floor(value) && !memchr(cell.at, '.', cell.len))
            fprintf(out, "%.0f", value);
        else
            fprintf(out, "x%016" PRIx64, bits);
    }
    fputc('\0', out);
}

void nn_column_sample_describe(const struct column_sample *sample, const char *roles, FILE *out)
{
    const struct frame *frame = sample->frame;

    fprintf(out, "%s %zu %d %s%c", frame->origin.format == ORIGIN_JSON ? "json" : "csv",
            sample->rows, frame->header.has_index, roles, '\0');
    for (size_t i = 0; i < frame->width; i++) {
        const bool is_text = sample->columns[i].is_text;

        fprintf(out, "%s %s%c", is_text ? "text" : "numbers", nn_frame_name(frame, i), '\0');
        for (size_t row = 0; row < sample->rows; row++)
            describe_cell(cell_at(sample, row, i), is_text, out);
    }
}
