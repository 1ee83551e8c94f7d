/* SPDX-License-Identifier: MIT */
#include "header.h"

#include "dialect.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NUMBERED_LIKELY = 3, NUMBERED_CERTAIN = 6 }; /* length of a sequence 0,1,2 ... */

/* How the first record compares with those below it. */
struct evidence {
    size_t text;             /* text above a numeric column */
    size_t numbers;          /* numbers in the record */
    size_t sequence;         /* leading cells that count 0,1,2 ..., if no other cell is a number */
    bool recurs;             /* one of its texts recurs in its column */
    bool fractions;          /* the sequence stands above something other than integers */
    size_t counted;          /* rows whose first cell is their number, from 0 */
    bool measured;           /* the first column has fractions, so it is not a row index */
    size_t integers, floats; /* numbers below the record, by how they are written */
};

static size_t sequence_len(const struct record *first)
{
    const size_t from = !nn_cell_is_number(first->cells[0]);
    size_t len = 0;
    char text[24];

    for (; from + len < first->used; len++) {
        snprintf(text, sizeof text, "%zu", len);
        if (!nn_cell_is_in(first->cells[from + len], text))
            break;
    }
    return len == nn_record_numbers(first) ? len : 0;
}

/* In training data, error cells are missing only with errors_missing. */
static bool is_missing(const struct load *load, struct cell cell)
{
    const bool errors = load->options->errors_missing ||
                        (load->source->answers == NN_UNLABELLED && !load->is_matrix);

    return nn_cell_is_missing(cell, load->options->csv.missing, true) ||
           (errors && nn_cell_is_error(cell, true));
}

static void count_notation(struct evidence *evidence, struct cell cell)
{
    bool is_float = false;

    if (!nn_cell_is_number(cell))
        return;
    for (size_t i = 0; i < cell.len; i++)
        is_float |= strchr(".,eE", cell.at[i]) != NULL;
    evidence->floats += is_float;
    evidence->integers += !is_float;
}

static int gather(struct evidence *out, const struct load *load, const struct record *first,
                  struct csv below)
{
    int *balance = calloc(first->count, sizeof *balance); /* values minus texts */
    struct record row = {.count = 0};
    double value;

    *out = (struct evidence){.numbers = nn_record_numbers(first), .sequence = sequence_len(first)};
    if (!balance)
        return load_no_memory(load);
    for (size_t rows = 0; rows < DIALECT_SAMPLE_ROWS &&
                          rows * first->count < DIALECT_SAMPLE_CELLS && nn_csv_next(&below, &row);
         rows++) {
        const bool numeric = nn_cell_number(row.cells[0], '.', &value) != NUMBER_NONE;

        out->counted += numeric && out->counted == rows && value == (double)rows;
        out->measured |= numeric && value > floor(value);
        for (size_t i = 0; i < first->used && i < row.used; i++) {
            const struct cell cell = row.cells[i], top = first->cells[i];

            if (is_missing(load, cell))
                continue;
            count_notation(out, cell);
            /* Above booleans, "no" is a value; above numbers, it is a name. */
            balance[i] +=
                (nn_cell_boolean(top) < 0 ? cell_is_value(cell) : nn_cell_is_number(cell)) ? 1 : -1;
            out->recurs |= cell.len == top.len && memcmp(cell.at, top.at, top.len) == 0;
            out->fractions |=
                nn_cell_is_number(top) && nn_cell_number(cell, '.', &value) != NUMBER_WHOLE;
        }
    }
    for (size_t i = 0; i < first->used; i++)
        out->text += balance[i] > 0 && !nn_cell_is_number(first->cells[i]) &&
                     !is_missing(load, first->cells[i]);
    nn_record_close(&row);
    free(balance);
    return NN_OK;
}

/* Does it repeat the training file's header?  Numbers count only if every cell is a known name. */
static bool has_known_names(const struct nn_schema *schema, const struct record *first)
{
    const size_t most = first->used < schema->names.count ? first->used : schema->names.count;
    struct names seen = {.count = 0};
    char text[CELL_TEXT_MAX];
    size_t words = 0;

    for (size_t i = 0; schema->has_header && i < first->used; i++) {
        const bool number = nn_cell_is_number(first->cells[i]);

        if ((number ? nn_names_find_exact : nn_names_find)(
                &schema->names, nn_cell_text(first->cells[i], text)) == NAMES_NONE)
            continue;
        words += !number;
        nn_names_add(&seen, text);
    }
    const bool known = 2 * words > most || seen.count == first->used;
    nn_names_close(&seen);
    return known;
}

/* "#3" is 3; anything else is 0. */
static size_t position_of(const char *name)
{
    char *end;

    if (name[0] != '#' || name[1] < '1' || name[1] > '9')
        return 0;
    const size_t position = strtoul(name + 1, &end, 10);
    return *end == '\0' ? position : 0;
}

static bool names_its_answers(const struct nn_source *source)
{
    const char *columns = source->columns;

    return source->answers != NN_UNLABELLED && strcmp(columns, "first") != 0 &&
           strcmp(columns, "last") != 0 && columns[0] != '#';
}

/* A matrix must not lose a row to a typing error, so "1,2O,3" fails as a row of data. */
static bool is_mistyped_row(const struct record *first, const struct evidence *evidence)
{
    const struct cell cell = first->cells[0];

    return evidence->text > 0 &&
           (evidence->numbers > 0 || (first->used == 1 && strchr("+-.0123456789", cell.at[0])));
}

static void warn_of_guess(const struct load *load, uint64_t line, const char *doubt, bool header)
{
    char remedy[64] = "";

    if (load->header_option)
        snprintf(remedy, sizeof remedy, " (use %s yes or no)", load->header_option);
    nn_note_warning(load->notes, load->path, "line %" PRIu64 " %s; it was read as %s%s", line,
                    doubt, header ? "a header" : "a row of data",
                    load->is_matrix ? remedy : " (set data.csv.header to yes or no)");
}

/* A matrix may well begin with 0,1,2, so only a long count above a different notation is a header,
 * and only if the user can overrule the guess. */
static bool is_numbered_header(const struct load *load, const struct evidence *evidence)
{
    if (!load->is_matrix)
        return evidence->sequence >= (evidence->fractions ? NUMBERED_LIKELY : NUMBERED_CERTAIN);
    return load->header_option && evidence->sequence >= NUMBERED_CERTAIN && evidence->floats > 0 &&
           evidence->integers == 0;
}

/* For a model that was trained without a header, a word among numbers is a missing value, so that
 * alone makes no header.  A header would have no number, gap or category. */
static bool is_trained_row(const struct load *load, const struct record *first,
                           const struct evidence *evidence)
{
    const struct nn_schema *schema = load->schema;
    const bool has_gap = first->used < first->count && first->used < schema_feature_columns(schema);

    return schema->names.count > 0 && !schema->has_header && evidence->text > 0 &&
           (evidence->numbers > evidence->sequence || has_gap || evidence->recurs);
}

static bool is_header(const struct load *load, const struct record *first,
                      const struct evidence *evidence)
{
    const bool known = names_its_answers(load->source) || has_known_names(load->schema, first);
    const char *doubt;
    bool header;

    if (load->options->csv.header != NN_HEADER_AUTO)
        return load->options->csv.header == NN_HEADER_YES;
    if (load->is_matrix && is_mistyped_row(first, evidence))
        return false;
    if (!known && is_trained_row(load, first, evidence))
        return false;
    if ((known && evidence->numbers < first->used) ||
        (evidence->text > 0 && evidence->numbers == evidence->sequence && evidence->numbers != 1))
        return true;
    if (known || evidence->text > 0) {
        header = true;
        doubt = known ? "has only numbers, but they are used as column names"
                      : "mixes numbers with text above a numeric column";
    } else if (first->cells[0].len == 0 && evidence->counted >= NUMBERED_CERTAIN) {
        header = true;
        doubt = "starts with an empty cell above a row index";
    } else if (evidence->sequence >= 2 && (first->cells[0].len > 0 || !evidence->measured)) {
        header = is_numbered_header(load, evidence);
        header = header || (first->cells[0].len == 0 && evidence->sequence + 1 == first->used);
        doubt = "counts 0,1,... like pandas' default column names";
    } else if (load->is_matrix && first->used == 1 && evidence->sequence == 1) {
        header = false;
        doubt = "is 0 like pandas' default column name";
    } else if (evidence->numbers > 0) {
        return false;
    } else {
        header = !evidence->recurs && load->schema->names.count == 0;
        doubt = "is text like the rows below it";
    }
    warn_of_guess(load, first->line, doubt, header);
    return header;
}

/* record NULL: no names.  The first `shift` columns have none either. */
static int take_names(struct header *header, const struct load *load, const struct record *record,
                      size_t shift, size_t count)
{
    char name[CELL_TEXT_MAX + 24];

    /* A name may also be a duplicate, and its column gets a state. */
    if (load_reserve(load, 2 * count * LOAD_NAME_BYTES) < 0)
        return NN_ENOMEM;
    header->present = record != NULL;
    header->has_index = record && (shift > 0 || record->cells[0].len == 0 ||
                                   nn_cell_is_in(record->cells[0], "Unnamed: 0"));
    for (size_t i = 0; i < count; i++) {
        name[0] = '\0';
        if (record && i >= shift)
            nn_cell_text(record->cells[i - shift], name);
        for (char *c = name; *c; c++)
            *c = (unsigned char)*c < ' ' || *c == '\x7f' ? ' ' : *c;
        const bool taken = nn_names_find_exact(&header->names, name) != NAMES_NONE;
        const size_t len = strlen(name);

        if (taken && nn_names_add(&header->duplicates, name) == NAMES_NONE)
            return NN_ENOMEM;
        for (size_t n = i + 1; !name[0] || nn_names_find_exact(&header->names, name) != NAMES_NONE;
             n += count)
            snprintf(name + len, sizeof name - len, "#%zu", n);
        if (nn_names_add(&header->names, name) == NAMES_NONE)
            return NN_ENOMEM;
    }
    return NN_OK;
}

/* numpy.savetxt writes its header as a comment. */
static bool read_comment(struct csv csv, const struct record *first, size_t count,
                         struct record *out)
{
    csv.at = csv.comment;
    csv.end = first->start;
    return csv.at && nn_csv_next(&csv, out) && out->used == count && nn_record_numbers(out) < count;
}

/* R's write.table gives its quoted row names no header cell. */
static bool has_row_names(struct csv below, const struct record *first, struct record *row)
{
    return nn_csv_next(&below, row) && row->used == first->count + 1 && row->cells[0].quoted;
}

static int choose_names(struct header *header, const struct load *load, struct csv *csv,
                        size_t width, struct record records[2])
{
    struct record *first = &records[0], *other = &records[1];
    struct csv below = *csv;
    struct evidence evidence;

    if (!nn_csv_next(&below, first))
        return first->fault ? nn_load_fail_at(load, first->line, 1, "%s", first->fault)
                            : nn_load_fail(load, "has no rows");
    /* An empty last column is not a trailing separator if the model needs it. */
    const size_t needed = schema_feature_columns(load->schema);
    if (width < needed && needed <= first->count)
        width = needed;
    const size_t count = width > first->used && width <= first->count ? width : first->used;
    int err = gather(&evidence, load, first, below);
    if (err)
        return err;
    const bool is_declared = load->options->csv.header == NN_HEADER_NO ||
                             (load->is_matrix && load->options->csv.header == NN_HEADER_YES);
    if (nn_dialect_has_row_names(load, *csv, other)) {
        *csv = below;
        err = take_names(header, load, first, 1, first->count + 1);
    } else if (!is_declared && evidence.text == 0 && (evidence.numbers > 0 || evidence.recurs) &&
               read_comment(below, first, count, other)) {
        nn_note(load->notes, load->path,
                "column names were taken from the comment above line %" PRIu64, first->line);
        csv->at = first->start;
        csv->line = first->line;
        err = take_names(header, load, other, 0, count);
    } else if (is_header(load, first, &evidence)) {
        const size_t shift = has_row_names(below, first, other);

        *csv = below;
        header->numbered = evidence.sequence >= 2;
        header->could_be_data = evidence.numbers == first->used;
        err = take_names(header, load, first, shift, count + shift);
    } else {
        err = take_names(header, load, NULL, 0, count);
    }
    return err ? load_no_memory(load) : NN_OK;
}

int nn_header_read(struct header *header, const struct load *load, struct csv *csv, size_t width)
{
    struct record records[2] = {{.count = 0}, {.count = 0}};
    const int err = choose_names(header, load, csv, width, records);

    nn_record_close(&records[0]);
    nn_record_close(&records[1]);
    return err;
}

void nn_header_close(struct header *header)
{
    nn_names_close(&header->names);
    nn_names_close(&header->duplicates);
}

bool nn_header_continues_index(const struct header *header, size_t idx)
{
    for (size_t i = 1; i <= idx; i++)
        if (position_of(nn_names_at(&header->names, i)) != i + 1)
            return false;
    return idx > 0 && header->has_index;
}

size_t nn_header_find(const struct header *header, const char *name)
{
    const size_t idx = nn_names_find(&header->names, name), position = position_of(name);

    return idx == NAMES_NONE && position > 0 && position <= header->names.count ? position - 1
                                                                                : idx;
}
