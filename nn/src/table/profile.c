/* SPDX-License-Identifier: MIT */
/* Guesses what the columns of a table are.  Only suggestions depend on it, never a trained model.
 */
#include "profile.h"

#include "hints.h"
#include "selection.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    SAMPLE_ROWS = 2048,   /* in which distinct numbers are counted */
    IDENTIFIER_ROWS = 10, /* with fewer, any column may be unique */
    KEY_SMALLEST = 1000,
    YEAR_MIN = 1500,
    YEAR_MAX = 2200
};

static int compare(const void *left, const void *right)
{
    const float a = *(const float *)left, b = *(const float *)right;

    return (a > b) - (a < b);
}

/* "id", "user_id", "PassengerId", but not "acid". */
static bool is_key_name(const char *name)
{
    const size_t len = strlen(name);

    if (nn_cell_is_in(nn_cell_of(name),
                      "id\nindex\nidx\nkey\nno\nno.\nnr\nrow\nrowid\nrownames\nid number\n#"))
        return true;
    return len > 2 && nn_cell_is_in(nn_cell_of(name + len - 2), "id") &&
           (strchr(" _-.", name[len - 3]) || (name[len - 2] == 'I' && name[len - 3] >= 'a'));
}

static void describe_numbers(struct nn_column *out, const struct frame *frame, size_t idx)
{
    const size_t rows = frame->rows < SAMPLE_ROWS ? frame->rows : SAMPLE_ROWS;
    float sample[SAMPLE_ROWS];
    bool whole = true, counts_rows = true;
    size_t count = 0;

    for (size_t i = 0; i < rows; i++) {
        const size_t row = (size_t)nn_order(0, 0, frame->rows, i);
        const float value = frame->cells[row * frame->width + idx];

        counts_rows = counts_rows && value == frame->cells[idx] + (float)row;
        if (isnan(value))
            continue;
        whole = whole && value == floorf(value);
        sample[count++] = value;
    }
    qsort(sample, count, sizeof *sample, compare);
    for (size_t i = 0; i < count; i++)
        out->distinct += i == 0 || sample[i] > sample[i - 1];
    out->kind = frame->columns[idx].numbers == 0 ? NN_COLUMN_BOOLEAN
                : whole                          ? NN_COLUMN_INTEGER
                                                 : NN_COLUMN_REAL;
    if (!whole || count < IDENTIFIER_ROWS || frame->width <= 2)
        return;
    /* Without names, a key is recognized as a first column of large, nearly unique numbers. */
    const bool key = frame->header.present
                         ? is_key_name(nn_frame_name(frame, idx)) && 2 * out->distinct > count
                         : idx == 0 && sample[0] >= KEY_SMALLEST && 10 * out->distinct >= 9 * count;
    /* Consecutive years or ages are measurements. */
    const bool years = sample[0] >= YEAR_MIN && sample[count - 1] <= YEAR_MAX;
    const bool serial =
        sample[0] >= KEY_SMALLEST || frame->cells[idx] == 0 || frame->cells[idx] == 1;
    out->is_identifier = years ? key && frame->header.present : key || (counts_rows && serial);
}

static void describe_text(struct nn_column *out, const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const uint64_t present = frame->rows - column->missing;
    size_t words = 0;

    for (size_t i = 0; i < column->values.count; i++)
        words += !nn_cell_is_number(nn_cell_of(nn_names_at(&column->values, i)));
    out->distinct = column->values.count;
    out->kind = column->numbers >= column->texts ? NN_COLUMN_MIXED : NN_COLUMN_TEXT;
    out->is_identifier = words >= IDENTIFIER_ROWS && !nn_frame_has_units(column) &&
                         (2 * out->distinct > present || out->distinct > NN_CATEGORIES_MAX);
}

static struct nn_column describe(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    struct nn_column out = {.missing = column->missing, .is_answer = column->is_answer};

    if (column->missing == frame->rows || column->type == COLUMN_SKIPPED)
        return out;
    if (column->type == COLUMN_TEXT)
        describe_text(&out, frame, idx);
    else
        describe_numbers(&out, frame, idx);
    out.is_identifier |= idx == 0 && frame->header.has_index;
    return out;
}

static bool may_be_answer(const struct frame *frame, size_t idx, bool classes_only)
{
    if (idx >= frame->width)
        return false;
    const struct nn_column column = describe(frame, idx);
    return !column.is_answer && !column.is_identifier && column.distinct > 1 &&
           (!classes_only || nn_column_has_classes(&column, frame->rows));
}

size_t nn_profile_likely_answer(const struct frame *frame)
{
    static const char *const usual[] = {"label",    "labels",    "target",  "outcome",
                                        "survived", "diagnosis", "species", "class"};
    const size_t first = describe(frame, 0).is_identifier, last = frame->width - 1;

    for (size_t i = 0; i < sizeof usual / sizeof *usual; i++) {
        const size_t idx = nn_names_find(&frame->header.names, usual[i]);

        if (may_be_answer(frame, idx, false))
            return idx;
    }
    if (may_be_answer(frame, last, !frame->header.present))
        return last;
    if (may_be_answer(frame, first, true))
        return first;
    return may_be_answer(frame, last, false)    ? last
           : may_be_answer(frame, first, false) ? first
                                                : NAMES_NONE;
}

/* Parses with every type detected, with units removed, and with the values of mixed columns
 * counted. */
static int parse(struct frame *frame)
{
    bool mixed = false;

    for (size_t i = 0; i < frame->width; i++)
        frame->columns[i].type = COLUMN_AUTO;
    const int err = nn_frame_parse(frame);
    for (size_t i = 0; !err && i < frame->width; i++) {
        struct frame_column *column = &frame->columns[i];

        if (column->type == COLUMN_NUMBER && column->texts > column->malformed &&
            !nn_frame_has_typos(column)) {
            column->type = COLUMN_TEXT;
            mixed = true;
        } else {
            mixed |= nn_frame_take_unit(column);
        }
    }
    return mixed ? nn_frame_parse(frame) : err;
}

static int describe_all(struct nn_profile *out, const struct frame *frame)
{
    const size_t likely = frame->load->source->answers == NN_UNLABELLED
                              ? nn_profile_likely_answer(frame)
                              : NAMES_NONE;
    struct nn_profile profile = {.rows = frame->rows,
                                 .columns = calloc(frame->width + 1, sizeof *profile.columns)};

    if (!profile.columns)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < frame->width; i++) {
        struct nn_column *column = &profile.columns[profile.count++];

        *column = describe(frame, i);
        column->is_answer |= i == likely;
        column->name = strdup(nn_frame_name(frame, i));
        if (!column->name) {
            nn_profile_close(&profile);
            return load_no_memory(frame->load);
        }
    }
    profile.has_error_cells = frame->has_error_cells;
    profile.is_workbook = frame->origin.format == ORIGIN_WORKBOOK;
    profile.is_json = frame->origin.format == ORIGIN_JSON;
    const int err = nn_hints_add(&profile, frame);
    if (err)
        nn_profile_close(&profile);
    else
        *out = profile;
    return err;
}

int nn_profile_table(struct nn_profile *out, const struct load *load)
{
    struct selection selection = {.features = NULL};
    struct frame frame;
    int err = nn_frame_open(&frame, load);

    if (!err)
        err = nn_selection_open(&selection, &frame);
    if (!err)
        err = parse(&frame);
    if (!err)
        err = describe_all(out, &frame);
    if (err)
        err = nn_origin_explain(&frame.origin, err);
    nn_selection_close(&selection);
    nn_frame_close(&frame);
    return err;
}

void nn_profile_close(struct nn_profile *profile)
{
    for (size_t i = 0; i < profile->count; i++)
        free(profile->columns[i].name);
    free(profile->columns);
    *profile = (struct nn_profile){.count = 0};
}
