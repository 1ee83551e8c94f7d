/* SPDX-License-Identifier: MIT */
/* DESIGN: jansson parses one row at a time, so that no tree of the whole file exists. */
#include "json_rows.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum { OBJECT_MAX = 16 << 20, NUMBER_MAX = 32 };

enum { TOKEN_BYTES = 256 }; /* in jansson's tree; an object needs the most */

struct member {
    size_t column;
    const json_t *value;
};

struct reader {
    struct grid *grid;
    const char *start, *at, *end;
    struct buffer object, members; /* of the current row */
    uint64_t rows;
    size_t tree_len;             /* the most that a row has reserved */
    size_t nested, first_nested; /* values that are lists or objects; a column */
};

static const char *skip_space(const char *at, const char *end)
{
    while (at < end && (*at == ' ' || *at == '\t' || *at == '\r' || *at == '\n'))
        at++;
    return at;
}

static const char *string_end(const char *at, const char *end)
{
    for (at++; at < end && *at != '"'; at++)
        at += *at == '\\' && at + 1 < end;
    return at < end ? at + 1 : end;
}

/* The length of what Python's json module writes for a number that is not finite, or 0. */
static size_t non_finite_len(const char *at, const char *end)
{
    const char *list = *at == 'N' || *at == 'I' || *at == '-' ? "NaN\nInfinity\n-Infinity" : NULL;

    for (struct cell word; nn_cell_next(&list, &word);) {
        if ((size_t)(end - at) >= word.len && memcmp(at, word.at, word.len) == 0)
            return word.len;
    }
    return 0;
}

/* Finds the end of the object at `at` by its braces.  `copy` gets it as standard JSON. */
static const char *scan_object(const char *at, const char *end, struct buffer *copy)
{
    const char *copied = at;
    size_t depth = 0;

    do {
        const size_t len = copy ? non_finite_len(at, end) : 0;

        if (len > 0) {
            nn_buffer_add(copy, copied, (size_t)(at - copied));
            nn_buffer_add(copy, "null", strlen("null"));
            copied = at += len;
        } else if (*at == '"') {
            at = string_end(at, end);
        } else {
            depth += *at == '{';
            depth -= *at++ == '}';
        }
    } while (at < end && depth > 0);
    if (copy)
        nn_buffer_add(copy, copied, (size_t)(at - copied));
    return at;
}

/* A CSV file may have JSON in its first column, or in a title line. */
bool nn_json_rows_detect(struct cell text)
{
    const char *end = text.at + text.len, *first = skip_space(text.at, end);
    const char *second = first < end ? skip_space(first + 1, end) : end;

    if (second == end)
        return false;
    if (*first == '[')
        return *second == '{' || (*second == ']' && skip_space(second + 1, end) == end);
    if (*first != '{' || (*second != '"' && *second != '}'))
        return false;
    const char *next = skip_space(scan_object(first, end, NULL), end), *last = end;
    if (next == end)
        return true;
    while (skip_space(last - 1, last) == last)
        last--;
    const bool closed = last[-1] == '}';
    while (last > first && last[-1] != '\n')
        last--;
    return *next == '{' && (closed || *last == '{');
}

/* lines: further down than the cursor. */
static int refuse(const struct reader *reader, int lines, const char *problem)
{
    uint64_t line = 1 + (uint64_t)(lines > 0 ? lines : 0);

    for (const char *at = reader->start; at < reader->at; at++)
        line += *at == '\n';
    return nn_load_fail(reader->grid->load, "row %" PRIu64 " (line %" PRIu64 "): %s", reader->rows,
                        line, problem);
}

/* With the fewest digits that keep the value, because a number may name a category. */
static const char *real_text(double value, char out[NUMBER_MAX])
{
    snprintf(out, NUMBER_MAX, "%.15g", value);
    if (strtod(out, NULL) != value)
        snprintf(out, NUMBER_MAX, "%.17g", value);
    char *comma = strchr(out, ','); /* of the caller's locale */
    if (comma)
        *comma = '.';
    return out;
}

static int add_value(struct reader *reader, const struct member *member)
{
    const json_t *value = member->value;
    char number[NUMBER_MAX] = "", *nested = NULL;
    const char *text = number;

    if (json_is_string(value)) {
        text = json_string_value(value);
    } else if (json_is_boolean(value)) {
        text = json_is_true(value) ? "true" : "false";
    } else if (json_is_integer(value)) {
        snprintf(number, sizeof number, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    } else if (json_is_real(value)) {
        real_text(json_real_value(value), number);
    } else if (!json_is_null(value)) {
        text = nested = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS);
        if (!nested)
            return load_no_memory(reader->grid->load);
        if (reader->nested++ == 0)
            reader->first_nested = member->column;
    }
    const int err =
        nn_grid_add(reader->grid, reader->rows, member->column, text, json_is_number(value));
    free(nested);
    return err;
}

static int by_column(const void *left, const void *right)
{
    const struct member *a = left, *b = right;

    return (a->column > b->column) - (a->column < b->column);
}

static int add_row(struct reader *reader, json_t *object)
{
    struct grid *grid = reader->grid;
    const char *key;
    json_t *value;
    int err = NN_OK;

    reader->members.len = 0;
    json_object_foreach(object, key, value)
    {
        const size_t new_column = grid->header.count;
        /* pandas' name for an unnamed column; a header of empty cells would be skipped. */
        const struct member member = {nn_names_add(&grid->header, *key ? key : "Unnamed: 0"),
                                      value};

        if (member.column == NAMES_NONE)
            return load_no_memory(grid->load);
        if (member.column == new_column && load_reserve(grid->load, LOAD_NAME_BYTES) < 0)
            return NN_ENOMEM;
        if (member.column >= NN_COLUMNS_MAX)
            return refuse(reader, 0, "too many distinct keys; the limit is 1048576");
        nn_buffer_add(&reader->members, &member, sizeof member);
    }
    if (reader->members.failed)
        return load_no_memory(grid->load);
    struct member *members = reader->members.bytes;
    const size_t count = reader->members.len / sizeof *members;
    if (count > 1)
        qsort(members, count, sizeof *members, by_column);
    for (size_t i = 0; !err && i < count; i++) {
        err = i > 0 && members[i].column == members[i - 1].column
                  ? refuse(reader, 0, "has both an empty key and 'Unnamed: 0'")
                  : add_value(reader, &members[i]);
    }
    return err;
}

/* For the current row.  Only one row's tree exists at a time. */
static int reserve_tree(struct reader *reader)
{
    const char *at = reader->object.bytes, *end = at + reader->object.len;
    size_t len = 0;

    if (!reader->grid->load->options->images.may_allocate)
        return NN_OK;
    for (; at < end; at = *at == '"' ? string_end(at, end) : at + 1)
        len += *at == ',' || *at == ':' || *at == '{' || *at == '[' ? TOKEN_BYTES : 0;
    if (len <= reader->tree_len)
        return NN_OK;
    const size_t more_len = len - reader->tree_len;

    reader->tree_len = len;
    return load_reserve(reader->grid->load, more_len);
}

static int read_row(struct reader *reader)
{
    const size_t left = (size_t)(reader->end - reader->at);
    const char *limit = reader->at + (left < OBJECT_MAX ? left : OBJECT_MAX);
    struct buffer *copy = &reader->object;
    json_error_t syntax;

    reader->rows++;
    if (left == 0 || *reader->at != '{')
        return refuse(reader, 0, "expected a JSON object with a key for each column");
    copy->len = 0;
    const char *next = scan_object(reader->at, limit, copy);
    if (copy->failed)
        return load_no_memory(reader->grid->load);
    if (reserve_tree(reader) < 0)
        return NN_ENOMEM;
    json_t *object = json_loadb(copy->bytes, copy->len, JSON_REJECT_DUPLICATES, &syntax);
    if (!object && json_error_code(&syntax) == json_error_numeric_overflow)
        object = json_loadb(copy->bytes, copy->len,
                            JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, &syntax);
    if (!object && limit < reader->end && (size_t)syntax.position >= copy->len)
        return refuse(reader, 0, "the object exceeds 16 MiB; expected one object per row");
    if (!object)
        return refuse(reader, syntax.line - 1, syntax.text);
    const int err = add_row(reader, object);
    json_decref(object);
    reader->at = next;
    return err;
}

/* Skips spaces, and then `c` if it comes next. */
static bool take(struct reader *reader, char c)
{
    reader->at = skip_space(reader->at, reader->end);
    if (reader->at == reader->end || *reader->at != c)
        return false;
    reader->at = skip_space(reader->at + 1, reader->end);
    return true;
}

static int read_rows(struct reader *reader)
{
    int err = NN_OK;

    if (!take(reader, '[')) {
        do {
            err = read_row(reader);
            reader->at = skip_space(reader->at, reader->end);
        } while (!err && reader->at < reader->end);
        return err;
    }
    for (bool more = !take(reader, ']'); !err && more;) {
        err = read_row(reader);
        more = !err && take(reader, ',');
        if (!err && !more && !take(reader, ']'))
            err = refuse(reader, 0, "expected ',' or ']' after it");
    }
    return !err && reader->at < reader->end ? refuse(reader, 0, "text follows the list") : err;
}

int nn_json_rows_read(struct grid *grid, struct cell text)
{
    struct reader reader = {grid, text.at, text.at, text.at + text.len, .rows = 0};
    const struct load *load = grid->load;
    const int err = read_rows(&reader);

    nn_buffer_close(&reader.object);
    nn_buffer_close(&reader.members);
    if (err || reader.rows == 0)
        return err ? err : NN_EMISSING;
    if (grid->header.count == 0)
        return nn_load_fail(load, "no object has a key; expected one for each column");
    if (reader.rows == 1 && reader.nested == grid->header.count) {
        return nn_load_fail(load, "is one object of lists or objects; expected one object per row, "
                                  "as from pandas' to_json(orient='records', lines=True)");
    }
    if (reader.nested > 0) {
        nn_note_warning(load->notes, load->path,
                        "lists and objects, such as those of '%.60s', were read as text; to use "
                        "their values, give each its own key",
                        nn_names_at(&grid->header, reader.first_nested));
    }
    grid->last_row = reader.rows;
    return NN_OK;
}
