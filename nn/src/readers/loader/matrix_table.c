/* SPDX-License-Identifier: MIT */
/* A table as a matrix.  One pass settles its dialect and shape, and a second yields the numbers. */
#include "matrix_table.h"

#include "../io/foreign.h"
#include "../table/encode.h"
#include "../text/short_number.h"
#include "matrix_columns.h"
#include "matrix_lines.h"
#include "nn/internal/formula_guard.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RELEASE_BYTES = 1 << 22 };

struct nn_matrix_table {
    struct nn_source source;
    struct frame frame;
    struct matrix_columns columns;
    struct matrix_lines lines;
    struct frame_walk walk, id_walk;
    struct nn_records_info index;
    size_t column;                 /* of the next element; 0: it begins a row */
    size_t released, ids_released; /* bytes of the text that are no longer resident */
    bool has_fractions;
    bool has_unquoted_id, has_needless_quotes; /* among the ids so far */
};

bool nn_matrix_is_table(const char *path)
{
    uint8_t first;

    return !file_has_suffix(path, ".npy") && file_peek(path, &first, 1) && first != 0x93;
}

static bool has_suffix(const char *name, const char *suffix)
{
    const size_t len = strlen(name), suffix_len = strlen(suffix);

    return len >= suffix_len && strcmp(name + len - suffix_len, suffix) == 0;
}

static bool begins_with_list(const struct frame *frame, size_t idx)
{
    struct frame_walk walk = nn_frame_walk(frame);
    const bool is_list = nn_frame_step(&walk) && walk.record.cells[idx].len > 0 &&
                         walk.record.cells[idx].at[0] == '[';

    nn_record_close(&walk.record);
    return is_list;
}

/* Text in the first row may have a better remedy than that of other cells. */
static int check_column(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const struct load *load = frame->load;
    char problem[sizeof load->error->text];

    if (column->type == COLUMN_SKIPPED || column->texts == column->malformed ||
        column->first_text > 0)
        return nn_encode_check_cells(frame, idx);
    if (begins_with_list(frame, idx)) {
        return nn_frame_fail(
            frame, 0, idx,
            "is not a number but a list; give each number its own column, or save the "
            "original lists with np.save(FILE, np.stack(lists))");
    }
    if (frame->header.present || !load->header_option ||
        load->options->csv.header != NN_HEADER_AUTO)
        return nn_encode_check_cells(frame, idx);
    snprintf(problem, sizeof problem, "is not a number; if this row is a header, add %s yes",
             load->header_option);
    return nn_frame_fail(frame, 0, idx, problem);
}

/* Returns what the file is instead of a table, or NULL. */
static const char *name_format(const struct frame *frame, int err)
{
    const struct file_bytes *text = &frame->text;

    if (!text->at || frame->origin.format == ORIGIN_JSON)
        return NULL;
    const char *known = nn_foreign_matrix(text->at, text->len);
    if (known || err != NN_EFORMAT)
        return known;
    return nn_foreign_raw_matrix(text->at, text->len, frame->load->path);
}

static int open_frame(struct nn_matrix_table *table, const struct record_request *request)
{
    const struct nn_matrix_options *given = &request->options.table;
    const size_t notes_count = request->notes ? request->notes->count : 0;
    struct nn_data_options options = {
        .csv = {.header = given->header, .encoding = given->encoding}};
    struct frame *frame = &table->frame;

    table->source = (struct nn_source){.format = NN_TABLE,
                                       .path = request->path,
                                       .layout = NN_LAYOUT_DETECT,
                                       .convert = request->options.convert};
    struct load load = nn_load_plain(&table->source, &options, request->error);
    load.is_matrix = true;
    load.is_f64 = given->f64;
    load.header_option = given->header_option;
    load.notes = request->notes;

    int err = nn_frame_open(frame, &load);
    if (err || frame->header.present || given->header != NN_HEADER_AUTO ||
        !request->options.id_option ||
        !nn_matrix_lines_begin_with_names(frame, request->options.id))
        return err;
    nn_frame_close(frame);
    if (request->notes)
        request->notes->count = notes_count;
    options.csv.header = NN_HEADER_YES;
    err = nn_frame_open(frame, &load);
    if (!err)
        nn_note(load.notes, load.path, "line %" PRIu64 " was read as a header",
                frame->body.line - 1);
    return err;
}

static bool is_only_header(const struct frame *frame)
{
    return frame->body.at == frame->body.end && frame->width > 1;
}

/* For a file of a different format, that is the better explanation than a chooser's. */
static int choose_columns(struct nn_matrix_table *table, struct record_request request)
{
    if (table->frame.origin.foreign || name_format(&table->frame, NN_EFORMAT))
        request.options.chooser = NULL;
    return nn_matrix_columns_choose(&table->columns, &table->frame, &request);
}

static int check_table(struct nn_matrix_table *table, const struct record_request *request)
{
    struct frame *frame = &table->frame;
    int err = open_frame(table, request);

    if (!err)
        err = choose_columns(table, *request);
    /* A shard of records may be empty. */
    if (!err && !(request->options.id_option && is_only_header(frame) && !frame->origin.foreign))
        err = nn_frame_parse(frame);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = check_column(frame, i);

    /* Leaving out columns of text must not make a table of a different format. */
    if (!err && frame->origin.foreign &&
        table->columns.count + frame->header.has_index < frame->width)
        err = NN_EFORMAT;
    const char *format = name_format(frame, err);
    if (format)
        return nn_load_fail(frame->load, "%s", format);
    if (!err && request->options.order && frame->header.present && frame->rows > 0)
        err = nn_matrix_columns_align(&table->columns, frame, request->options.order);
    if (!err)
        nn_matrix_lines_check_first(&table->lines, frame);
    return nn_origin_explain(&frame->origin, err);
}

static void describe(const struct nn_matrix_table *table, struct nn_records_info *info)
{
    const struct matrix_columns *columns = &table->columns;
    const struct frame *frame = &table->frame;
    bool is_whole = columns->count + frame->header.has_index == frame->width;

    info->layout =
        (struct nn_npy_layout){.rows = frame->rows,
                               .cols = columns->count,
                               .rank = 2,
                               .kind = 'f',
                               .item = frame->load->is_f64 ? sizeof(double) : sizeof(float)};
    info->ids = columns->id == NAMES_NONE ? NN_IDS_NONE : NN_IDS_UNTYPED;
    for (size_t i = 0; i < columns->count; i++) {
        const char *name = nn_frame_name(frame, columns->vectors[i]);

        is_whole &= columns->vectors[i] == i + frame->header.has_index;
        if (frame->header.present)
            nn_records_add_name(info, name);
    }
    if (!is_whole)
        info->selection =
            nn_hash64(columns->vectors, columns->count * sizeof(size_t)) + frame->rows;
}

int nn_matrix_table_open_records(struct nn_matrix_table **out, struct nn_records_info *info,
                                 const struct record_request *request)
{
    static const enum nn_record_format list_formats[] = {[ORIGIN_TEXT] = NN_RECORDS_LISTS,
                                                         [ORIGIN_WORKBOOK] = NN_RECORDS_SHEET,
                                                         [ORIGIN_JSON] = NN_RECORDS_JSON,
                                                         [ORIGIN_FRAME] = NN_RECORDS_LISTS};
    struct nn_matrix_table *table = calloc(1, sizeof *table);

    if (!table)
        return file_no_memory(request->error, request->path);
    const int err = check_table(table, request);
    if (err == NN_EMISSING)
        info->format = list_formats[table->frame.origin.format];
    if (err) {
        nn_matrix_table_free(table);
        return err;
    }
    describe(table, info);
    table->lines.is_searched = request->options.skips_text;
    table->walk = table->id_walk = nn_frame_walk(&table->frame);
    *out = table;
    return NN_OK;
}

int nn_matrix_table_open(struct nn_matrix_table **out, const char *path,
                         const struct nn_matrix_options *given, struct nn_notes *notes,
                         struct nn_error *error)
{
    const struct record_request request = {path, {.table = *given}, notes, error};
    struct nn_records_info info = {.format = NN_RECORDS_TABLE};
    const int err = nn_matrix_table_open_records(out, &info, &request);

    if (!err)
        (*out)->frame.origin.load.notes = NULL; /* they are borrowed only for this call */
    return err;
}

void nn_matrix_table_free(struct nn_matrix_table *table)
{
    if (!table)
        return;
    nn_record_close(&table->walk.record);
    nn_record_close(&table->id_walk.record);
    free(table->columns.vectors);
    nn_frame_close(&table->frame);
    free(table);
}

size_t nn_matrix_table_rows(const struct nn_matrix_table *table)
{
    return table->frame.rows;
}

size_t nn_matrix_table_cols(const struct nn_matrix_table *table)
{
    return table->columns.count;
}

bool nn_matrix_table_skipped_numbers(const struct nn_matrix_table *table)
{
    return table->frame.header.could_be_data;
}

const char *nn_matrix_table_moved_column(const struct nn_matrix_table *table,
                                         const struct nn_matrix_table *other)
{
    const struct header *header = &other->frame.header;
    char position[24];

    for (size_t i = 0; i < table->columns.count; i++) {
        const size_t column = table->columns.vectors[i];
        const char *name = nn_frame_name(&table->frame, column);
        const size_t found = nn_names_find(&header->names, name);

        /* The reader names an unnamed or repeated column after its position. */
        snprintf(position, sizeof position, "#%zu", column + 1);
        const bool is_used =
            found != NAMES_NONE && other->frame.columns[found].type != COLUMN_SKIPPED;
        const bool is_in_place = i < other->columns.count && other->columns.vectors[i] == found;
        if (is_used && !is_in_place && !has_suffix(name, position))
            return name;
    }
    return NULL;
}

static void release_behind(const struct frame_walk *walk, size_t *released)
{
    const struct file_bytes *text = &walk->frame->text;
    const size_t done = (size_t)(walk->csv.at - (const char *)text->at);

    if (done - *released > RELEASE_BYTES)
        file_release(text, released, done);
}

static bool next_row(struct nn_matrix_table *table)
{
    release_behind(&table->walk, &table->released);
    if (!nn_matrix_lines_step(&table->lines, &table->walk))
        return false;
    if (table->frame.header.has_index) {
        char name[CELL_TEXT_MAX];

        nn_cell_text(table->walk.record.cells[0], name);
        nn_records_add_name(&table->index, name);
    }
    return true;
}

static bool next_element(struct nn_matrix_table *table, double *out)
{
    if (table->column == 0 && !next_row(table))
        return false;
    const size_t idx = table->columns.vectors[table->column];
    const struct cell cell = table->walk.record.cells[idx];

    if (++table->column == table->columns.count)
        table->column = 0;
    if (short_number(cell.at, cell.len, table->frame.decimal, out) ||
        nn_cell_number(cell, table->frame.decimal, out))
        return true;
    *out = nn_cell_boolean(cell);
    return *out >= 0;
}

int nn_matrix_table_read(struct nn_matrix_table *table, void *out, size_t count,
                         struct nn_error *error)
{
    for (size_t i = 0; i < count; i++) {
        double value;

        if (!next_element(table, &value))
            return file_fail(error, NN_EFORMAT, table->source.path,
                             "changed while it was being read");
        if (table->frame.load->is_f64)
            ((double *)out)[i] = value;
        else
            ((float *)out)[i] = (float)value;
        table->has_fractions = table->has_fractions || value > floor(value);
    }
    return NN_OK;
}

const struct nn_records_info *nn_matrix_table_index(const struct nn_matrix_table *table)
{
    return &table->index;
}

const char *nn_matrix_table_doubt(const struct nn_matrix_table *table)
{
    return table->lines.doubt[0] ? table->lines.doubt : NULL;
}

bool nn_matrix_table_is_integer(const struct nn_matrix_table *table)
{
    return !table->has_fractions;
}

/* The blanks around a text belong to an id.  Those around a number only align it. */
static struct cell untrimmed(const struct frame_walk *walk, struct cell cell)
{
    const char bound = cell.quoted ? '"' : walk->csv.separator;
    const char *end = cell.at + cell.len;

    if (bound == ' ' || (!cell.quoted && nn_cell_is_number(cell)))
        return cell;
    while (cell.at > walk->record.start && cell.at[-1] != bound)
        cell.at--;
    while (end < walk->csv.end && *end != bound && *end != '\r' && *end != '\n')
        end++;
    cell.len = (size_t)(end - cell.at);
    return cell;
}

/* A CSV writer quotes all texts, or those that need it, and Excel those with a comma too.
 * PostgreSQL's COPY has tabs, and its quotes belong to the text. */
static void check_quotes(struct nn_matrix_table *table, struct cell cell, const char *id)
{
    if (table->id_walk.csv.separator != '\t')
        return;
    table->has_needless_quotes |= cell.quoted && id[0] != '\0' && !strpbrk(id, "\"\t\r\n,");
    table->has_unquoted_id |= !cell.quoted && id[0] != '\0' && !nn_cell_is_number(cell);
    if (table->has_unquoted_id && table->has_needless_quotes)
        nn_matrix_lines_doubt(&table->lines, &table->frame, table->id_walk.record.line,
                              "only some ids have quotes, which may belong to them; save the file "
                              "as CSV, or do without ids with --id none");
}

static int check_id(const struct nn_matrix_table *table, struct cell cell, const char *id,
                    struct nn_error *error)
{
    const uint64_t line = table->id_walk.record.line;
    const char *path = table->source.path;
    double value;

    if (memchr(cell.at, '\0', cell.len))
        return file_fail(error, NN_EFORMAT, path,
                         "line %" PRIu64 ": the id has a NUL character; expected text", line);
    /* The JSON parser turns an integer beyond int64 into a double. */
    if (table->frame.origin.format == ORIGIN_JSON && strstr(id, "e+") && nn_cell_is_number(cell))
        return file_fail(error, NN_EFORMAT, path,
                         "row %" PRIu64 ": the id would be rounded; save the ids as strings", line);
    if (table->columns.expects_integer_ids && nn_cell_number(cell, table->frame.decimal, &value) &&
        value != floor(value)) {
        return file_fail(error, NN_EFORMAT, path,
                         "line %" PRIu64
                         ": column '%.60s' was taken as the ids, but has the fraction "
                         "%.30s; name the ids with --id, or the vectors with --vectors",
                         line, nn_frame_name(&table->frame, table->columns.id), id);
    }
    return NN_OK;
}

int nn_matrix_table_read_id(struct nn_matrix_table *table, char out[NN_ID_LEN_MAX + 1],
                            struct nn_error *error)
{
    struct frame_walk *walk = &table->id_walk;
    const char *path = table->source.path;
    size_t len = 0;

    assert(table->columns.id != NAMES_NONE);
    release_behind(walk, &table->ids_released);
    if (!nn_frame_step(walk))
        return file_fail(error, NN_EFORMAT, path, "changed while it was being read");
    const struct cell cell = untrimmed(walk, walk->record.cells[table->columns.id]);
    for (size_t i = 0; i < cell.len; i++) {
        if (len == NN_ID_LEN_MAX)
            return file_fail(error, NN_EFORMAT, path,
                             "line %" PRIu64 ": the id is too long (allowed: %d bytes)",
                             walk->record.line, NN_ID_LEN_MAX);
        out[len++] = cell.at[i];
        i += cell.quoted && cell.at[i] == '"';
    }
    out[len] = '\0';
    if (table->frame.origin.format == ORIGIN_TEXT)
        nn_formula_remove_guard(out);
    check_quotes(table, cell, out);
    return check_id(table, cell, out, error);
}
