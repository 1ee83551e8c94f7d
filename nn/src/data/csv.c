/* SPDX-License-Identifier: MIT */
/*
 * Tables of numbers, RFC 4180: fields between commas, or tabs, or semicolons - whichever comes
 * first - which may stand in quotes.  Empty lines are no lines.
 */
#include "dataset.h"

#include <locale.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ANSWERS_MAX = 64, /* columns of targets */
    FIELD_MAX = 256, /* of a longer one the beginning is kept: no number, and no name we look for */
    DIGITS_EXACT = 15 /* so many make a whole number that a double holds */
};

/* A column that is no value of the sample. */
struct answer {
    const char *name; /* borrowed, len letters; NULL when it goes by its place */
    size_t len, column;
    bool found;
};

struct csv {
    const char *path;
    const char *at, *end;
    const char *line_start;
    uint64_t line;
    char separator;
    size_t columns;
    struct answer answers[ANSWERS_MAX]; /* the label, or the targets in the order of the outputs */
    uint32_t answers_count;
    struct nn_error *error;
    /* the field that was taken last */
    const char *field;
    char text[FIELD_MAX]; /* without its quotes */
    size_t len;
    bool last; /* of its line */
};

/* "FILE:LINE:COLUMN" of the field at hand. */
static const char *place(const struct csv *csv, char out[NN_PATH_MAX + 48])
{
    snprintf(out, NN_PATH_MAX + 48, "%s:%llu:%zu", csv->path, (unsigned long long)csv->line,
             (size_t)(csv->field - csv->line_start) + 1);
    return out;
}

static int refuse(const struct csv *csv, const char *what)
{
    char where[NN_PATH_MAX + 48];

    return file_fail(csv->error, NN_EFORMAT, place(csv, where), "'%.60s' %s", csv->text, what);
}

static void keep(struct csv *csv, char letter)
{
    if (csv->len < FIELD_MAX - 1)
        csv->text[csv->len++] = letter;
    csv->text[csv->len] = '\0';
}

static bool is_end(const struct csv *csv)
{
    return csv->at == csv->end || *csv->at == csv->separator || *csv->at == '\n';
}

static void skip_spaces(struct csv *csv)
{
    while (!is_end(csv) && (*csv->at == ' ' || *csv->at == '\r'))
        csv->at++;
}

/* Up to its closing quote, which there has to be; a doubled one stands for itself. */
static bool take_quoted(struct csv *csv)
{
    for (csv->at++; csv->at < csv->end; csv->at++) {
        if (*csv->at == '"' && (++csv->at == csv->end || *csv->at != '"'))
            return true;
        keep(csv, *csv->at);
    }
    return false;
}

static int take_field(struct csv *csv)
{
    skip_spaces(csv);
    csv->field = csv->at;
    csv->len = 0;
    csv->text[0] = '\0';
    if (!is_end(csv) && *csv->at == '"') {
        if (!take_quoted(csv))
            return refuse(csv, "has no closing quote");
        skip_spaces(csv);
        if (!is_end(csv))
            return refuse(csv, "is followed by more than its closing quote");
    }
    for (; !is_end(csv); csv->at++)
        keep(csv, *csv->at);
    while (csv->len > 0 && (csv->text[csv->len - 1] == ' ' || csv->text[csv->len - 1] == '\r'))
        csv->text[--csv->len] = '\0';
    csv->last = csv->at == csv->end || *csv->at == '\n';
    csv->at += csv->at < csv->end;
    return NN_OK;
}

/* To the next line that has anything in it; false: there is none. */
static bool next_line(struct csv *csv)
{
    const char *from = csv->line_start;

    while (csv->at < csv->end && (*csv->at == ' ' || *csv->at == '\r' || *csv->at == '\n'))
        csv->at++;
    for (; from < csv->at; from++) {
        if (*from == '\n') {
            csv->line++;
            csv->line_start = from + 1;
        }
    }
    return csv->at < csv->end;
}

/* Decimal numbers only. */
static bool to_number(const struct csv *csv, double *out)
{
    char *end;

    if (csv->len > 0 && csv->len <= DIGITS_EXACT &&
        strspn(csv->text, "0123456789") == csv->len) { /* as strtod, and ten times faster */
        *out = 0;
        for (size_t i = 0; i < csv->len; i++)
            *out = *out * 10 + (csv->text[i] - '0');
        return true;
    }
    if (csv->len == 0 || strspn(csv->text, "+-.0123456789eE") != csv->len)
        return false;
    *out = strtod(csv->text, &end);
    return *end == '\0';
}

static char separator_of(const char *at, const char *end)
{
    for (bool quoted = false; at < end && *at != '\n'; at++) {
        quoted ^= *at == '"';
        if (!quoted && (*at == ',' || *at == '\t' || *at == ';'))
            return *at;
    }
    return ',';
}

/* As many names as there are answers; one alone may have a comma in it. */
static int take_names(struct csv *csv, const char *names)
{
    const char *at = names;
    uint32_t count = 0;

    do {
        at += strspn(at, " ");
        const size_t len = csv->answers_count == 1 ? strlen(at) : strcspn(at, ",");
        if (count < csv->answers_count)
            csv->answers[count] = (struct answer){.name = at, .len = len};
        count++;
        at += len;
    } while (*at++ == ',');
    if (count == csv->answers_count)
        return NN_OK;
    return file_fail(csv->error, NN_EFORMAT, csv->path,
                     "'%.60s' is %u of its columns, the model has %u outputs", names, count,
                     csv->answers_count);
}

/* Does the field at hand name an answer?  Each has one column, and a column one answer. */
static int find_name(struct csv *csv)
{
    bool taken = false;

    for (uint32_t i = 0; i < csv->answers_count; i++) {
        struct answer *answer = &csv->answers[i];

        if (answer->len != csv->len || memcmp(answer->name, csv->text, csv->len) != 0)
            continue;
        if (taken || answer->found)
            return refuse(csv, taken ? "is asked for twice" : "names more than one column");
        answer->column = csv->columns;
        answer->found = taken = true;
    }
    return NN_OK;
}

static int check_names(const struct csv *csv)
{
    for (uint32_t i = 0; i < csv->answers_count; i++) {
        const struct answer *answer = &csv->answers[i];

        if (!answer->found)
            return file_fail(csv->error, NN_EFORMAT, csv->path, "no column is named '%.*s'",
                             answer->len < 60 ? (int)answer->len : 60, answer->name);
    }
    return NN_OK;
}

/* Reads the first line, and leaves it to be read again when it holds a sample. */
static int read_first(struct csv *csv, const char *column)
{
    const char *start = csv->at;
    const bool named = column && strcmp(column, "first") != 0 && strcmp(column, "last") != 0;
    bool numbers = !named;
    double number;
    int err = named ? take_names(csv, column) : NN_OK;

    if (err)
        return err;
    do {
        err = take_field(csv);
        if (err)
            return err;
        numbers = numbers && to_number(csv, &number);
        err = named ? find_name(csv) : NN_OK;
        if (err)
            return err;
        csv->columns++;
    } while (!csv->last);
    if (csv->columns <= csv->answers_count)
        return refuse(csv, "ends the first line: a label, or a target for each of the model's "
                           "outputs, and a value are needed");
    for (uint32_t i = 0; !named && i < csv->answers_count; i++)
        csv->answers[i].column =
            strcmp(column, "first") == 0 ? i : csv->columns - csv->answers_count + i;
    if (numbers)
        csv->at = start;
    return named ? check_names(csv) : NN_OK;
}

/* Which answer a column is; answers_count: none. */
static uint32_t answer_at(const struct csv *csv, size_t column)
{
    uint32_t idx = 0;

    while (idx < csv->answers_count && csv->answers[idx].column != column)
        idx++;
    return idx;
}

static int read_sample(struct csv *csv, struct nn_dataset *data, uint64_t id)
{
    uint8_t *to = data->values + (size_t)id * data->inputs * sizeof(float);
    char where[NN_PATH_MAX + 48];

    for (size_t column = 0; column < csv->columns; column++) {
        const uint32_t answer = answer_at(csv, column);
        double number;
        float value;
        int err = take_field(csv);

        if (err)
            return err;
        if (!to_number(csv, &number))
            return refuse(csv, answer < csv->answers_count && data->targets == 0
                                   ? "is not a number: number the classes from 0"
                                   : "is not a number, as every column has to be");
        value = (float)number;
        if (!isfinite(value))
            return refuse(csv, "is beyond 32-bit floats");
        if (csv->last != (column + 1 == csv->columns))
            return refuse(csv, csv->last ? "ends a line that is shorter than the first"
                                         : "does not end the line, which is longer than the first");
        if (answer < csv->answers_count) {
            err = dataset_answer(data, id, answer, number, place(csv, where), csv->error);
            if (err)
                return err;
            continue;
        }
        memcpy(to, &value, sizeof value);
        to += sizeof value;
    }
    return NN_OK;
}

static int read_table(struct nn_dataset *data, struct csv *csv, const char *column, uint64_t limit)
{
    uint64_t count = 0;
    int err;

    csv->answers_count = column ? dataset_answers(data) : 0;
    if (csv->answers_count > ANSWERS_MAX)
        return file_fail(csv->error, NN_EFORMAT, csv->path,
                         "%u targets: a table may have %d, two .npy files any number",
                         csv->answers_count, ANSWERS_MAX);
    if (!next_line(csv))
        return file_fail(csv->error, NN_EFORMAT, csv->path, "has no lines");
    err = read_first(csv, column);
    if (err)
        return err;
    /* A field takes a letter and what ends it. */
    data->count = (size_t)(csv->end - csv->at) / (2 * csv->columns) + 1;
    if (limit > 0 && limit < data->count)
        data->count = limit;
    data->inputs = csv->columns - csv->answers_count;
    data->element = NN_F32;
    err = dataset_take_memory(data);
    if (err)
        return file_fail(csv->error, err, csv->path, "no memory for its samples");
    while (!err && (limit == 0 || count < limit) && next_line(csv))
        err = read_sample(csv, data, count++);
    if (!err && count == 0)
        return file_fail(csv->error, NN_EFORMAT, csv->path, "has no line after the names");
    data->count = count;
    return err;
}

/* Fills a dataset that knows what its answers are, or frees it. */
static int read_file(struct nn_dataset **out, struct nn_dataset *data, const char *path,
                     const char *column, uint64_t limit, struct nn_error *error)
{
    struct csv csv = {.path = path, .line = 1, .error = error};
    struct file_bytes contents = {.at = NULL};
    struct file_in file;
    /* The point of a number is one, whatever the language of the program that reads it. */
    const locale_t plain = newlocale(LC_ALL_MASK, "C", (locale_t)0), before = uselocale(plain);
    int err = data ? file_open(&file, path, error) : NN_ENOMEM;

    if (!err) {
        err = file_load(&contents, &file, error);
        file_close(&file);
    }
    if (!err) {
        const bool marked = contents.len >= 3 && memcmp(contents.at, "\xef\xbb\xbf", 3) == 0;

        csv.at = csv.line_start = (const char *)contents.at + (marked ? 3 : 0);
        csv.end = (const char *)contents.at + contents.len;
        csv.separator = separator_of(csv.at, csv.end);
        err = read_table(data, &csv, column, limit);
    }
    file_unload(&contents);
    uselocale(before);
    freelocale(plain);
    if (err)
        nn_dataset_free(data);
    else
        *out = data;
    return err;
}

int nn_dataset_read_table(struct nn_dataset **out, const char *path, const char *column,
                          uint64_t limit, uint32_t classes, struct nn_error *error)
{
    return read_file(out, dataset_new(classes, 0), path, column, limit, error);
}

int nn_dataset_read_table_targets(struct nn_dataset **out, const char *path, const char *columns,
                                  uint64_t limit, uint32_t outputs, struct nn_error *error)
{
    return read_file(out, dataset_new(0, outputs), path, columns, limit, error);
}
