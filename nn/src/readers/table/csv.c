/* SPDX-License-Identifier: MIT */
#include "csv.h"

#include "../text/bytes.h"
#include "nn/data.h"
#include "numbers.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

static_assert(NN_COLUMNS_MAX == 1048576, "a message states it");

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

static bool at_line_end(const struct csv *csv)
{
    return csv->at == csv->end || *csv->at == '\n' || *csv->at == '\r';
}

static void skip_blanks(struct csv *csv)
{
    while (csv->at < csv->end && (*csv->at == ' ' || (*csv->at == '\t' && csv->separator != '\t')))
        csv->at++;
}

/* Removes blanks and no-break spaces from both ends. */
static inline struct cell trimmed(const char *at, const char *end, bool quoted)
{
    if (at < end && (signed char)*at > ' ' && (signed char)end[-1] > ' ')
        return (struct cell){at, (size_t)(end - at), quoted};
    while (at < end && (is_blank(*at) || (*at == '\xc2' && at[1] == '\xa0')))
        at += is_blank(*at) ? 1 : 2;
    while (at < end && (is_blank(end[-1]) || (end[-1] == '\xa0' && end[-2] == '\xc2')))
        end -= is_blank(end[-1]) ? 1 : 2;
    return (struct cell){at, (size_t)(end - at), quoted};
}

static const char *take_quoted(struct csv *csv, struct cell *cell)
{
    const char *start = ++csv->at;

    for (;; csv->at++) {
        if (csv->at == csv->end)
            return "a quoted field has no closing quote";
        if (*csv->at == '"' && (++csv->at == csv->end || *csv->at != '"'))
            break;
        if (*csv->at == '\r' || (*csv->at == '\n' && csv->at[-1] != '\r')) {
            csv->line_breaks++;
            csv->line += !csv->counts_records;
        }
    }
    *cell = trimmed(start, csv->at - 1, true);
    skip_blanks(csv);
    if (at_line_end(csv) || *csv->at == csv->separator ||
        (csv->separator == ' ' && is_blank(csv->at[-1])))
        return NULL;
    return "unexpected text after a closing quote";
}

/* Stops at the separator or the end of the line.  Returns the fault, or NULL. */
static const char *take_cell(struct csv *csv, struct cell *cell)
{
    const char separator = csv->separator, other = separator == ' ' ? '\t' : separator;

    skip_blanks(csv);
    const char *at = csv->at, *end = csv->end;
    if (at < end && *at == '"')
        return take_quoted(csv, cell);
    while (at < end && *at != separator &&
           ((unsigned char)*at > '\r' || (*at != other && *at != '\n' && *at != '\r')))
        at++;
    *cell = trimmed(csv->at, at, false);
    csv->at = at;
    if (separator == ' ')
        skip_blanks(csv);
    return NULL;
}

static const char *grow(struct record *record)
{
    const size_t capacity = record->capacity ? 2 * record->capacity : 16;

    if (capacity > NN_COLUMNS_MAX)
        return "too many columns; the limit is 1048576";
    struct cell *cells = realloc(record->cells, capacity * sizeof *cells);
    if (!cells)
        return "out of memory";
    record->cells = cells;
    record->capacity = capacity;
    return NULL;
}

/* The next `wanted` byte or control character.  NULL: there is none well before the end. */
static inline const char *find_stop(const char *at, const char *end, char wanted)
{
    for (; end - at > BYTES_AT_ONCE; at += BYTES_AT_ONCE) {
        const uint64_t bytes = bytes_load(at);
        const uint64_t stops = bytes_equal(bytes, wanted) | bytes_below(bytes, '\r' + 1);

        if (stops)
            return at + bytes_first(stops);
    }
    return NULL;
}

/* Takes cells as take_cell would, as long as they need no care and a separator follows them. */
static void take_ordinary_cells(struct csv *csv, struct record *record)
{
    const char separator = csv->separator, *at = csv->at, *end = csv->end;
    size_t count = record->count, used = record->used;

    for (; count < record->capacity && at < end && !is_blank(*at); count++) {
        const char *stop;

        if (*at == '"') {
            stop = find_stop(at + 1, end, '"');
            if (!stop || stop[0] != '"' || stop[1] != separator)
                break;
            record->cells[count] = trimmed(at + 1, stop++, true);
        } else {
            stop = find_stop(at, end, separator);
            if (!stop || *stop != separator)
                break;
            record->cells[count] = trimmed(at, stop, false);
        }
        used = record->cells[count].len > 0 ? count + 1 : used;
        at = stop + 1;
    }
    csv->at = at;
    record->count = count;
    record->used = used;
}

static const char *take_record(struct csv *csv, struct record *record)
{
    record->count = record->used = 0;
    record->start = csv->at;
    record->line = csv->line;
    for (;;) {
        if (csv->separator != ' ')
            take_ordinary_cells(csv, record);
        const char *fault = record->count == record->capacity ? grow(record) : NULL;

        if (!fault)
            fault = take_cell(csv, &record->cells[record->count]);
        if (fault)
            return fault;
        if (record->cells[record->count++].len > 0)
            record->used = record->count;
        if (at_line_end(csv))
            return NULL;
        csv->at += csv->separator != ' ';
    }
}

bool nn_record_fits(const struct record *record, const struct row_pattern *pattern)
{
    /* A spreadsheet pads a comment with empty cells. */
    if (record->count < pattern->width || record->used > pattern->width ||
        (record->used == 1 && pattern->width > 1))
        return false;
    for (size_t i = 0; i < record->used && i < CSV_PATTERN_COLUMNS; i++) {
        if ((pattern->numeric >> i & 1) && !cell_is_value(record->cells[i]) &&
            !nn_cell_is_missing(record->cells[i], pattern->missing, true))
            return false;
    }
    return true;
}

/* "#ff0000,1" and "#,name" are records, so a comment needs a space after its mark. */
static bool at_comment(const struct csv *csv, struct record *scratch)
{
    if (csv->has_no_comments || csv->end - csv->at < 2 || memcmp(csv->at, "# ", 2) != 0)
        return false;
    struct csv ahead = *csv;
    return !csv->pattern.from || csv->at < csv->pattern.from || take_record(&ahead, scratch) ||
           !nn_record_fits(scratch, &csv->pattern);
}

static bool is_gap(const struct numbers *numbers, size_t row, const struct record *record,
                   size_t column)
{
    return numbers_has(numbers, column) ? isnan(numbers_at(numbers, row, column))
                                        : record->cells[column].len == 0;
}

/* Moves the cells of a data frame's text to their columns. */
static const char *spread_cells(const struct numbers *numbers, size_t row, struct record *record)
{
    size_t end = numbers->width; /* the cells from here on are in place */

    while (record->capacity < numbers->width) {
        const char *fault = grow(record);

        if (fault)
            return fault;
    }
    for (size_t i = record->count; i-- > 0;) {
        const size_t column = numbers->text_columns[i];

        record->cells[column] = record->cells[i];
        memset(record->cells + column + 1, 0, (end - column - 1) * sizeof *record->cells);
        end = column;
    }
    memset(record->cells, 0, end * sizeof *record->cells);
    record->count = record->used = numbers->width;
    while (record->used > 0 && is_gap(numbers, row, record, record->used - 1))
        record->used--;
    return NULL;
}

static const char *take_frame_row(struct csv *csv, struct record *record)
{
    const struct numbers *numbers = csv->numbers;
    const size_t row = (size_t)csv->line - CSV_FIRST_ROW_LINE;
    const size_t text_columns = numbers->width - numbers->count;
    const char *fault = NULL;

    record->count = 0;
    record->start = csv->at;
    record->line = csv->line;
    if (text_columns > 0 && csv->at < csv->end)
        fault = take_record(csv, record);
    if (!fault && record->count != text_columns)
        fault = "the data frame is damaged: its text does not agree with its numbers";
    return fault ? fault : spread_cells(numbers, row, record);
}

static bool has_more(const struct csv *csv)
{
    return csv->numbers ? csv->line - CSV_FIRST_ROW_LINE < csv->numbers->rows : csv->at < csv->end;
}

bool nn_csv_next(struct csv *csv, struct record *record)
{
    record->fault = NULL;
    while (has_more(csv)) {
        if (at_comment(csv, record)) {
            csv->comment = csv->at + 2;
            csv->comments++;
            nn_csv_skip_line(csv);
            continue;
        }
        record->fault = csv->numbers ? take_frame_row(csv, record) : take_record(csv, record);
        if (record->fault)
            return false;
        nn_csv_skip_line(csv);
        if (record->used > 0 || (csv->empty_width > 0 && record->count >= csv->empty_width))
            return true;
        csv->empty_rows += record->count > 1 || record->cells[0].quoted || csv->numbers;
    }
    return false;
}

void nn_csv_skip_line(struct csv *csv)
{
    while (!at_line_end(csv))
        csv->at++;
    /* Python's csv module writes this line ending to a text file on Windows. */
    csv->at += csv->end - csv->at >= 3 && memcmp(csv->at, "\r\r\n", 3) == 0;
    csv->at += csv->at < csv->end && *csv->at == '\r';
    csv->at += csv->at < csv->end && *csv->at == '\n';
    csv->line++;
}

void nn_record_close(struct record *record)
{
    free(record->cells);
    *record = (struct record){.count = 0};
}

size_t nn_record_numbers(const struct record *record)
{
    size_t count = 0;

    for (size_t i = 0; i < record->used; i++)
        count += nn_cell_is_number(record->cells[i]);
    return count;
}
