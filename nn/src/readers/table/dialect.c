/* SPDX-License-Identifier: MIT */
#include "dialect.h"

#include <stdio.h>
#include <string.h>

enum { TITLES_MAX = 30 };

struct fit {
    size_t count, width; /* the cells of a typical row, with and without empty ones at its end */
    double score;        /* 0: the separator does not split typical rows */
    bool is_exact;       /* several rows, all of the same length */
};

static bool has_other_separator(const struct record *record)
{
    for (size_t i = 0; i < record->used; i++) {
        const struct cell cell = record->cells[i];

        if (!cell.quoted && !nn_cell_is_number(cell) &&
            (memchr(cell.at, ',', cell.len) || memchr(cell.at, ';', cell.len)))
            return true;
    }
    return false;
}

/* The right separator gives rows of equal length, and leaves the most numbers intact. */
static struct fit try_separator(struct csv csv, struct record *record)
{
    size_t counts[DIALECT_SAMPLE_ROWS], used[DIALECT_SAMPLE_ROWS];
    size_t rows = 0, cells = 0, numbers = 0, suspect = 0, most = 0, mode = 0;
    struct fit fit = {.width = 0};

    while (rows < DIALECT_SAMPLE_ROWS && cells < DIALECT_SAMPLE_CELLS &&
           nn_csv_next(&csv, record)) {
        counts[rows] = record->count;
        used[rows++] = record->used;
        cells += record->used;
        numbers += nn_record_numbers(record);
        suspect += csv.separator == ' ' && has_other_separator(record);
    }
    for (size_t i = 0; i < rows; i++) {
        size_t same = 0;

        for (size_t j = 0; j < rows; j++)
            same += counts[j] == counts[i];
        if (same > most || (same == most && counts[i] > mode)) {
            most = same;
            mode = counts[i];
        }
    }
    for (size_t i = 0; i < rows; i++) {
        if (counts[i] == mode && used[i] > fit.width)
            fit.width = used[i];
    }
    if (mode > 1 && (csv.separator != ' ' || 2 * most > rows))
        fit.score =
            2 * ((double)most - (double)suspect) / (double)(rows + (record->fault != NULL)) +
            (double)numbers / (double)cells;
    fit.count = mode;
    fit.is_exact = rows > 1 && most == rows;
    return fit;
}

/* Whether all records of the file have one length. */
static bool is_rectangular(struct csv csv, char separator, struct record *record)
{
    csv.separator = separator;
    const size_t count = nn_csv_next(&csv, record) ? record->count : 0;
    while (nn_csv_next(&csv, record)) {
        if (record->count != count)
            return false;
    }
    return !record->fault;
}

static char detect_separator(struct csv csv, struct record *record)
{
    struct fit best = {.width = 0};
    char separator = ',', exact[8] = ""; /* those that split all rows of the sample alike */

    for (const char *candidate = "\t;,| "; *candidate; candidate++) {
        csv.separator = *candidate;
        const struct fit fit = try_separator(csv, record);

        if (fit.is_exact && fit.score > 0)
            exact[strlen(exact)] = *candidate;
        /* Cutting at a decimal comma makes numbers too, but does not split the header. */
        if (*candidate == ',' && best.is_exact && !fit.is_exact && fit.width < best.width)
            continue;
        /* Spaces also occur within cells, so they must fit clearly better. */
        if (fit.score > best.score + (*candidate == ' ' ? 0.5 : 0)) {
            best = fit;
            separator = *candidate;
        }
    }
    for (const char *other = exact; *other; other++) {
        if (*other != separator && *other != ' ' && best.is_exact &&
            !is_rectangular(csv, separator, record) && is_rectangular(csv, *other, record))
            return *other;
    }
    return separator;
}

/* The last cells of the sample may be empty because rows end in a separator, or because their
 * columns have values only further down, or only in the training table. */
static size_t full_width(const struct load *load, struct csv csv, struct fit fit,
                         struct record *record)
{
    const struct nn_schema *schema = load->schema;
    size_t width = fit.width;
    char name[24];

    for (size_t count = width + 1; schema->has_header && count <= fit.count; count++) {
        snprintf(name, sizeof name, "#%zu", count);
        width = nn_names_find_exact(&schema->names, name) == NAMES_NONE ? width : count;
    }
    while (width < fit.count && !load->is_matrix && nn_csv_next(&csv, record)) {
        if (record->count == fit.count && record->used > width)
            width = record->used;
    }
    return width;
}

/* A model of one feature may get just that column, whose commas, tabs and spaces separate nothing.
 */
static bool is_single_column(const struct load *load, struct csv csv, struct record *record)
{
    const struct nn_schema *schema = load->schema;
    char text[CELL_TEXT_MAX];
    size_t idx = 0;
    double value;

    csv.separator = '\t';
    if (load->source->answers != NN_UNLABELLED || schema_feature_columns(schema) != 1 ||
        !nn_csv_next(&csv, record) || record->count != 1)
        return false;
    while (schema_width(&schema->columns[idx]) == 0)
        idx++;
    nn_cell_text(record->cells[0], text);
    return nn_names_find(&schema->names, text) == idx ||
           nn_names_find(&schema->columns[idx].categories, text) != NAMES_NONE ||
           (schema->decimal == ',' && nn_cell_number(record->cells[0], ',', &value));
}

/* Excel's "sep=;" line. */
static void take_sep_line(struct csv *csv)
{
    const char *at = csv->at + (csv->at < csv->end && *csv->at == '"');

    if (csv->end - at < 5 || !nn_cell_is_in((struct cell){.at = at, .len = 4}, "sep=") ||
        !strchr("\t;,|: ", at[4]))
        return;
    if (!csv->separator)
        csv->separator = at[4];
    nn_csv_skip_line(csv);
}

static bool may_be_title(const struct csv *csv, const struct record *record, size_t width)
{
    if (width < 2 || nn_cell_is_number(record->cells[0]))
        return false;
    if (csv->separator == ' ')
        return record->count != width;
    return record->count < width || 2 * record->used <= width;
}

/* A row of trained categories has no numbers either. */
static bool may_be_header(const struct nn_schema *schema, const struct record *record)
{
    char text[CELL_TEXT_MAX];
    bool known = schema->names.count == 0;

    for (size_t i = 0; !known && i < record->used; i++)
        known = nn_names_find(&schema->names, nn_cell_text(record->cells[i], text)) != NAMES_NONE;
    return known && nn_record_numbers(record) == 0;
}

bool nn_dialect_has_row_names(const struct load *load, struct csv csv, struct record *scratch)
{
    const enum nn_header header = load->options->csv.header;

    if (!load->is_matrix || header == NN_HEADER_NO || !nn_csv_next(&csv, scratch))
        return false;
    const size_t names = scratch->count;
    const bool has_words = nn_record_numbers(scratch) == 0;
    const struct cell first_name = scratch->cells[0];

    if (!nn_csv_next(&csv, scratch) || scratch->used != names + 1 ||
        !cell_is_value(scratch->cells[1]))
        return false;
    /* A title can have as many words by chance, so one more sign is needed. */
    const bool quotes_names =
        first_name.quoted && scratch->cells[0].quoted && !scratch->cells[1].quoted;
    const bool has_default_names =
        has_words && nn_cell_is_in(first_name, "V1\nX1") && nn_cell_is_in(scratch->cells[0], "1");
    return header == NN_HEADER_YES || quotes_names || has_default_names;
}

/* Short lines of text are titles if a header follows, or if each is a single cell. */
static void skip_titles(const struct load *load, struct csv *csv, size_t width,
                        struct record *record)
{
    struct csv next = *csv, start = *csv;
    bool single = true;
    size_t title_cells = 0;

    for (unsigned titles = 0; titles <= TITLES_MAX && nn_csv_next(&next, record); titles++) {
        if (may_be_title(csv, record, width)) {
            title_cells = record->count;
            single = single && (record->count == 1 ||
                                (csv->separator == ' ' && nn_record_numbers(record) == 0));
            start = next;
            continue;
        }
        if (titles > 0 && (single || may_be_header(load->schema, record))) {
            nn_note_warning(load->notes, load->path,
                            "skipped %u title line%s; the table starts at line %" PRIu64 "%s",
                            titles, plural(titles), record->line,
                            load->is_matrix
                                ? ""
                                : " (see data.csv.skip_lines, and data.csv.layout to skip none)");
            if (load->header_option && titles == 1 && title_cells + 1 == width &&
                nn_record_numbers(record) > 0) {
                nn_note_warning(load->notes, load->path,
                                "if that title names the columns, and each row begins with its "
                                "name, use %s yes",
                                load->header_option);
            }
            *csv = start;
        }
        return;
    }
}

/* The cells that could name a column. */
static size_t count_names(const struct load *load, const struct record *record)
{
    size_t count = 0;

    for (size_t i = 0; i < record->used; i++)
        count += !cell_is_value(record->cells[i]) &&
                 !nn_cell_is_missing(record->cells[i], load->options->csv.missing, true) &&
                 !nn_cell_is_error(record->cells[i], true);
    return count;
}

/* Titles of groups of columns have gaps, and stand above a full row of names and then numbers. */
static void skip_group_titles(const struct load *load, struct csv *csv, size_t width,
                              struct record *record)
{
    struct csv start = *csv;

    if (!nn_csv_next(&start, record))
        return;
    bool has_gaps = record->used < width;
    for (size_t i = 1; i < record->used; i++) /* a row index has no name either */
        has_gaps |= record->cells[i].len == 0;
    const uint64_t line = record->line;
    struct csv next = start;
    if (!has_gaps || !nn_csv_next(&next, record) || count_names(load, record) != width ||
        !nn_csv_next(&next, record) || nn_record_numbers(record) == 0)
        return;
    nn_note_warning(
        load->notes, load->path,
        "skipped line %" PRIu64
        ", which has titles above the column names; to keep it, set data.csv.layout to exact",
        line);
    *csv = start;
}

static struct row_pattern find_pattern(const struct load *load, struct csv csv, size_t width,
                                       struct record *record)
{
    struct row_pattern pattern = {.width = width, .missing = load->options->csv.missing};
    int balance[CSV_PATTERN_COLUMNS] = {0}; /* values minus texts */
    const char *start = csv.at;
    struct csv sample = csv;

    for (size_t row = 0; row < DIALECT_SAMPLE_ROWS && row * width < DIALECT_SAMPLE_CELLS &&
                         nn_csv_next(&sample, record);
         row++) {
        for (size_t i = 0; i < record->used && i < CSV_PATTERN_COLUMNS; i++) {
            if (cell_is_value(record->cells[i]))
                balance[i]++;
            else if (row > 0 && !nn_cell_is_missing(record->cells[i], pattern.missing, true))
                balance[i]--;
        }
    }
    for (size_t i = 0; i < CSV_PATTERN_COLUMNS; i++)
        pattern.numeric |= (uint64_t)(balance[i] > 0) << i;
    /* Nothing above a possible header is data. */
    if (nn_csv_next(&csv, record))
        pattern.from = pattern.numeric && nn_record_fits(record, &pattern) ? start : csv.at;
    return pattern;
}

struct csv nn_dialect_detect(const struct load *load, struct csv csv, size_t *width)
{
    const struct nn_csv *options = &load->options->csv;
    const enum nn_table_layout layout = load->source->layout;
    struct record record = {.count = 0};

    csv.separator = options->separator;
    csv.has_no_comments = layout == NN_LAYOUT_EXACT;
    while (csv.end - csv.at >= 3 && memcmp(csv.at, "\xef\xbb\xbf", 3) == 0)
        csv.at += 3;
    csv.end -= csv.at < csv.end && csv.end[-1] == '\x1a'; /* DOS end-of-file mark */
    for (uint32_t i = 0; i < options->skip_lines && csv.at < csv.end; i++)
        nn_csv_skip_line(&csv);
    take_sep_line(&csv);
    if (!csv.separator)
        csv.separator = is_single_column(load, csv, &record) ? DIALECT_NO_SEPARATOR
                                                             : detect_separator(csv, &record);
    const struct fit fit = try_separator(csv, &record);
    if (options->skip_lines == 0 && layout != NN_LAYOUT_EXACT &&
        !nn_dialect_has_row_names(load, csv, &record))
        skip_titles(load, &csv, fit.width, &record);
    if (options->skip_lines == 0 && layout == NN_LAYOUT_DETECT)
        skip_group_titles(load, &csv, fit.width, &record);
    *width = full_width(load, csv, fit, &record);
    csv.pattern = find_pattern(load, csv, *width, &record);
    nn_record_close(&record);
    return csv;
}
