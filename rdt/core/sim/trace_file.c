/* SPDX-License-Identifier: MIT */
#include "trace_file.h"

#include "trace_cell.h"
#include "trace_clock.h"

#include <rdt/link.h>

enum {
    US = 1000,
    MS = 1000000,
    OPPORTUNITY_BYTES = 1500, /* what one of Mahimahi's lines may deliver */
    DELAY_STEP_NS = 10 * MS,
    SINGLE_ROW_NS = 1000 * MS,
    ROWS_MAX = 8000000, /* of 24 bytes, in each timeline */
    COLUMNS_MAX = 64,
    QUOTE_MAX = 24,
};

static const double duration_max_ns = 30 * 86400e9;

/* Rows that are so far apart, without a unit, are far more likely in ms. */
static const double assumed_step_max_ns = 999e9;

/* A larger value without a unit is far more likely in a smaller unit than the usual one. */
static const struct {
    double max;
    const char *expected;
} assumed[QUANTITY_NONE] = {
    [QUANTITY_TIME] = {1e19, "seconds, or a header with the unit, such as time_ms or time_s"},
    [QUANTITY_RATE] = {100e9, "Mbit/s, or a header with the unit, such as rate_bit"},
    [QUANTITY_DELAY] = {2e9,
                        "at most 2000 ms, or a header with the unit, such as rtt_us or delay_ms"},
    [QUANTITY_LOSS] = {1, "a loss of 0 to 100 percent"},
};

static const char *const quantity_names[QUANTITY_NONE] = {"time", "rate", "delay", "loss"};

static const struct {
    double usual_unit;
    double max;
    const char *assumption;
    const char *expected;
} quantities[QUANTITY_NONE] = {
    [QUANTITY_TIME] = {1e9, 1e19, "time_s",
                       "a time in s, ms, us or ns, or as [YYYY-MM-DD] HH:MM:SS"},
    [QUANTITY_RATE] = {1e6, 1e12, "rate_mbit",
                       "a rate of 0 to 1000gbit in bit, kbit, mbit or gbit"},
    [QUANTITY_DELAY] = {1e6, 3600e9, "delay_ms", "a delay of 0 to 3600s in s, ms, us or ns"},
    [QUANTITY_LOSS] = {0.01, 1, "loss_percent", "a loss of 0 to 100 percent, or a fraction"},
};

struct reader {
    const struct trace_file *file;
    struct text rest;
    struct text line;    /* the current one, without its comment */
    struct text comment; /* the latest that filled a line */
    uint64_t line_number;
    char separator; /* a space stands for any number of them */
    char decimal_mark;
    bool is_mark_certain; /* in some number it cannot separate thousands */
    struct trace_column columns[COLUMNS_MAX];
    size_t column_count;
    struct text names[QUANTITY_NONE]; /* of the columns that are read */
    struct trace_clock clock;
    bool has_missing;               /* a cell such as NaN */
    bool is_assumed[QUANTITY_NONE]; /* a value other than 0 had no unit */
    struct text ignored;            /* the name of the first unknown column */
};

/* ---------- errors ---------- */

static int fail(const struct reader *r, const char *problem)
{
    complaint_say(r->file->error, r->file->name);
    complaint_say(r->file->error, ":");
    complaint_number(r->file->error, r->line_number > 0 ? r->line_number : 1);
    complaint_say(r->file->error, ": ");
    complaint_say(r->file->error, problem);
    return RDT_EINVAL;
}

/* Only ASCII is quoted, so that a message is valid text whatever the file's encoding. */
static void quote(struct complaint *c, struct text text)
{
    complaint_say(c, "\"");
    for (size_t i = 0; i < text.len && i < QUOTE_MAX; i++)
        complaint_quote(c, (unsigned char)text.at[i] < 0x80 ? &text.at[i] : "?", 1);
    complaint_say(c, text.len > QUOTE_MAX ? "...\"" : "\"");
}

static int fail_at(const struct reader *r, struct text found, const char *expected)
{
    fail(r, "");
    quote(r->file->error, found);
    complaint_say(r->file->error, ": expected ");
    complaint_say(r->file->error, expected);
    return RDT_EINVAL;
}

/* ---------- lines and cells ---------- */

/* The length up to the first `stop` outside double quotes. */
static size_t unquoted_span(struct text text, char stop)
{
    bool is_quoted = false;
    size_t len = 0;

    for (; len < text.len && (is_quoted || text.at[len] != stop); len++)
        is_quoted ^= text.at[len] == '"';
    return len;
}

static bool is_blank(struct text line)
{
    for (size_t i = 0; i < line.len; i++) {
        if (!strchr(" \t,;\"", line.at[i]))
            return false;
    }
    return true;
}

/* A spreadsheet's errors, such as #N/A, are bad values and not comments. */
static struct text without_comment(struct text line)
{
    static const char *const errors[] = {"#N/A", "#DIV/0!", "#VALUE!", "#REF!", "#NUM!", "#NAME?"};
    const size_t len = unquoted_span(line, '#');
    const bool starts_word = len == 0 || line.at[len - 1] == ' ' || line.at[len - 1] == '\t';
    struct text comment = text_skip(line, len);

    for (size_t i = 0; comment.len > 0 && i < sizeof errors / sizeof *errors; i++) {
        if (text_take(&comment, errors[i]))
            return line;
    }
    return (struct text){line.at, starts_word ? len : line.len};
}

/* Moves to the next line that has content. */
static bool next_line(struct reader *r)
{
    while (r->rest.len > 0) {
        struct text line = {r->rest.at, 0};

        while (line.len < r->rest.len && line.at[line.len] != '\n' && line.at[line.len] != '\r')
            line.len++;
        r->rest = text_skip(r->rest, line.len);
        text_take(&r->rest, "\r");
        text_take(&r->rest, "\n");
        r->line_number++;
        r->line = without_comment(line);
        if (!is_blank(r->line))
            return true;
        if (text_has(line, '#'))
            r->comment = text_after(line, '#');
    }
    return false;
}

static int first_line(struct reader *r, const struct trace_file *file)
{
    *r = (struct reader){.file = file, .rest = file->content, .comment = {"", 0}};
    if (r->rest.len > 0 && text_has(r->rest, '\0')) {
        for (const char *at = r->rest.at; *at != '\0'; at++)
            r->line_number += *at == '\n';
        r->line_number++;
        return fail(r, "found a NUL byte: expected uncompressed text in UTF-8, not UTF-16");
    }
    text_take(&r->rest, "\xef\xbb\xbf");
    return next_line(r) ? 0 : fail(r, "the trace is empty");
}

static char find_separator(struct text line)
{
    line = text_trimmed(line);
    for (const char *candidate = ";\t,|"; *candidate; candidate++) {
        if (unquoted_span(line, *candidate) < line.len)
            return *candidate;
    }
    return ' ';
}

/* Stores up to COLUMNS_MAX cells, and returns how many the line has. */
static size_t split(struct text line, char separator, struct text cells[COLUMNS_MAX])
{
    size_t count = 0;

    for (bool has_more = true; has_more; count++) {
        if (separator == ' ')
            line = text_trimmed(line);
        const size_t len = unquoted_span(line, separator);
        struct text cell = text_trimmed((struct text){line.at, len});

        if (cell.len >= 2 && cell.at[0] == '"' && cell.at[cell.len - 1] == '"')
            cell = text_trimmed((struct text){cell.at + 1, cell.len - 2});
        if (count < COLUMNS_MAX)
            cells[count] = cell;
        has_more = len < line.len;
        line = text_skip(line, len + 1);
    }
    return count;
}

static int read_value(struct reader *r, struct text cell, const struct trace_column *column,
                      double *out)
{
    const enum quantity quantity = column->quantity;
    struct trace_number number;
    double unit = column->unit;

    if (!trace_cell_number(cell, &number))
        return fail_at(r, cell, quantities[quantity].expected);
    if (number.decimal_mark == ',' && number.may_be_grouped && r->separator != ';')
        return fail_at(r, cell, "a decimal point, and no separator of thousands");
    if (number.decimal_mark && r->decimal_mark && number.decimal_mark != r->decimal_mark)
        return fail_at(r, cell, "the same decimal mark as before, and no separator of thousands");
    if (number.decimal_mark) {
        r->decimal_mark = number.decimal_mark;
        r->is_mark_certain |= !number.may_be_grouped;
    }
    if (number.unit.len > 0) {
        unit = trace_cell_unit(number.unit, quantity);
    } else if (unit <= 0) {
        unit = quantities[quantity].usual_unit;
        r->is_assumed[quantity] |= number.value > 0;
        if (number.value * unit > assumed[quantity].max)
            return fail_at(r, cell, assumed[quantity].expected);
    }
    if (unit <= 0 || number.value * unit > quantities[quantity].max)
        return fail_at(r, cell, quantities[quantity].expected);
    *out = number.value * (column->is_round_trip ? unit / 2 : unit);
    return 0;
}

static int append(const struct reader *r, struct timeline *to, uint64_t start_ns, double value)
{
    if (to->count == ROWS_MAX)
        return fail(r, "a trace may have at most 8000000 different times");
    return timeline_append(to, start_ns, value) ? 0 : RDT_ENOMEM;
}

/* ---------- Mahimahi's format ---------- */

/* Each line is a time in ms at which 1500 bytes may leave.  The last is also the period. */
static int parse_opportunities(struct reader *r, struct timelines *out)
{
    struct timeline *capacity = &out->capacity;
    uint64_t last_ns = 0;
    int err = append(r, capacity, 0, 0);

    capacity->is_instant = true;
    for (bool has_line = true; has_line && !err; has_line = next_line(r)) {
        const struct text cell = text_trimmed(r->line);
        struct trace_number ms;

        if (!trace_cell_number(cell, &ms) || ms.unit.len > 0 || ms.decimal_mark == ',' ||
            ms.value * MS > duration_max_ns)
            return fail_at(r, cell, "one time in ms since the start, at most 30 days");
        const uint64_t time_ns = (uint64_t)(ms.value * MS + 0.5);

        if (time_ns % MS != 0)
            return fail_at(r, cell, "a whole number of ms");
        if (time_ns < last_ns)
            return fail_at(r, cell, "a time that is not earlier than the one before");
        if (time_ns > last_ns)
            err = append(r, capacity, time_ns, OPPORTUNITY_BYTES);
        else
            capacity->rows[capacity->count - 1].value += OPPORTUNITY_BYTES;
        last_ns = time_ns;
    }
    if (err)
        return err;
    if (last_ns == 0)
        return fail(r, "the last time is the trace's length, and must be above 0");
    timelines_finish(out, last_ns);
    return 0;
}

/* ---------- CSV ---------- */

static bool starts_with_number(struct text line)
{
    struct trace_number number;

    line = text_trimmed(line);
    text_take(&line, "\"");
    text_take(&line, "-");
    return trace_cell_number(line, &number);
}

/* The best fit among the line's names for any of the quantities from `first` to `last`. */
static enum fit best_fit(struct text line, enum quantity first, enum quantity last)
{
    struct text cells[COLUMNS_MAX];
    const size_t count = split(line, find_separator(line), cells);
    enum fit best = FIT_NONE;

    for (size_t i = 0; i < count && i < COLUMNS_MAX; i++) {
        const struct trace_column column = trace_cell_column(cells[i]);

        if (column.quantity >= first && column.quantity <= last && column.fit > best)
            best = column.fit;
    }
    return best;
}

static bool names_time(struct text line)
{
    return best_fit(line, QUANTITY_TIME, QUANTITY_TIME) != FIT_NONE;
}

static bool names_values(struct text line)
{
    return best_fit(line, QUANTITY_RATE, QUANTITY_LOSS) != FIT_NONE;
}

static bool is_header(struct text line)
{
    return names_time(line) && names_values(line);
}

static int fail_header(const struct reader *r)
{
    if (names_time(r->line))
        return fail_at(
            r, r->line,
            "a column of rate, delay or loss, such as rate_mbit, delay_ms or loss_percent");
    if (names_values(r->line))
        return fail_at(r, r->line,
                       "a column with the time at which each row starts, such as time_s");
    return fail_at(r, r->line,
                   "a time in ms, or a header like time_s,rate_mbit,delay_ms,loss_percent");
}

static int fail_ambiguous(const struct reader *r, struct text name, enum quantity quantity)
{
    fail_at(r, name, "only one column of ");
    complaint_say(r->file->error, quantity_names[quantity]);
    complaint_say(r->file->error, ", but there is also ");
    quote(r->file->error, r->names[quantity]);
    complaint_say(r->file->error, "; remove one");
    return RDT_EINVAL;
}

static bool has_cell(const struct text *cells, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (equals(cells[i], name))
            return true;
    }
    return false;
}

static int read_header(struct reader *r, struct text line)
{
    struct text cells[COLUMNS_MAX];
    const size_t count = split(line, find_separator(line), cells);

    if (count > COLUMNS_MAX)
        return fail(r, "a trace may have at most 64 columns");
    const bool is_iperf3 =
        has_cell(cells, count, "bits_per_second") && has_cell(cells, count, "rttvar");

    for (size_t i = 0; i < count; i++) {
        struct trace_column *column = &r->columns[i];

        *column = trace_cell_column(cells[i]);
        if (cells[i].len > 0)
            r->column_count = i + 1;
        if (column->fit < best_fit(line, column->quantity, column->quantity))
            *column = (struct trace_column){.quantity = QUANTITY_NONE};
        if (column->quantity == QUANTITY_NONE) {
            r->ignored = r->ignored.len > 0 ? r->ignored : cells[i];
            continue;
        }
        if (column->fit == FIT_BAD_UNIT)
            return fail_at(r, cells[i],
                           "a name and a unit, as in time_s,rate_mbit,delay_ms,loss_percent");
        if (r->names[column->quantity].len > 0)
            return fail_ambiguous(r, cells[i], column->quantity);
        r->names[column->quantity] = cells[i];
        if (is_iperf3 && equals(cells[i], "rtt"))
            column->unit = US;
    }
    return 0;
}

/* Finds the columns, and moves to the first row.  Titles may stand above a header. */
static int read_columns(struct reader *r)
{
    struct reader likeliest = *r; /* at the line that is most like a header */
    struct text cells[COLUMNS_MAX];

    if (starts_with_number(r->line)) {
        r->separator = find_separator(r->line);
        if (is_header(r->comment)) /* as numpy.savetxt writes it */
            return read_header(r, r->comment);
        const size_t count = split(r->line, r->separator, cells);

        for (; r->column_count < count && r->column_count < QUANTITY_NONE; r->column_count++)
            r->columns[r->column_count].quantity = (enum quantity)r->column_count;
        return 0;
    }
    while (!is_header(r->line)) {
        if (names_time(r->line) || names_values(r->line))
            likeliest = *r;
        if (!next_line(r) || starts_with_number(r->line))
            return fail_header(&likeliest);
    }
    r->separator = find_separator(r->line);
    const int err = read_header(r, r->line);

    if (err)
        return err;
    return next_line(r) ? 0 : fail(r, "the trace has a header but no rows");
}

/* The first row decides whether the times are numbers.  Before it, *time_ns is negative. */
static int read_time(struct reader *r, struct text cell, const struct trace_column *column,
                     double *time_ns)
{
    const bool may_be_clock = *time_ns < 0 || r->clock.has_begun;

    if (may_be_clock && trace_clock_read(&r->clock, cell, time_ns))
        return 0;
    if (r->clock.has_begun || (!may_be_clock && text_has(cell, ':')))
        return fail_at(r, cell, "a valid time in the format of the first row");
    return read_value(r, cell, column, time_ns);
}

/* `values` holds the previous row, or -1 where there is none.  An empty cell keeps that value. */
static int read_row(struct reader *r, double values[QUANTITY_NONE])
{
    struct text cells[COLUMNS_MAX];
    size_t count = split(r->line, r->separator, cells);
    int err = 0;

    while (count > r->column_count && count <= COLUMNS_MAX && cells[count - 1].len == 0)
        count--;
    if (count != r->column_count) {
        fail_at(r, r->line, "");
        complaint_number(r->file->error, r->column_count);
        complaint_say(r->file->error, " values, found ");
        complaint_number(r->file->error, count);
        return RDT_EINVAL;
    }
    for (size_t i = 0; i < count && !err; i++) {
        const enum quantity quantity = r->columns[i].quantity;

        if (quantity == QUANTITY_NONE)
            continue;
        if (quantity == QUANTITY_TIME)
            err = read_time(r, cells[i], &r->columns[i], &values[quantity]);
        else if (trace_cell_is_missing(cells[i]))
            r->has_missing = true;
        else if (cells[i].len > 0)
            err = read_value(r, cells[i], &r->columns[i], &values[quantity]);
    }
    return err;
}

/* A column that starts with empty cells has its first value from time 0. */
static int append_row(const struct reader *r, const double values[QUANTITY_NONE], uint64_t time_ns,
                      struct timelines *out)
{
    struct timeline *const timelines[QUANTITY_NONE] = {[QUANTITY_RATE] = &out->capacity,
                                                       [QUANTITY_DELAY] = &out->delay_ns,
                                                       [QUANTITY_LOSS] = &out->loss};
    int err = 0;

    for (int i = QUANTITY_RATE; i < QUANTITY_NONE && !err; i++) {
        if (values[i] >= 0)
            err = append(r, timelines[i], timelines[i]->count > 0 ? time_ns : 0, values[i]);
    }
    return err;
}

/* Starts a further part of the warning. */
static void warn(const struct reader *r, bool *has_begun, const char *text)
{
    if (!*has_begun)
        complaint_say(r->file->warning, r->file->name);
    complaint_say(r->file->warning, *has_begun ? "; " : ": ");
    complaint_say(r->file->warning, text);
    *has_begun = true;
}

static void warn_of_assumptions(const struct reader *r)
{
    bool has_begun = false;

    for (int i = 0; i < QUANTITY_NONE; i++) {
        if (!r->is_assumed[i])
            continue;
        if (has_begun)
            complaint_say(r->file->warning, ",");
        else
            warn(r, &has_begun, "numbers without a unit are read as ");
        complaint_say(r->file->warning, quantities[i].assumption);
    }
    if (has_begun)
        warn(r, &has_begun, "name the units in the header");
    if (r->separator == ';' && r->decimal_mark && !r->is_mark_certain)
        warn(r, &has_begun, "numbers like 1.500 and 1,500 are read as 1.5");
    if (r->has_missing)
        warn(r, &has_begun, "cells such as NaN keep the value above them");
    for (size_t i = 0; i < r->column_count; i++) {
        if (r->columns[i].fit != FIT_PARTLY)
            continue;
        warn(r, &has_begun, "the ");
        complaint_say(r->file->warning, quantity_names[r->columns[i].quantity]);
        complaint_say(r->file->warning, " is read from ");
        quote(r->file->warning, r->names[r->columns[i].quantity]);
    }
    if (r->ignored.len > 0) {
        if (r->names[QUANTITY_RATE].len == 0)
            warn(r, &has_begun, "no column limits the rate");
        warn(r, &has_begun, "unknown columns are ignored, such as ");
        quote(r->file->warning, r->ignored);
    }
}

static int parse_table(struct reader *r, struct timelines *out)
{
    double values[QUANTITY_NONE] = {-1, -1, -1, -1};
    double origin_ns = -1;
    uint64_t last_ns = 0;
    uint64_t step_ns = SINGLE_ROW_NS;
    size_t row_count = 0;
    int err = read_columns(r);

    for (bool has_line = true; has_line && !err; has_line = next_line(r)) {
        const double previous_ns = values[QUANTITY_TIME];

        err = read_row(r, values);
        if (err)
            return err;
        if (origin_ns < 0)
            origin_ns = values[QUANTITY_TIME];
        if (values[QUANTITY_TIME] < previous_ns)
            return fail_at(r, r->line, "a time that is not earlier than the one before");
        if (values[QUANTITY_TIME] - origin_ns > duration_max_ns)
            return fail_at(r, r->line, "a time at most 30 days after the first");
        const uint64_t time_ns = (uint64_t)(values[QUANTITY_TIME] - origin_ns + 0.5);

        if (r->is_assumed[QUANTITY_TIME] && (double)(time_ns - last_ns) > assumed_step_max_ns)
            return fail_at(r, r->line,
                           "rows at most 999 s apart, or a header with the unit, such as time_ms");
        row_count++;
        step_ns = time_ns > last_ns ? time_ns - last_ns : step_ns;
        last_ns = time_ns;
        err = append_row(r, values, time_ns, out);
    }
    if (err)
        return err;
    if (row_count > 1 && last_ns == 0)
        return fail(r, "all rows have the same time: expected the time at which each row starts");
    timelines_finish(out, last_ns + step_ns);
    if (out->capacity.count + out->delay_ns.count + out->loss.count == 0)
        return fail(r, "the trace has no rate, delay or loss");
    const bool has_rates = out->capacity.count > 0 || r->names[QUANTITY_RATE].len > 0;

    if (has_rates && out->capacity.period_bytes == 0)
        return fail(r, "the trace carries nothing: expected a rate above 0 in some row");
    warn_of_assumptions(r);
    return 0;
}

int trace_file_parse(const struct trace_file *file, struct timelines *out)
{
    struct text cells[COLUMNS_MAX];
    struct reader r;
    const int err = first_line(&r, file);

    if (err)
        return err;
    if (starts_with_number(r.line) && split(r.line, find_separator(r.line), cells) == 1)
        return parse_opportunities(&r, out);
    return parse_table(&r, out);
}

int trace_file_parse_delays(const struct trace_file *file, struct timelines *out)
{
    const struct trace_column column = {.quantity = QUANTITY_DELAY, .unit = MS};
    uint64_t time_ns = 0;
    struct reader r;
    int err = first_line(&r, file);

    for (bool has_line = true; has_line && !err; has_line = next_line(&r)) {
        double delay_ns = 0;

        if (text_has(r.line, ','))
            return fail_at(&r, r.line, "one delay in ms; give a CSV as trace=FILE");
        err = read_value(&r, text_trimmed(r.line), &column, &delay_ns);
        if (!err)
            err = append(&r, &out->delay_ns, time_ns, delay_ns);
        time_ns += DELAY_STEP_NS;
    }
    if (!err)
        timelines_finish(out, time_ns);
    return err;
}
