/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* memmem */
#include "origin.h"

#include "../io/encoding.h"
#include "../io/foreign.h"
#include "json_rows.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LETTERS = 26, COLUMN_NAME_MAX = 16 };

static struct cell without_mark(const struct file_bytes *text)
{
    const size_t mark = text->len >= 3 && memcmp(text->at, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;

    return (struct cell){.at = (const char *)text->at + mark, .len = text->len - mark};
}

/* Numbers are written with this mark, so it matters only for those that are stored as text. */
static char decimal_of(const struct load *load)
{
    if (load->options->csv.decimal)
        return load->options->csv.decimal;
    return load->schema->decimal == ',' && !load->mismatch ? ',' : '.';
}

/* Sets the options that describe converted text. */
static void describe_text(struct origin *origin, uint64_t first_line)
{
    struct nn_csv *csv = &origin->options.csv;

    origin->start.line = first_line;
    origin->start.counts_records = true;
    csv->separator = ',';
    csv->decimal = decimal_of(&origin->load);
    csv->skip_lines = 0;
}

static int read_json(struct origin *origin, struct file_bytes *text)
{
    const struct load *load = &origin->load;
    struct grid grid = {.load = load, .file_len = text->len, .decimal = decimal_of(load)};
    int err = nn_json_rows_read(&grid, without_mark(text));

    file_unload(text);
    if (err == NN_EMISSING)
        err = nn_origin_fail_empty(origin, "has no rows");
    if (!err)
        err = nn_grid_write(&grid, text);
    nn_grid_close(&grid);
    origin->format = ORIGIN_JSON;
    origin->options.csv.header = NN_HEADER_YES;
    describe_text(origin, 0); /* its header is no row of the file */
    return err;
}

static int open_frame(struct origin *origin, struct file_bytes *text)
{
    origin->format = ORIGIN_FRAME;
    origin->options.csv.header = NN_HEADER_YES;
    origin->start.separator = ',';
    origin->start.has_no_comments = true;
    origin->start.counts_records = true;
    return nn_numbers_open(&origin->numbers, &origin->load, text);
}

/* The body of a request has no option, and neither has a matrix that no command has named. */
static const char *encoding_option(const struct load *load)
{
    if (load->is_matrix)
        return load->header_option ? "--encoding " : NULL;
    return load->contents ? NULL : "--set data.csv.encoding=";
}

static size_t count_present(const struct names *names, const char *text, size_t len)
{
    size_t count = 0;

    for (size_t i = 0; i < names->count; i++) {
        const char *name = nn_names_at(names, i);

        count += memmem(text, len, name, strlen(name)) != NULL;
    }
    return count;
}

/* How many of a schema's column names, categories, words and classes occur in the text. */
static size_t count_known(const char *text, size_t len, const void *arg)
{
    const struct nn_schema *schema = arg;
    size_t count =
        count_present(&schema->names, text, len) + count_present(&schema->classes, text, len);

    for (size_t i = 0; i < schema->names.count; i++)
        count += count_present(&schema->columns[i].categories, text, len);
    return count;
}

static int convert(struct origin *origin, enum nn_converted_format format, struct file_bytes *text)
{
    const struct load *load = &origin->load;
    const struct nn_conversion request = {.format = format,
                                          .source = load->source,
                                          .bytes = text->at,
                                          .len = text->len,
                                          .skip_lines = load->options->csv.skip_lines,
                                          .decimal = decimal_of(load),
                                          .is_matrix = load->is_matrix,
                                          .keeps_gaps = load->source->answers == NN_UNLABELLED &&
                                                        nn_load_inputs(load) > 0};
    struct nn_converted converted = {.note_count = 0};
    int err = load->source->convert(&converted, &request);

    if (err)
        return file_fail(load->error, err, load->path, "%s", converted.problem);
    for (size_t i = 0; i < converted.note_count; i++) {
        (converted.notes[i].is_warning ? nn_note_warning : nn_note)(load->notes, load->path, "%s",
                                                                    converted.notes[i].text);
    }
    file_unload(text);
    origin->is_converted = true;
    struct file_in file = {.path = load->path, .len = converted.len, .fd = converted.fd};
    err = file_load(text, &file, load->error);
    if (err || format != NN_WORKBOOK)
        return err ? err : open_frame(origin, text);
    origin->format = ORIGIN_WORKBOOK;
    origin->first_column = converted.first_column;
    origin->uncalculated = converted.uncalculated;
    origin->summary = converted.summary;
    if (converted.advice)
        snprintf(origin->other_sheets, sizeof origin->other_sheets, "%s", converted.advice);
    describe_text(origin, converted.first_row);
    return NN_OK;
}

static int detect(struct origin *origin, struct file_bytes *text)
{
    const struct load *load = &origin->load;
    enum nn_converted_format format;

    if (load->contents ? load->contents->numbers != NULL
                       : !load->is_matrix && nn_numbers_detect(text))
        return open_frame(origin, text);
    if (load->source->convert && nn_foreign_table(text->at, text->len, &format))
        return convert(origin, format, text);
    const char *binary = nn_foreign_binary(text->at, text->len, load->path);
    if (binary)
        return nn_load_fail(load, "%s", binary);
    if (nn_foreign_is_zip(text->at, text->len))
        return nn_load_fail(load, "is a ZIP archive; unpack it first");
    const struct decoding how = {.path = load->path,
                                 .named = load->options->csv.encoding,
                                 .option = encoding_option(load),
                                 .count_known = count_known,
                                 .arg = load->schema,
                                 .refuses_doubt = load->is_matrix || load_refuses_doubts(load)};
    const int err = nn_encoding_decode(text, &how, load->notes, load->error);
    if (err)
        return err;
    const struct cell all = without_mark(text);
    if ((load->contents && load->contents->is_json) || nn_json_rows_detect(all))
        return read_json(origin, text);
    if (load->options->csv.skip_lines == 0)
        origin->foreign = nn_foreign_text(all.at, all.len);
    return NN_OK;
}

int nn_origin_read(struct origin *origin, const struct load *load, struct file_bytes *text)
{
    *origin = (struct origin){.load = *load, .options = *load->options, .start = {.line = 1}};
    origin->load.options = &origin->options;
    int err = nn_load_bytes(load, load->path, text);
    if (!err)
        err = detect(origin, text);
    if (err)
        return err;
    if (origin->foreign && load->is_inspection)
        return nn_origin_explain(origin, NN_EFORMAT);
    origin->start.at = (const char *)text->at;
    origin->start.end = origin->start.at + text->len;
    return NN_OK;
}

void nn_origin_close(struct origin *origin)
{
    nn_numbers_close(&origin->numbers);
}

bool nn_origin_lists(const char *columns, size_t column)
{
    for (char *end; columns; columns = end) {
        const size_t listed = strtoul(columns, &end, 10);

        if (end == columns || listed == column)
            return end != columns;
    }
    return false;
}

/* A column's letters, for its index from 0. */
static const char *column_name(size_t column, char out[COLUMN_NAME_MAX])
{
    char *at = out + COLUMN_NAME_MAX - 1;

    *at = '\0';
    for (column++; column > 0; column = (column - 1) / LETTERS)
        *--at = (char)('A' + (column - 1) % LETTERS);
    return at;
}

int nn_origin_fail(const struct origin *origin, const struct record *record, size_t column,
                   const char *problem)
{
    char name[COLUMN_NAME_MAX];

    switch (origin->format) {
    case ORIGIN_WORKBOOK:
        return nn_load_fail(&origin->load, "cell %s%" PRIu64 ": %s",
                            column_name(origin->first_column + column, name), record->line,
                            problem);
    case ORIGIN_JSON:
        return nn_load_fail(&origin->load, "row %" PRIu64 ": %s", record->line, problem);
    case ORIGIN_FRAME:
        if (origin->is_converted)
            return nn_load_fail(&origin->load, "row %" PRIu64 ": %s", record->line - 1, problem);
        return nn_load_fail_at(&origin->load, record->line, column + 1, "%s", problem);
    case ORIGIN_TEXT:
        break;
    }
    return nn_load_fail_at(&origin->load, record->line,
                           (size_t)(record->cells[column].at - record->start) + 1, "%s", problem);
}

int nn_origin_fail_empty(const struct origin *origin, const char *problem)
{
    const struct nn_contents *contents = origin->load.contents;

    nn_load_fail(&origin->load, "%s", problem);
    return contents && contents->may_be_empty ? NN_EMISSING : NN_EFORMAT;
}

int nn_origin_explain(const struct origin *origin, int err)
{
    if (origin->foreign && err == NN_EFORMAT)
        return nn_load_fail(&origin->load, "%s", origin->foreign);
    if (origin->other_sheets[0] && err == NN_EFORMAT && origin->load.error) {
        char *text = origin->load.error->text;
        const size_t len = strlen(text);

        if (len + strlen(origin->other_sheets) < sizeof origin->load.error->text)
            memcpy(text + len, origin->other_sheets, strlen(origin->other_sheets) + 1);
    }
    if (origin->foreign && !err)
        nn_note_warning(origin->load.notes, origin->load.path, "was read as a plain table, but %s",
                        origin->foreign);
    return err;
}
