/* SPDX-License-Identifier: MIT */
#include "numbers.h"

#include "../io/encoding.h"
#include "../io/table.h"

#include <assert.h>
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { LENGTH_BYTES = sizeof(uint64_t) }; /* before the header */

static const char header_start[] = "{\"__metadata__\":{\"gradwire_frame\":";
static const double exponent_from = 1e16; /* Python writes smaller numbers in full */

bool nn_numbers_detect(const struct file_bytes *file)
{
    return file->len >= LENGTH_BYTES + strlen(header_start) &&
           memcmp(file->at + LENGTH_BYTES, header_start, strlen(header_start)) == 0;
}

static int refuse(const struct load *load, const char *problem)
{
    return nn_load_fail(load, "is a damaged data frame: %s", problem);
}

static int refuse_width(const struct load *load)
{
    return nn_load_fail(load, "has too many columns; the limit is %d", NN_COLUMNS_MAX);
}

static const struct entry *find_tensor(const struct table *index, const char *name)
{
    for (uint32_t i = 0; i < index->count; i++) {
        if (strcmp(index->entries[i].long_name, name) == 0)
            return &index->entries[i];
    }
    return NULL;
}

static int place_columns(struct numbers *numbers, const struct load *load, const uint8_t *is_number,
                         size_t width)
{
    size_t count = 0;

    numbers->places = calloc(width, sizeof *numbers->places);
    numbers->text_columns = calloc(width, sizeof *numbers->text_columns);
    numbers->texts = calloc(width, sizeof *numbers->texts);
    if (!numbers->places || !numbers->text_columns || !numbers->texts)
        return load_no_memory(load);
    numbers->width = width;
    for (size_t i = 0; i < width; i++) {
        numbers->places[i] = is_number[i] ? count++ : NUMBERS_NONE;
        if (!is_number[i])
            numbers->text_columns[i - count] = i;
    }
    return count == numbers->count ? NN_OK
                                   : refuse(load, "'is_number' does not agree with 'numbers'");
}

static int take_text(struct file_bytes *out, const struct load *load, const uint8_t *text,
                     size_t len)
{
    *out = (struct file_bytes){.at = malloc(len), .len = len};
    if (!out->at)
        return load_no_memory(load);
    memcpy(out->at, text, len);
    return nn_encoding_decode(out, &(struct decoding){.path = load->path}, load->notes,
                              load->error);
}

static int take_tensors(struct numbers *numbers, const struct load *load, const struct table *index,
                        const uint8_t *data, struct file_bytes *text_out)
{
    const struct entry *values = find_tensor(index, "numbers");
    const struct entry *is_number = find_tensor(index, "is_number");
    const struct entry *answers = find_tensor(index, "answers");
    const struct entry *categories = find_tensor(index, "categories");
    const struct entry *text = find_tensor(index, "text");

    if (!values || !is_number || !text || is_number->len == 0 || text->len == 0)
        return refuse(load, "expected the tensors 'numbers', 'is_number' and 'text'");
    if (values->rank != 2 || (values->as != STORED_F32 && values->as != STORED_F64))
        return refuse(load, "expected a matrix of F32 or F64 in 'numbers'");
    if (is_number->len > NN_COLUMNS_MAX)
        return refuse_width(load);
    numbers->values = data + values->from;
    numbers->answer_count = answers ? (size_t)answers->len : 0;
    numbers->categories = categories ? data + categories->from : NULL;
    numbers->category_count = categories ? (size_t)categories->len : 0;
    numbers->is_f64 = values->as == STORED_F64;
    numbers->rows = values->tensor.shape[0];
    numbers->count = numbers->row_step = values->tensor.shape[1];
    numbers->column_step = 1;
    const int err = place_columns(numbers, load, data + is_number->from, (size_t)is_number->len);
    return err ? err : take_text(text_out, load, data + text->from, (size_t)text->len);
}

static int find_markers(struct numbers *numbers, const struct load *load)
{
    const char *list = load->options->csv.missing;
    const char decimal = load->options->csv.decimal ? load->options->csv.decimal : '.';

    if (!list || !*list)
        return NN_OK;
    numbers->markers = calloc(strlen(list), sizeof *numbers->markers);
    if (!numbers->markers)
        return load_no_memory(load);
    for (struct cell marker; nn_cell_next(&list, &marker);) {
        if (nn_cell_number(marker, decimal, &numbers->markers[numbers->marker_count]))
            numbers->marker_count++;
    }
    return NN_OK;
}

static int open_file(struct numbers *numbers, const struct load *load, struct file_bytes *file)
{
    const uint8_t *header = file->at + LENGTH_BYTES;
    const size_t rest = file->len - LENGTH_BYTES;
    uint64_t header_len;
    struct table index;

    memcpy(&header_len, file->at, sizeof header_len);
    *numbers = (struct numbers){.file = *file};
    *file = (struct file_bytes){.at = NULL};
    if (header_len > rest)
        return refuse(load, "it ends within the header");
    int err = table_parse(&index, (const char *)header, (size_t)header_len, rest - header_len,
                          load->path, load->error);
    if (err)
        return err;
    err = take_tensors(numbers, load, &index, header + header_len, file);
    table_fini(&index);
    return err;
}

static int borrow(struct numbers *numbers, const struct load *load,
                  const struct nn_frame_numbers *given)
{
    *numbers =
        (struct numbers){.values = given->values, .is_f64 = given->is_f64, .rows = given->rows};
    assert(given->width > 0);
    if (given->width > NN_COLUMNS_MAX)
        return refuse_width(load);
    for (size_t i = 0; i < given->width; i++)
        numbers->count += given->is_number[i] != 0;
    numbers->row_step = given->is_by_column ? 1 : numbers->count;
    numbers->column_step = given->is_by_column ? numbers->rows : 1;
    return place_columns(numbers, load, given->is_number, given->width);
}

int nn_numbers_open(struct numbers *numbers, const struct load *load, struct file_bytes *file)
{
    const int err = load->contents ? borrow(numbers, load, load->contents->numbers)
                                   : open_file(numbers, load, file);

    return err ? err : find_markers(numbers, load);
}

void nn_numbers_close(struct numbers *numbers)
{
    file_unload(&numbers->file);
    free(numbers->places);
    free(numbers->text_columns);
    free(numbers->texts);
    free(numbers->markers);
    *numbers = (struct numbers){.values = NULL};
}

void nn_numbers_row(const struct numbers *numbers, size_t row, float *out)
{
    const struct numbers copy = *numbers; /* it stays in registers */

    assert(copy.count == copy.width);
    if (!copy.is_f64 && copy.column_step == 1) {
        memcpy(out, copy.values + row * copy.row_step * sizeof *out, copy.count * sizeof *out);
        return;
    }
    for (size_t i = 0; i < copy.count; i++)
        out[i] = (float)numbers_at(&copy, row, i);
}

/* Writes the fewest digits that give the same double. */
static void write_shortest(double value, char out[NUMBER_TEXT_MAX])
{
    const bool has_exponent = fabs(value) >= exponent_from;
    /* %g leaves out trailing zeros, so a normal number need not try fewer digits. */
    const int fewest = has_exponent || !isnormal(value) ? 1 : DBL_DIG;

    for (int digits = fewest; digits <= DBL_DECIMAL_DIG; digits++) {
        const int len = has_exponent ? snprintf(out, NUMBER_TEXT_MAX, "%.*e", digits - 1, value)
                                     : snprintf(out, NUMBER_TEXT_MAX, "%.*g", digits, value);

        assert(len < NUMBER_TEXT_MAX);
        if (strtod(out, NULL) == value)
            return;
    }
}

struct cell nn_numbers_cell(const struct numbers *numbers, size_t row, size_t column, char decimal)
{
    const double value = numbers_at(numbers, row, column), size = fabs(value);
    char *text = numbers->texts[numbers->places[column]];

    if (isnan(value))
        return nn_cell_of("");
    if (size < exponent_from && size == floor(size)) {
        snprintf(text, NUMBER_TEXT_MAX, "%s%" PRIu64, signbit(value) ? "-" : "", (uint64_t)size);
        return nn_cell_of(text);
    }
    write_shortest(value, text);
    char *mark = strpbrk(text, ".,"); /* the locale's */
    if (mark)
        *mark = decimal;
    return nn_cell_of(text);
}
