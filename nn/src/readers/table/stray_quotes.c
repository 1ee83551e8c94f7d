/* SPDX-License-Identifier: MIT */
#include "stray_quotes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MISFITS_ONE_IN = 3, /* some of the merged rows may have faults or words of their own */
    CATEGORY_ROWS = 10, /* with so many rows for each, a further category is unlikely */
    COMPARED_MAX = 8
};

struct quoted_column {
    uint64_t bare, quoted; /* its cells of one line */
    bool has_text;         /* of several lines, which are not rows */
};

struct check {
    const struct frame *frame;
    struct quoted_column *columns; /* (width) */
};

/* How the lines of a cell compare with the rows of the table. */
enum likeness {
    LINES_TEXT,
    LINES_UNLIKE, /* they have the width of rows, but not their values */
    LINES_FIT,    /* they could be rows */
    LINES_KNOWN   /* they also have the categories of the other rows */
};

/* A record, and the quotes of one of its cells. */
struct enclosure {
    const char *start, *opening, *closing, *end;
    size_t column;
    bool is_header;
};

static uint64_t count_line_breaks(const char *at, const char *end)
{
    uint64_t count = 0;

    for (; at < end; at++)
        count += *at == '\r' || (*at == '\n' && at[-1] != '\r');
    return count;
}

/* Returns the number of line breaks in the cell. */
static uint64_t find_quotes(struct enclosure *enclosure, struct cell cell)
{
    if (!cell.quoted)
        return 0;
    /* Only the blanks that were trimmed lie between a cell and its quotes. */
    enclosure->opening = cell.at - 1;
    while (*enclosure->opening != '"')
        enclosure->opening--;
    enclosure->closing = cell.at + cell.len;
    while (*enclosure->closing != '"')
        enclosure->closing++;
    return count_line_breaks(enclosure->opening, enclosure->closing);
}

/* Whether some separator in the text is neither a space nor followed by one. */
static bool has_tight_separator(const char *at, const char *end, char separator)
{
    for (; separator != ' ' && at < end; at++) {
        if (*at == separator && (at + 1 == end || at[1] != ' '))
            return true;
    }
    return false;
}

/* Prose has spaces after its commas.  If the table has them too, only its values tell its rows. */
static bool is_prose(const struct enclosure *enclosure, char separator)
{
    return !has_tight_separator(enclosure->opening, enclosure->closing, separator) &&
           (has_tight_separator(enclosure->start, enclosure->opening, separator) ||
            has_tight_separator(enclosure->closing, enclosure->end, separator));
}

/* The record without the two quotes, for the caller to free.  NULL: out of memory. */
static char *copy_unquoted(const struct enclosure *enclosure, size_t *len)
{
    const size_t before_len = (size_t)(enclosure->opening - enclosure->start);
    const size_t inner_len = (size_t)(enclosure->closing - enclosure->opening) - 1;
    const size_t after_len = (size_t)(enclosure->end - enclosure->closing) - 1;

    *len = before_len + inner_len + after_len;
    char *text = calloc(*len + 1, 1);
    if (!text)
        return NULL;
    memcpy(text, enclosure->start, before_len);
    memcpy(text + before_len, enclosure->opening + 1, inner_len);
    memcpy(text + before_len + inner_len, enclosure->closing + 1, after_len);
    return text;
}

/* The values that a column is limited to, or NULL. */
static const struct names *categories_of(const struct frame *frame, size_t idx)
{
    const struct names *values = &frame->columns[idx].values;
    const size_t rows_each = values->count < CATEGORY_ROWS ? values->count : CATEGORY_ROWS;

    return frame->columns[idx].type == COLUMN_TEXT && values->count * rows_each <= frame->rows
               ? values
               : NULL;
}

static enum likeness compare_cell(const struct frame *frame, size_t idx, struct cell cell)
{
    const struct frame_column *column = &frame->columns[idx];
    const struct names *categories = categories_of(frame, idx);
    char text[CELL_TEXT_MAX];

    if (nn_cell_is_missing(cell, frame->load->options->csv.missing, false))
        return LINES_FIT;
    if (categories)
        return nn_names_find_exact(categories, nn_cell_text(cell, text)) == NAMES_NONE
                   ? LINES_UNLIKE
                   : LINES_KNOWN;
    const bool is_padded =
        column->type == COLUMN_NUMBER && cell_has_leading_zero(cell) && !column->may_have_codes;
    return is_padded ? LINES_UNLIKE : LINES_FIT;
}

/* New rows may hold any value, so only the training table can speak for their quotes. */
static bool has_new_rows(const struct load *load)
{
    return load->schema->names.count > 0 && !unusable_is_training(load);
}

static bool are_rows(uint64_t rows, uint64_t lines)
{
    return rows >= 2 && (lines - rows) * MISFITS_ONE_IN <= lines;
}

/* `text` is the record without the quotes. */
static enum likeness compare_lines(const struct check *check, const struct enclosure *enclosure,
                                   const char *text, size_t len)
{
    const struct frame *frame = check->frame;
    struct csv csv = {.at = text,
                      .end = text + len,
                      .separator = frame->body.separator,
                      .has_no_comments = frame->body.has_no_comments};
    struct row_pattern pattern = frame->body.pattern;
    struct record record = {.count = 0};
    uint64_t lines = 0, full_lines = 0, rows = 0, cells[LINES_KNOWN + 1] = {0};

    pattern.width = frame->width;
    for (bool is_header = enclosure->is_header; nn_csv_next(&csv, &record); is_header = false) {
        pattern.numeric = is_header ? 0 : frame->body.pattern.numeric;
        const bool fits = nn_record_fits(&record, &pattern);

        lines++;
        full_lines += record.count >= frame->width && record.used <= frame->width;
        rows += fits;
        for (size_t i = 0; fits && !is_header && i < frame->width; i++) {
            /* The other cells are those of the merged row, and so prove nothing. */
            const bool is_enclosed = i < enclosure->column ? lines > 1 : csv.at < csv.end;

            if (is_enclosed && i != enclosure->column)
                cells[compare_cell(frame, i, record.cells[i])]++;
        }
    }
    const bool is_well_formed = !record.fault;
    nn_record_close(&record);
    if (!is_well_formed || !are_rows(full_lines, lines))
        return LINES_TEXT;
    if (!are_rows(rows, lines))
        return LINES_UNLIKE;
    if (cells[LINES_UNLIKE] > cells[LINES_FIT] + cells[LINES_KNOWN])
        return lines > 2 || has_new_rows(frame->load) ? LINES_FIT : LINES_UNLIKE;
    return cells[LINES_KNOWN] > 0 ? LINES_KNOWN : LINES_FIT;
}

static int compare(const struct check *check, const struct enclosure *enclosure, enum likeness *out)
{
    const struct csv *body = &check->frame->body;
    size_t len;

    *out = LINES_TEXT;
    if (is_prose(enclosure, body->separator))
        return NN_OK;
    char *text = copy_unquoted(enclosure, &len);
    if (!text)
        return load_no_memory(check->frame->load);
    *out = compare_lines(check, enclosure, text, len);
    free(text);
    if (*out == LINES_FIT && body->pattern.numeric == 0 &&
        !has_tight_separator(enclosure->opening, enclosure->closing, body->separator))
        *out = LINES_UNLIKE;
    return NN_OK;
}

/* The most line breaks of a cell in training.  Without names, that is over all the columns that may
 * stand at this position. */
static uint64_t trained_line_breaks(const struct frame *frame, size_t idx)
{
    const struct nn_schema *schema = frame->load->schema;
    const size_t count = schema->names.count;
    uint64_t most = 0;

    if (frame->header.present && schema->has_header && !frame->header.numbered) {
        const size_t trained = nn_names_find(&schema->names, nn_frame_name(frame, idx));

        return trained == NAMES_NONE ? 0 : schema->columns[trained].line_breaks;
    }
    const size_t added = frame->width > count ? frame->width - count : 0;
    const size_t left_out = count + added - frame->width;
    for (size_t i = idx > added ? idx - added : 0; i < count && i <= idx + left_out; i++)
        most = schema->columns[i].line_breaks > most ? schema->columns[i].line_breaks : most;
    return most;
}

static bool is_suspect(const struct check *check, const struct enclosure *enclosure,
                       enum likeness likeness)
{
    const struct frame *frame = check->frame;
    const struct quoted_column *column = &check->columns[enclosure->column];
    const uint64_t line_breaks = count_line_breaks(enclosure->opening, enclosure->closing);
    const uint64_t trained = frame->load->fit || enclosure->is_header
                                 ? 0
                                 : trained_line_breaks(frame, enclosure->column);

    if (column->bare == 0 && column->quoted > 0)
        return false;
    if (frame->width == 1)
        return line_breaks > 2 * trained && !enclosure->is_header;
    if (likeness < LINES_FIT || line_breaks <= trained)
        return false;
    return likeness == LINES_KNOWN || line_breaks > 1 || enclosure->is_header ||
           !column->has_text || has_new_rows(frame->load);
}

static int report(const struct load *load, const struct record *record, const struct csv *after,
                  size_t column)
{
    char problem[sizeof load->error->text];

    snprintf(problem, sizeof problem,
             "lines %" PRIu64 " to %" PRIu64 " look like rows, but two quotes in column %zu join "
             "them into one; remove the quotes, or double each and put its cell in quotes",
             record->line, after->line - 1, column + 1);
    if (load->options->csv.is_unchecked || load->options->accepts_unusable) {
        nn_note_warning(load->notes, load->path, "%s", problem);
        return NN_OK;
    }
    return nn_load_fail(load, "%s%s", problem,
                        load->is_matrix ? ""
                                        : "; if they are one row, set data.csv.check to false");
}

/* Comparing a cell splits its whole record again, so only a few cells of a record are compared. */
static int visit(const struct check *check, const struct record *record, const struct csv *after,
                 bool is_judging)
{
    const struct frame *frame = check->frame;
    struct nn_schema *fit = frame->load->fit;
    struct enclosure enclosure = {
        .start = record->start, .end = after->at, .is_header = record->start < frame->body.at};
    size_t compared = 0;

    for (size_t i = 0; i < frame->width && i < record->count; i++) {
        struct quoted_column *column = &check->columns[i];
        const struct cell cell = record->cells[i];
        const uint64_t line_breaks = find_quotes(&enclosure, cell);
        enum likeness likeness;

        if (line_breaks == 0 && !enclosure.is_header)
            *(cell.quoted ? &column->quoted : &column->bare) += 1;
        if (fit && fit->columns && line_breaks > fit->columns[i].line_breaks &&
            !enclosure.is_header)
            fit->columns[i].line_breaks = line_breaks;
        if (line_breaks == 0 || after->counts_records || ++compared > COMPARED_MAX)
            continue;
        enclosure.column = i;
        const int err = compare(check, &enclosure, &likeness);
        if (err)
            return err;
        /* A name of several lines says nothing about the cells below it. */
        column->has_text |= likeness < LINES_FIT && !enclosure.is_header;
        if (!is_judging)
            continue;
        if (is_suspect(check, &enclosure, likeness))
            return report(frame->load, record, after, i);
        if (likeness != LINES_TEXT || frame->width == 1) {
            nn_note_warning(frame->load->notes, frame->load->path,
                            "column %zu has texts whose lines could be rows; each was read as one "
                            "cell, so check its quotes if rows are missing",
                            i + 1);
        }
    }
    return NN_OK;
}

int nn_stray_quotes_check(const struct frame *frame, const struct csv *end)
{
    const struct nn_contents *contents = frame->load->contents;
    const bool may_be_stray = !end->counts_records && !(contents && contents->has_exact_quotes);
    const bool has_header = frame->origin.format == ORIGIN_TEXT && frame->head.at < frame->body.at;
    struct record record = {.count = 0};
    int err = NN_OK;

    if (end->line_breaks == 0 || !(may_be_stray || frame->load->fit))
        return NN_OK;
    const struct check check = {frame, calloc(frame->width, sizeof *check.columns)};
    if (!check.columns)
        return load_no_memory(frame->load);
    for (int pass = 0; pass <= may_be_stray; pass++) {
        struct csv csv = has_header ? frame->head : frame->body;

        while (!err && csv.line < end->line && nn_csv_next(&csv, &record))
            err = visit(&check, &record, &csv, pass > 0);
    }
    nn_record_close(&record);
    free(check.columns);
    return err;
}
