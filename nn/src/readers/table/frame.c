/* SPDX-License-Identifier: MIT */
#include "frame.h"

#include "../text/date.h"
#include "../text/short_number.h"
#include "../text/words.h"
#include "dialect.h"
#include "known_cells.h"
#include "nn/internal/formula_guard.h"
#include "stray_quotes.h"
#include "totals.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RELEASE_BYTES = 1 << 22, TYPOS_FEW = 3, TYPOS_ONE_IN = 20, MEASUREMENTS_MIN = 13 };

enum {
    PROBE_ROWS = 1024,
    PROBE_ONE_IN = 32,         /* of the text, if that has fewer rows */
    KNOWN_FROM_BYTES = 1 << 14 /* a shorter text would not repay the memory for known cells */
};

#define NUMBER_BYTES "+-0123456789.,"

/* What one pass saw of decimal marks. */
struct pass {
    uint64_t forms[NUMBER_GROUPED + 1];
    uint64_t other_mark; /* cells that are numbers only with the other decimal mark */
    size_t row, column;  /* of the first such cell, or NUMBER_GROUPED */
    size_t ambiguous_row, ambiguous_column; /* of the first NUMBER_AMBIGUOUS */
    uint64_t totals;                        /* rows that begin like a row of totals */
    bool has_caption;                       /* the last row does */
    uint64_t line;                          /* of the last row */
    uint64_t note_line;                     /* of the first row that looks like a footnote, or 0 */
    bool has_inner_note;                    /* other rows follow that one */
    bool has_error_in_guess;                /* a column with `as_text` has an error cell */
    bool has_markers;                       /* a number may stand for a missing value */
    bool is_all_direct;                     /* every column is, and no number is a marker */
    struct csv csv;
};

/* Predictions must line up with the rows, so a row of empty cells is a sample.  In a table of one
 * column that is a blank line, except at the end of the file. */
static void keep_empty_rows(struct frame *frame)
{
    struct csv *body = &frame->body;

    if (frame->width == 1 && frame->load->schema->features.count == 0)
        return;
    body->empty_width = frame->width;
    while (frame->width == 1 && !body->numbers && body->end > body->at &&
           strchr(" \t\r\n", body->end[-1]))
        body->end--;
}

static int read_text_header(struct frame *frame)
{
    size_t width;

    frame->head = frame->body = nn_dialect_detect(frame->load, frame->origin.start, &width);
    return nn_header_read(&frame->header, frame->load, &frame->body, width);
}

/* A data frame has no dialect to detect.  Its first line names the columns. */
static int read_frame_header(struct frame *frame)
{
    const struct numbers *numbers = &frame->origin.numbers;
    struct csv names = frame->origin.start;

    frame->body = frame->origin.start;
    nn_csv_skip_line(&frame->body);
    frame->body.numbers = numbers;
    names.end = frame->body.at;
    names.empty_width = 1;
    const int err = nn_header_read(&frame->header, frame->load, &names, numbers->width);
    if (!err && frame->header.names.count != numbers->width)
        return nn_load_fail(frame->load,
                            "is a damaged data frame: it has %zu names for %zu columns",
                            frame->header.names.count, numbers->width);
    return err;
}

int nn_frame_open(struct frame *frame, const struct load *load)
{
    *frame = (struct frame){.load = &frame->origin.load};
    int err = nn_origin_read(&frame->origin, load, &frame->text);
    if (err)
        return err;
    load = frame->load;
    frame->decimal = load->options->csv.decimal ? load->options->csv.decimal : '.';
    err = frame->origin.format == ORIGIN_FRAME ? read_frame_header(frame) : read_text_header(frame);
    if (err)
        return err;
    frame->columns = calloc(frame->header.names.count, sizeof *frame->columns);
    frame->is_direct = calloc(frame->header.names.count, sizeof *frame->is_direct);
    if (!frame->columns || !frame->is_direct)
        return load_no_memory(load);
    frame->width = frame->header.names.count;
    if (load->source->answers == NN_UNLABELLED && nn_load_inputs(load) > 0)
        keep_empty_rows(frame);
    return NN_OK;
}

static void drop_guesses(struct frame *frame)
{
    for (size_t i = 0; i < frame->width; i++) {
        if (frame->columns[i].as_text)
            nn_names_close(&frame->columns[i].as_text->values);
        free(frame->columns[i].as_text);
        frame->columns[i].as_text = NULL;
    }
}

void nn_frame_close(struct frame *frame)
{
    drop_guesses(frame);
    for (size_t i = 0; i < frame->width; i++)
        nn_names_close(&frame->columns[i].values);
    free(frame->columns);
    free(frame->is_direct);
    free(frame->cells);
    free(frame->totals_lines);
    nn_header_close(&frame->header);
    nn_origin_close(&frame->origin);
    file_unload(&frame->text);
}

static int compare_lines(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return (*a > *b) - (*a < *b);
}

bool nn_frame_next(const struct frame *frame, struct csv *csv, struct record *record)
{
    while (nn_csv_next(csv, record)) {
        if (frame->totals_count > 0 &&
            bsearch(&record->line, frame->totals_lines, frame->totals_count, sizeof record->line,
                    compare_lines))
            continue;
        if (record->count >= frame->width || *record->start != '#' || csv->has_no_comments)
            return true;
        csv->comments++;
    }
    return false;
}

static size_t row_of(const struct record *record)
{
    return (size_t)record->line - CSV_FIRST_ROW_LINE;
}

struct cell nn_frame_cell(const struct frame *frame, const struct record *record, size_t column)
{
    const struct numbers *numbers = &frame->origin.numbers;

    return numbers_has(numbers, column)
               ? nn_numbers_cell(numbers, row_of(record), column, frame->decimal)
               : record->cells[column];
}

char *nn_frame_text(const struct frame *frame, struct cell cell, char out[CELL_TEXT_MAX])
{
    nn_cell_text(cell, out);
    if (frame->origin.format == ORIGIN_TEXT && !frame->load->options->csv.is_unchecked)
        nn_formula_remove_guard(out);
    return out;
}

static void count_cell(uint64_t *count, size_t *first, size_t row)
{
    if ((*count)++ == 0)
        *first = row;
}

static void mark_doubt(struct pass *pass, size_t row, size_t column)
{
    if (pass->other_mark + pass->forms[NUMBER_GROUPED] == 1) {
        pass->row = row;
        pass->column = column;
    }
}

static struct cell without_unit(struct cell cell, const char *unit)
{
    const size_t len = strlen(unit);

    /* A percent sign is part of the value. */
    if (cell.len > len && memcmp(cell.at + cell.len - len, unit, len) == 0 &&
        strcmp(unit, "%") != 0)
        cell.len -= len;
    return cell;
}

double nn_frame_number(const struct frame *frame, const struct record *record, size_t column)
{
    double value = 0;

    if (numbers_has(&frame->origin.numbers, column))
        return numbers_at(&frame->origin.numbers, row_of(record), column);
    const struct cell cell = without_unit(record->cells[column], frame->columns[column].unit);
    return nn_cell_number(cell, frame->decimal, &value) ? value : nn_cell_boolean(cell);
}

static inline float count_number(struct frame *frame, struct pass *pass, size_t idx,
                                 enum number_form form, double value)
{
    struct frame_column *column = &frame->columns[idx];

    column->numbers++;
    if (!column->is_not_binary)
        column->is_not_binary = ((float)value != 0) & ((float)value != 1);
    if (!column->is_rounded)
        column->is_rounded = (double)(float)value != value;
    column->forms |= 1u << form;
    if (pass->forms[form]++ == 0 && form == NUMBER_AMBIGUOUS) {
        pass->ambiguous_row = frame->rows;
        pass->ambiguous_column = idx;
    }
    return (float)value;
}

static void add_symbol(struct frame_column *column, struct cell number)
{
    const char first = number.at[number.at[0] == '-'], last = number.at[number.len - 1];
    const bool is_plain = first >= '0' && first <= '9' && last >= '0' && last <= '9';
    const char *symbol = is_plain ? NULL : nn_cell_symbol(number);
    const size_t len = symbol ? strlen(column->symbols) : 0;

    if (column->numbers == 0)
        column->symbol = symbol;
    if (symbol && !strstr(column->symbols, symbol))
        snprintf(column->symbols + len, sizeof column->symbols - len, "%s", symbol);
}

static float parse_number(struct frame *frame, struct pass *pass, size_t idx, struct cell cell)
{
    struct frame_column *column = &frame->columns[idx];
    const char *markers = frame->load->options->csv.missing;
    double value = 0;
    const struct cell bare = column->unit[0] ? without_unit(cell, column->unit) : cell;
    const enum number_form form = nn_cell_number(bare, frame->decimal, &value);
    const int truth = form ? -1 : nn_cell_boolean(cell);

    if ((pass->has_markers || (!form && truth < 0)) && nn_cell_is_missing(cell, markers, true)) {
        column->markers += cell.len > 0;
        count_cell(&column->missing, &column->first_missing, frame->rows);
        return NAN;
    }
    if (form && (isfinite((float)value) || (frame->load->is_f64 && isfinite(value)))) {
        add_symbol(column, cell);
        count_number(frame, pass, idx, form, value);
        column->may_have_codes |= form == NUMBER_WHOLE
                                      ? nn_cell_has_code_spelling(bare, frame->decimal)
                                      : cell_has_leading_zero(bare);
        if (form == NUMBER_GROUPED)
            mark_doubt(pass, frame->rows, idx);
        return (float)value;
    }
    if (truth >= 0) {
        count_cell(&column->booleans, &column->first_boolean, frame->rows);
        return (float)truth;
    }
    if (!frame->load->is_matrix && nn_cell_is_error(cell, true)) {
        count_cell(&column->missing, &column->first_missing, frame->rows);
        column->errors++;
        frame->has_error_cells = true;
        return NAN;
    }
    count_cell(&column->texts, &column->first_text, frame->rows);
    if (nn_cell_is_number(bare)) {
        column->malformed++;
        pass->other_mark += !form;
        mark_doubt(pass, frame->rows, idx);
    }
    return NAN;
}

/* Where a column's reading as text is counted. */
static struct frame_column *text_reading(struct frame *frame, size_t idx)
{
    return frame->columns[idx].as_text ? frame->columns[idx].as_text : &frame->columns[idx];
}

static bool is_missing_text(struct frame *frame, size_t idx, struct cell cell)
{
    struct frame_column *column = text_reading(frame, idx);
    const struct load *load = frame->load;

    if (nn_cell_is_missing(cell, load->options->csv.missing, false)) {
        column->markers += nn_cell_is_in(cell, "NA\nNaN\nnull");
        return true;
    }
    if (!nn_cell_is_error(cell, false))
        return false;
    if (column->errors++ == 0 && load->fit && !load->options->errors_missing) {
        nn_note_warning(load->notes, load->path,
                        "error cells in column '%.60s' count as text; set data.csv.errors_missing",
                        nn_frame_name(frame, idx));
    }
    frame->has_error_cells = true;
    return load->options->errors_missing;
}

static int parse_text(struct frame *frame, size_t idx, struct cell cell, float *out)
{
    struct frame_column *column = text_reading(frame, idx);
    char text[CELL_TEXT_MAX];
    double value;

    *out = NAN;
    if (is_missing_text(frame, idx, cell)) {
        count_cell(&column->missing, &column->first_missing, frame->rows);
        return NN_OK;
    }
    nn_frame_text(frame, cell, text);
    if (nn_cell_number(cell, frame->decimal, &value)) {
        column->numbers++;
        for (char *c = text; frame->decimal == ',' && *c; c++)
            *c = *c == ',' ? '.' : *c == '.' ? ',' : *c;
    } else {
        count_cell(&column->texts, &column->first_text, frame->rows);
    }
    column->overflowed = column->values.count > NN_CLASSES_MAX;
    if (column->overflowed)
        return NN_OK;
    const size_t new_code = column->values.count, code = nn_names_add(&column->values, text);
    *out = (float)code;
    if (code == NAMES_NONE)
        return load_no_memory(frame->load);
    return code == new_code ? load_reserve(frame->load, LOAD_NAME_BYTES) : NN_OK;
}

/* Parses a cell of a column that is text or looks like it.  Fills `known` if that is not NULL, and
 * a further such cell would change no more than two counts. */
static int parse_new_text(struct frame *frame, struct pass *pass, size_t idx,
                          const struct cell *cell, struct known_cell *known, float *out)
{
    struct frame_column *column = &frame->columns[idx], *text = text_reading(frame, idx);
    const uint64_t words = column->texts - column->malformed, numbers = text->numbers;
    const uint64_t errors = text->errors;

    if (column->as_text) {
        *out = parse_number(frame, pass, idx, *cell);
        /* Reading it as text may give a warning, which must wait until the type is certain. */
        pass->has_error_in_guess = pass->has_error_in_guess || nn_cell_is_error(*cell, false);
        if (pass->has_error_in_guess)
            return NN_OK;
    }
    const int err = parse_text(frame, idx, *cell, out);
    if (err || !known || isnan(*out) || text->errors > errors)
        return err;
    const char *value = nn_names_at(&text->values, (size_t)*out);
    if (strlen(value) == cell->len && memcmp(value, cell->at, cell->len) == 0 &&
        !strchr(value, '"')) {
        *known = (struct known_cell){.text = value,
                                     .head = known_head(cell),
                                     .len = (uint32_t)cell->len,
                                     .column = (uint32_t)idx,
                                     .code = *out,
                                     .is_number = text->numbers > numbers,
                                     .is_word = column->texts - column->malformed > words};
    }
    return NN_OK;
}

static int take_text(struct frame *frame, struct pass *pass, size_t idx, const struct cell *cell,
                     float *out)
{
    struct frame_column *column = &frame->columns[idx], *text = text_reading(frame, idx);
    const bool may_be_known = frame->known && cell->len > 0 && text->values.count <= NN_CLASSES_MAX;
    struct known_cell *known = may_be_known ? known_place(frame->known, idx, cell) : NULL;

    if (!known || !known_is(known, idx, cell))
        return parse_new_text(frame, pass, idx, cell, known, out);
    text->numbers += known->is_number;
    text->texts += !known->is_number;
    if (column->as_text && known->is_word)
        column->texts++;
    else if (column->as_text)
        parse_number(frame, pass, idx, *cell);
    *out = known->code;
    return NN_OK;
}

static int grow(struct frame *frame)
{
    assert(frame->width > 0);

    const struct numbers *numbers = frame->body.numbers;
    const bool reads_all = frame->load->source->limit == 0 && !frame->load->is_matrix;
    /* Only the numbers prove that there are so many rows. */
    const bool knows_rows =
        numbers && !frame->cells && reads_all && 2 * numbers->count >= frame->width;
    const size_t capacity =
        knows_rows ? numbers->rows + 1 : frame->capacity + frame->capacity / 2 + 4;
    const size_t row_len = frame->width * sizeof *frame->cells;
    const int err = load_reserve(frame->load, (capacity - frame->capacity) * row_len);

    if (err)
        return err;
    /* The first gives huge pages, on which it is much faster to follow a column. */
    float *cells =
        knows_rows ? nn_floats(capacity * frame->width) : realloc(frame->cells, capacity * row_len);

    if (!cells)
        return load_no_memory(frame->load);
    frame->cells = cells;
    frame->capacity = capacity;
    return NN_OK;
}

static int parse_cell(struct frame *frame, struct pass *pass, const struct record *record,
                      size_t idx, float *out)
{
    const struct frame_column *column = &frame->columns[idx];
    const struct cell *cell = &record->cells[idx];
    struct cell of_number;

    *out = NAN;
    if (column->type == COLUMN_SKIPPED)
        return NN_OK;
    if (numbers_has(&frame->origin.numbers, idx)) {
        of_number = nn_frame_cell(frame, record, idx);
        cell = &of_number;
    }
    if (column->type == COLUMN_TEXT || column->as_text)
        return take_text(frame, pass, idx, cell, out);
    *out = parse_number(frame, pass, idx, *cell);
    return NN_OK;
}

/* Takes cells such as -12.5 from column `idx` on, as parse_number would.  Returns the first column
 * that needs parse_cell, or the width. */
static size_t take_short_numbers(struct frame *frame, struct pass *pass,
                                 const struct record *record, size_t idx, float *row)
{
    const size_t width = pass->has_markers ? idx : frame->width;
    const char decimal = frame->decimal;
    const bool is_matrix = frame->load->is_matrix;

    for (; idx < width; idx++) {
        struct frame_column *column = &frame->columns[idx];
        const struct cell *cell = &record->cells[idx];
        /* A matrix keeps no cells in this pass, so values only matter until they set both flags. */
        const bool needs_value = !is_matrix || !column->is_not_binary || !column->is_rounded;
        double value = 0;

        if (column->type == COLUMN_TEXT || column->as_text || column->numbers == 0)
            break;
        const enum number_form form = needs_value
                                          ? short_number(cell->at, cell->len, decimal, &value)
                                          : nn_number_form(cell->at, cell->len, decimal);
        if (form == NUMBER_NONE)
            break;
        column->may_have_codes |= cell_has_leading_zero(*cell);
        row[idx] = count_number(frame, pass, idx, form, value);
    }
    return idx;
}

/* Takes a data frame's ordinary numbers from column `idx` on, as parse_number would take their
 * text.  Returns the first column that needs its text, or the width. */
static size_t take_numbers(const struct frame *frame, const struct record *record, size_t idx,
                           float *row)
{
    const struct numbers numbers = frame->origin.numbers; /* a copy stays in registers */
    const size_t source_row = row_of(record);

    for (; idx < frame->width && frame->is_direct[idx]; idx++) {
        const double value = numbers_at(&numbers, source_row, idx);

        row[idx] = (float)value;
        if (!isfinite(row[idx]) || numbers_may_be_marker(&numbers, value))
            break;
    }
    return idx;
}

/* take_numbers for a whole row, if pass.is_all_direct.  false: a cell needs its text. */
static bool take_row(const struct frame *frame, const struct record *record, float *row)
{
    nn_numbers_row(&frame->origin.numbers, row_of(record), row);
    return nn_all_finite(row, frame->width);
}

/* Adds what take_numbers has left uncounted. */
static void count_direct_numbers(struct frame *frame, struct pass *pass, size_t idx)
{
    struct frame_column *column = &frame->columns[idx];
    bool seeks_fraction = !frame->load->options->csv.decimal && pass->forms[NUMBER_DECIMAL] == 0;

    column->numbers = frame->rows - column->missing - column->texts;
    column->is_rounded = frame->origin.numbers.is_f64;
    for (size_t row = 0; row < frame->rows && (seeks_fraction || !column->is_not_binary); row++) {
        const float value = frame->cells[row * frame->width + idx];

        column->is_not_binary |= !isnan(value) && value != 0 && value != 1;
        if (seeks_fraction && value > floorf(value)) {
            pass->forms[NUMBER_DECIMAL]++;
            seeks_fraction = false;
        }
    }
}

static int parse_row(struct frame *frame, struct pass *pass, const struct record *record)
{
    const char separator[] = {'\'', frame->body.separator, '\'', '\0'};
    const size_t row = frame->load->is_matrix ? 0 : frame->rows;
    int err = row == frame->capacity ? grow(frame) : NN_OK;

    if (record->count < frame->width || record->used > frame->width) {
        return nn_load_fail_at(frame->load, record->line, 1,
                               "the row has %zu field%s; expected %zu, separated by %s",
                               record->count, plural(record->count), frame->width,
                               separator[1] == '\t'  ? "tabs"
                               : separator[1] == ' ' ? "whitespace"
                                                     : separator);
    }
    const bool is_taken =
        !err && pass->is_all_direct && take_row(frame, record, &frame->cells[row * frame->width]);

    for (size_t i = 0; !err && !is_taken && i < frame->width; i++) {
        float *cells = &frame->cells[row * frame->width];

        i = frame->body.numbers ? take_numbers(frame, record, i, cells)
                                : take_short_numbers(frame, pass, record, i, cells);
        if (i < frame->width)
            err = parse_cell(frame, pass, record, i, &cells[i]);
    }
    frame->rows++;
    return err;
}

/* A spreadsheet's totals: the last row of labelled data, and the only one that begins that way. */
static bool is_totals_row(const struct frame *frame, struct pass *pass, const struct record *record)
{
    const struct cell first = record->cells[0];
    struct record next = {.count = 0};
    struct csv rest = pass->csv;

    pass->has_caption = first.len > 0 && first.at[0] >= 'A' &&
                        nn_cell_is_in(first, "total\ntotals\ntotal:\ngrand total\nsum");
    pass->totals += pass->has_caption;
    if (!pass->has_caption || frame->load->source->layout != NN_LAYOUT_BASIC ||
        frame->origin.format == ORIGIN_JSON || pass->totals > 1 || frame->rows == 0)
        return false;
    const bool last = !nn_frame_next(frame, &rest, &next) && !next.fault;
    nn_record_close(&next);
    return last && frame->load->source->answers != NN_UNLABELLED;
}

static void warn_of_totals(const struct load *load, uint64_t line)
{
    nn_note_warning(load->notes, load->path,
                    "skipped line %" PRIu64
                    ", a row of totals; to keep it, set data.csv.layout to exact",
                    line);
}

/* A footnote has several words in the first cell, and leaves at least two others empty. */
static void track_footnotes(const struct frame *frame, struct pass *pass,
                            const struct record *record)
{
    const struct cell first = record->cells[0];
    struct date date;

    if (record->used > 1) {
        pass->has_inner_note |= pass->note_line > 0;
    } else if (pass->note_line == 0 && frame->width > 2 && frame->rows > 0 && first.len > 0 &&
               memchr(first.at, ' ', first.len) && !nn_date_parse(first, true, &date) &&
               !nn_date_parse(first, false, &date)) {
        pass->note_line = record->line;
    }
}

static void clear_counts(struct frame_column *column)
{
    const struct frame_column before = *column;

    nn_names_close(&column->values);
    *column = (struct frame_column){.type = before.type,
                                    .is_answer = before.is_answer,
                                    .is_listed = before.is_listed,
                                    .detected = before.detected,
                                    .as_text = before.as_text};
    memcpy(column->unit, before.unit, sizeof column->unit);
}

static void begin_pass(struct frame *frame, struct pass *pass)
{
    const char *markers = frame->load->options->csv.missing;

    *pass = (struct pass){.csv = frame->body, .has_markers = markers && *markers};
    pass->is_all_direct = frame->body.numbers && frame->origin.numbers.marker_count == 0 &&
                          frame->origin.numbers.count == frame->width;
    frame->rows = 0;
    for (size_t i = 0; i < frame->width; i++) {
        struct frame_column *column = &frame->columns[i];

        clear_counts(column);
        if (column->as_text)
            clear_counts(column->as_text);
        frame->is_direct[i] = numbers_has(&frame->origin.numbers, i) &&
                              (column->type == COLUMN_AUTO || column->type == COLUMN_NUMBER);
        pass->is_all_direct &= frame->is_direct[i];
    }
}

static bool has_probed(const struct frame *frame, const struct pass *pass)
{
    const ptrdiff_t share = (frame->body.end - frame->body.at) / PROBE_ONE_IN;

    return frame->rows == PROBE_ROWS || (frame->rows > 0 && pass->csv.at - frame->body.at >= share);
}

/* A probe reads only the first rows. */
static int read_rows(struct frame *frame, struct pass *pass, bool is_probe)
{
    const uint64_t limit =
        frame->totals_count > 0 ? frame->sample_count : frame->load->source->limit;
    struct record record = {.count = 0};
    size_t released = 0;
    int err = NN_OK;

    begin_pass(frame, pass);
    while (!err && (limit == 0 || frame->rows < limit) && !(is_probe && has_probed(frame, pass)) &&
           nn_frame_next(frame, &pass->csv, &record)) {
        const size_t done = (size_t)(pass->csv.at - (const char *)frame->text.at);

        if (is_totals_row(frame, pass, &record)) {
            warn_of_totals(frame->load, record.line);
            break;
        }
        pass->line = record.line;
        track_footnotes(frame, pass, &record);
        err = parse_row(frame, pass, &record);
        if (done - released > RELEASE_BYTES)
            file_release(&frame->text, &released, done);
    }
    for (size_t i = 0; !err && i < frame->width; i++) {
        if (frame->is_direct[i])
            count_direct_numbers(frame, pass, i);
    }
    if (record.fault)
        err = nn_load_fail_at(frame->load, record.line, 1, "%s", record.fault);
    else if (!err && frame->rows == 0)
        err = nn_origin_fail_empty(&frame->origin, "has a header but no rows");
    nn_record_close(&record);
    return err;
}

static int run_pass(struct frame *frame, struct pass *pass)
{
    /* Without that memory, the pass is only slower. */
    if (frame->text.len >= KNOWN_FROM_BYTES)
        frame->known = calloc(KNOWN_CELLS, sizeof *frame->known);
    const int err = read_rows(frame, pass, false);
    free(frame->known);
    frame->known = NULL;
    return err;
}

/* For a file whose only numbers with a mark look like 1.234.  Semicolons go with decimal commas,
 * and commas with points.  With other separators, 900 beside 1.350 raises the doubt. */
static bool may_group_with_points(const struct frame *frame)
{
    const unsigned mixture = 1u << NUMBER_WHOLE | 1u << NUMBER_AMBIGUOUS;
    bool is_mixed = false;

    for (size_t i = 0; i < frame->width; i++)
        is_mixed |= frame->columns[i].forms == mixture;
    return frame->body.separator == ';' || (frame->body.separator != ',' && is_mixed);
}

static int refuse_decimal(const struct frame *frame, size_t row, size_t column)
{
    return nn_frame_fail(
        frame, row, column,
        frame->load->is_matrix
            ? "is ambiguous: save the matrix with decimal points and no thousands separators"
            : "is ambiguous: choose the decimal mark with --set data.csv.decimal=point or "
              "--set data.csv.decimal=comma");
}

static int parse_with_commas(struct frame *frame, struct pass *pass)
{
    frame->decimal = ',';
    nn_note(frame->load->notes, frame->load->path, "numbers were read with decimal commas");
    return run_pass(frame, pass);
}

/* After a pass with decimal points: decides on the mark, and parses again if it is the comma. */
static int settle_decimal(struct frame *frame, struct pass *pass)
{
    const uint64_t points = pass->forms[NUMBER_DECIMAL], commas = pass->other_mark;
    const uint64_t grouped = pass->forms[NUMBER_GROUPED], ambiguous = pass->forms[NUMBER_AMBIGUOUS];
    /* A template says nothing about how another site writes its numbers. */
    const int trained = frame->load->mismatch ? 0 : frame->load->schema->decimal;
    const char grouped_separator = frame->load->schema->grouped_separator;
    const bool is_like_training = trained != 0 && grouped_separator &&
                                  (grouped_separator == frame->body.separator ||
                                   frame->body.separator == DIALECT_NO_SEPARATOR);

    frame->decimal_seen = points + commas > 0;
    /* A few rows may not show the mark of their table, so it holds until they contradict it. */
    if (trained == ',' && points == 0 && (is_like_training || frame->body.separator != ','))
        return parse_with_commas(frame, pass);
    if (trained == '.' && commas == 0 && is_like_training)
        return NN_OK;
    if (commas + grouped + ambiguous == 0 || (points > 0 && points >= commas))
        return NN_OK;
    if (commas == 0 && grouped == 0 && trained == 0 && may_group_with_points(frame)) {
        if (!frame->load->is_matrix && !frame->load->options->csv.is_unchecked)
            return refuse_decimal(frame, pass->ambiguous_row, pass->ambiguous_column);
        nn_note_warning(frame->load->notes, frame->load->path,
                        "numbers like 1.234 were read with a decimal point%s",
                        frame->load->is_matrix
                            ? ""
                            : "; if it separates thousands, set data.csv.decimal to comma");
    }
    if (commas == 0 && grouped == 0 && (trained != ',' || frame->body.separator == ','))
        return NN_OK;
    if (commas == 0 && trained == '.' && frame->body.separator == ',')
        return NN_OK;
    if (commas > 0 ? ambiguous > 2 * (commas + grouped) : trained != ',')
        return refuse_decimal(frame, pass->row, pass->column);
    return parse_with_commas(frame, pass);
}

static bool is_mostly_text(const struct frame *frame, const struct frame_column *column)
{
    const uint64_t words = column->texts - column->malformed +
                           (frame->load->options->errors_missing ? 0 : column->errors);

    return words > 0 && words + column->booleans > column->numbers + column->malformed;
}

/* Gives `as_text` to the columns of unknown type that look like text in the first rows. */
static int guess_types(struct frame *frame, struct pass *pass)
{
    bool has_unknown = false;

    for (size_t i = 0; i < frame->width; i++)
        has_unknown |= frame->columns[i].type == COLUMN_AUTO;
    const int err = has_unknown ? read_rows(frame, pass, true) : NN_OK;
    for (size_t i = 0; !err && i < frame->width; i++) {
        struct frame_column *column = &frame->columns[i];

        if (column->type != COLUMN_AUTO || !is_mostly_text(frame, column))
            continue;
        column->as_text = malloc(sizeof *column->as_text);
        if (!column->as_text)
            return load_no_memory(frame->load);
        *column->as_text = (struct frame_column){
            .type = COLUMN_TEXT, .is_answer = column->is_answer, .detected = true};
    }
    return err;
}

/* Decides on the unknown types, and parses again unless the guesses were right. */
static int settle_types(struct frame *frame, struct pass *pass)
{
    bool are_right = !pass->has_error_in_guess;

    for (size_t i = 0; i < frame->width; i++) {
        struct frame_column *column = &frame->columns[i];

        if (column->type != COLUMN_AUTO)
            continue;
        column->type = is_mostly_text(frame, column) ? COLUMN_TEXT : COLUMN_NUMBER;
        column->detected = true;
        are_right &= (column->type == COLUMN_TEXT) == (column->as_text != NULL);
        /* The pass must not report thousands separators that only a text column has. */
        are_right &= !column->as_text || !(column->forms & 1u << NUMBER_GROUPED);
    }
    for (size_t i = 0; are_right && i < frame->width; i++) {
        struct frame_column *as_text = frame->columns[i].as_text;

        if (as_text)
            frame->columns[i] = *as_text;
        free(as_text);
    }
    drop_guesses(frame);
    return are_right ? NN_OK : run_pass(frame, pass);
}

/* Does a short cell have a word such as Total, as in "East Total"? */
static bool is_caption(struct cell cell)
{
    enum { CAPTION_BYTES_MAX = 48 };
    char word[WORD_BYTES_MAX];

    for (const bool is_short = cell.len <= CAPTION_BYTES_MAX;
         is_short && nn_words_next(&cell, word);) {
        if (nn_cell_is_in(nn_cell_of(word), "total\ntotals\nsubtotal\nsubtotals\nsum"))
            return true;
    }
    return false;
}

/* Marks the rows that have a caption in a text column.  false: out of memory. */
static bool mark_captions(const struct frame *frame, size_t idx, enum totals_mark *marks)
{
    const struct names *values = &frame->columns[idx].values;
    bool *captions = calloc(values->count + 1, sizeof *captions), has_any = false;

    if (!captions)
        return false;
    for (size_t i = 0; i < values->count; i++) {
        captions[i] = is_caption(nn_cell_of(nn_names_at(values, i)));
        has_any |= captions[i];
    }
    for (size_t row = 0; has_any && row < frame->rows; row++) {
        const float code = frame->cells[row * frame->width + idx];

        if (!isnan(code) && captions[(size_t)code])
            marks[row] = TOTALS_CAPTIONED;
    }
    free(captions);
    return true;
}

/* Returns the marks of nn_totals_find, which the caller frees; NULL: out of memory. */
static enum totals_mark *find_totals(const struct frame *frame, const struct pass *pass)
{
    const bool seeks_captions = !frame->load->options->csv.is_unchecked;
    bool *is_numeric = calloc(frame->width, sizeof *is_numeric);
    enum totals_mark *marks = calloc(frame->rows, sizeof *marks);
    bool ok = is_numeric && marks;

    for (size_t i = 0; ok && i < frame->width; i++) {
        is_numeric[i] = frame->columns[i].type == COLUMN_NUMBER;
        if (seeks_captions && frame->columns[i].type == COLUMN_TEXT)
            ok = mark_captions(frame, i, marks);
    }
    const struct totals_table table = {frame->cells, is_numeric, frame->rows, frame->width,
                                       pass->has_caption};
    if (!ok || !nn_totals_find(&table, marks)) {
        free(marks);
        marks = NULL;
    }
    free(is_numeric);
    return marks;
}

/* The number of rows if there is none. */
static size_t first_total(const struct frame *frame, const enum totals_mark *marks)
{
    size_t row = 0;

    while (row < frame->rows && marks[row] != TOTALS_FOUND)
        row++;
    return row;
}

/* Predictions must line up with the rows, so those that training would leave out are only named. */
static int name_closing_rows(const struct frame *frame, const struct pass *pass)
{
    const struct load *load = frame->load;
    const bool has_note = pass->note_line > 0 && !pass->has_inner_note;

    if (load->source->layout == NN_LAYOUT_EXACT || frame->origin.format == ORIGIN_JSON ||
        load->is_matrix)
        return NN_OK;
    enum totals_mark *marks = find_totals(frame, pass);
    if (!marks)
        return load_no_memory(load);
    size_t row = first_total(frame, marks);
    free(marks);
    if (pass->has_caption && pass->totals == 1 && frame->rows > 1)
        row = frame->rows - 1;
    if (row < frame->rows) {
        nn_note_warning(load->notes, load->path,
                        "row %zu looks like a row of totals, but gets a prediction", row + 1);
    }
    if (has_note) {
        nn_note_warning(load->notes, load->path,
                        "the rows from line %" PRIu64 " look like footnotes, but get predictions",
                        pass->note_line);
    }
    return NN_OK;
}

static int leave_out_totals(struct frame *frame, struct pass *pass, const enum totals_mark *marks)
{
    const struct load *load = frame->load;
    struct frame_walk walk = nn_frame_walk(frame);
    size_t count = 0;

    frame->totals_lines = calloc(frame->rows, sizeof *frame->totals_lines);
    if (!frame->totals_lines)
        return load_no_memory(load);
    while (nn_frame_step(&walk)) {
        if (marks[walk.row] == TOTALS_FOUND)
            frame->totals_lines[count++] = walk.record.line;
    }
    const int err = nn_frame_end(&walk);
    if (err)
        return err;
    if (count == 1) {
        warn_of_totals(load, frame->totals_lines[0]);
    } else {
        nn_note_warning(load->notes, load->path,
                        "skipped %zu rows of totals, the first in line %" PRIu64
                        "; to keep them, set data.csv.layout to exact",
                        count, frame->totals_lines[0]);
    }
    frame->totals_count = count;
    frame->sample_count = frame->rows - count;
    return run_pass(frame, pass);
}

/* Parses again without the rows that hold sums. */
static int settle_totals(struct frame *frame, struct pass *pass)
{
    const struct load *load = frame->load;
    int err = NN_OK;

    if (load->source->answers == NN_UNLABELLED && !load->is_inspection)
        return name_closing_rows(frame, pass);
    if (load->source->layout != NN_LAYOUT_DETECT || frame->totals_count > 0)
        return NN_OK;
    enum totals_mark *marks = find_totals(frame, pass);
    if (!marks)
        return load_no_memory(load);
    /* The only row that begins with Total is the last.  It may hold means, or outdated sums. */
    if (pass->has_caption && pass->totals == 1 && frame->rows > 1 &&
        !load->options->csv.is_unchecked)
        marks[frame->rows - 1] = TOTALS_FOUND;
    const size_t row = first_total(frame, marks);
    if (row + 1 < frame->rows && load->options->csv.is_unchecked) {
        nn_note_warning(load->notes, load->path,
                        "row %zu holds the sums of the rows above it, but is used as a sample; "
                        "remove any subtotals",
                        row + 1);
    } else if (row < frame->rows) {
        err = leave_out_totals(frame, pass, marks);
    } else if (pass->has_caption) {
        nn_note_warning(load->notes, load->path,
                        "line %" PRIu64
                        " begins like a row of totals, but holds no sums and is used as a sample",
                        pass->line);
    }
    free(marks);
    return err;
}

int nn_frame_parse(struct frame *frame)
{
    const struct load *load = frame->load;
    struct pass pass = {.totals = 0};
    int err = guess_types(frame, &pass);

    if (!err)
        err = run_pass(frame, &pass);
    if (!err && !load->options->csv.decimal && frame->decimal == '.')
        err = settle_decimal(frame, &pass);
    if (!err)
        err = settle_types(frame, &pass);
    if (!err)
        err = settle_totals(frame, &pass);
    if (!err)
        err = nn_stray_quotes_check(frame, &pass.csv);
    if (load->fit && pass.forms[NUMBER_GROUPED] > 0)
        load->fit->grouped_separator = frame->body.separator;
    if (pass.forms[NUMBER_GROUPED] > 0)
        nn_note(load->notes, load->path, "'%c' was read as a thousands separator%s",
                frame->decimal == '.' ? ',' : '.',
                load->is_matrix ? "" : " (see data.csv.decimal)");
    if (pass.csv.comments > frame->body.comments && !load->is_matrix) {
        nn_note_warning(load->notes, load->path,
                        "skipped %" PRIu64 " comment line%s; to read lines that start with # as "
                        "rows, set data.csv.layout to exact",
                        pass.csv.comments, plural(pass.csv.comments));
    } else if (pass.csv.comments > 0) {
        nn_note(load->notes, load->path, "skipped %" PRIu64 " comment line%s", pass.csv.comments,
                plural(pass.csv.comments));
    }
    if (pass.csv.empty_rows > 0)
        nn_note(load->notes, load->path, "skipped %" PRIu64 " empty row%s", pass.csv.empty_rows,
                plural(pass.csv.empty_rows));
    return err;
}

const char *nn_frame_name(const struct frame *frame, size_t column)
{
    return nn_names_at(&frame->header.names, column);
}

/* The line of the first row if that has this cell, as a second header row would; else 0. */
static uint64_t line_of_name(const struct frame *frame, const char *name)
{
    struct record record = {.count = 0};
    struct csv csv = frame->body;
    const bool has_fixed_header =
        frame->origin.format == ORIGIN_JSON || frame->origin.format == ORIGIN_FRAME;
    const bool has_row = !has_fixed_header && nn_frame_next(frame, &csv, &record);
    uint64_t line = 0;

    for (size_t i = 0; has_row && i < record.used; i++)
        line = nn_cell_is_in(record.cells[i], name) ? record.line : line;
    nn_record_close(&record);
    return line;
}

int nn_frame_find(const struct frame *frame, const char *name, size_t *out)
{
    char shown[NAMES_SHOWN_MAX];

    *out = nn_header_find(&frame->header, name);
    if (*out != NAMES_NONE)
        return NN_OK;
    const uint64_t line = line_of_name(frame, name);
    if (line > 1) {
        return nn_load_fail(frame->load,
                            "no column is named '%.60s'; if line %" PRIu64
                            " is the header, set data.csv.skip_lines to %" PRIu64,
                            name, line, line - 1);
    }
    return nn_load_fail(frame->load, "no column is named '%.60s'; the columns are: %s", name,
                        nn_names_show(&frame->header.names, shown));
}

struct frame_walk nn_frame_walk(const struct frame *frame)
{
    return (struct frame_walk){.frame = frame, .csv = frame->body};
}

bool nn_frame_step(struct frame_walk *walk)
{
    const struct frame *frame = walk->frame;

    if (walk->done == frame->rows || !nn_frame_next(frame, &walk->csv, &walk->record) ||
        walk->record.count < frame->width)
        return false;
    walk->row = walk->done++;
    return true;
}

int nn_frame_end(struct frame_walk *walk)
{
    nn_record_close(&walk->record);
    if (walk->done < walk->frame->rows)
        return nn_load_fail(walk->frame->load, "changed while it was being read");
    return NN_OK;
}

bool nn_frame_is_sorted(const struct frame *frame, size_t column)
{
    bool rises = false, falls = false;

    for (size_t row = 1; row < frame->rows && !(rises && falls); row++) {
        const float before = frame->cells[(row - 1) * frame->width + column];
        const float cell = frame->cells[row * frame->width + column];

        rises |= cell > before;
        falls |= cell < before;
    }
    return rises != falls;
}

bool nn_frame_has_typos(const struct frame_column *column)
{
    return column->texts > 0 && column->texts <= column->numbers &&
           (column->texts <= TYPOS_FEW || column->texts * TYPOS_ONE_IN <= column->numbers);
}

bool nn_frame_is_word(const char *text)
{
    return !strpbrk(text, "0123456789");
}

/* What follows the number in all values, or with skips_words in all that have a digit; or NULL. */
static const char *shared_unit(const struct frame_column *column, bool skips_words)
{
    const char *unit = NULL;
    size_t count = 0;

    for (size_t i = 0; column->detected && i < column->values.count; i++) {
        const char *text = nn_names_at(&column->values, i);
        const struct cell number = {.at = text, .len = strspn(text, NUMBER_BYTES)};

        if (skips_words && nn_frame_is_word(text))
            continue;
        if (!nn_cell_is_number(number) || (unit && strcmp(unit, text + number.len) != 0))
            return NULL;
        unit = text + number.len;
        count++;
    }
    return count >= MEASUREMENTS_MIN ? unit : NULL;
}

bool nn_frame_has_units(const struct frame_column *column)
{
    return shared_unit(column, false) != NULL;
}

bool nn_frame_take_unit(struct frame *frame, size_t idx)
{
    struct frame_column *column = &frame->columns[idx], counts = {.numbers = 0};
    const bool is_feature = column->type == COLUMN_TEXT && !column->is_answer;
    const char *unit = is_feature ? shared_unit(column, !frame->load->reads_as_before) : NULL;
    const char *example = NULL;
    struct date date;

    for (size_t row = 0; unit && row < frame->rows; row++) {
        const float code = frame->cells[row * frame->width + idx];
        const char *text = isnan(code) ? NULL : nn_names_at(&column->values, (size_t)code);

        counts.texts += text && nn_frame_is_word(text);
        counts.numbers += text && !nn_frame_is_word(text);
        example = example || counts.numbers == 0 ? example : text;
    }
    if (!example || strlen(unit) >= sizeof column->unit ||
        nn_date_parse(nn_cell_of(example), true, &date) ||
        (counts.texts > 0 && (!*unit || !nn_frame_has_typos(&counts))))
        return false;
    memcpy(column->unit, unit, strlen(unit) + 1);
    column->type = COLUMN_NUMBER;
    return true;
}

bool nn_frame_repeats_header(const struct frame *frame, const struct record *record)
{
    if (!frame->header.present || record->count < frame->width)
        return false;
    if (frame->header.has_index && record->cells[0].len > 0)
        return false;
    for (size_t i = frame->header.has_index; i < frame->width; i++)
        if (!nn_cell_is_in(record->cells[i], nn_frame_name(frame, i)))
            return false;
    return true;
}

int nn_frame_fail(const struct frame *frame, size_t row, size_t column, const char *problem)
{
    struct record record = {.count = 0};
    struct csv csv = frame->body;
    char text[CELL_TEXT_MAX], message[sizeof frame->load->error->text];
    bool found = true;

    for (size_t i = 0; found && i <= row; i++)
        found = nn_frame_next(frame, &csv, &record);
    if (found && nn_frame_repeats_header(frame, &record))
        problem = "repeats the header; delete this row and any others like it";
    if (found && column < record.count) {
        snprintf(message, sizeof message, "'%.40s' in column '%.40s' %s",
                 nn_cell_text(nn_frame_cell(frame, &record, column), text),
                 nn_frame_name(frame, column), problem);
        nn_origin_fail(&frame->origin, &record, column, message);
    } else {
        nn_load_fail(frame->load, "changed while it was being read");
    }
    nn_record_close(&record);
    return NN_EFORMAT;
}
