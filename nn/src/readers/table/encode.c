/* SPDX-License-Identifier: MIT */
/* Checks the selected columns of a table and encodes them as samples. */
#include "encode.h"

#include "../data/classes.h"
#include "../data/layout.h"
#include "../data/unusable.h"
#include "../text/date.h"
#include "extent.h"
#include "fields.h"
#include "hints.h"
#include "profile.h"
#include "selection.h"
#include "site_table.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OR_OTHER_MARK " or has a different decimal mark than the other numbers"

static float *cell_at(const struct frame *frame, size_t row, size_t column)
{
    return &frame->cells[row * frame->width + column];
}

int nn_encode_check_cells(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const struct load *load = frame->load;
    const char *problem = "is not a number";
    char text[UNIT_BYTES_MAX + 64];

    if (column->type == COLUMN_SKIPPED)
        return NN_OK;
    if (column->missing > 0 &&
        (load->options->refuse_missing || (!load->fit && load->schema->features.count == 0)))
        return nn_frame_fail(frame, column->first_missing, idx, "is a missing value");
    if (column->overflowed) {
        return nn_load_fail(
            load,
            "column '%.60s' has more than %d distinct values, which is the limit; to "
            "predict a number, use target instead of label",
            nn_frame_name(frame, idx), NN_CLASSES_MAX);
    }
    if (column->type == COLUMN_TEXT) {
        if (load->fit && column->is_answer && nn_frame_has_typos(column) && column->texts == 1)
            return nn_frame_fail(frame, column->first_text, idx,
                                 "is not a number, unlike the other labels");
        return NN_OK;
    }
    snprintf(text, sizeof text, "is not a number in '%s', the unit of the training data",
             column->unit + (column->unit[0] == ' '));
    if (column->malformed > 0 && column->malformed == column->texts)
        problem = load->is_f64 ? "is outside the float64 range" OR_OTHER_MARK
                               : "is outside the float32 range" OR_OTHER_MARK;
    else if (column->unit[0])
        problem = text;
    else if (load->is_matrix && frame->header.present && column->numbers == 0 && idx == 0)
        problem = "is not a number; to leave out a first column of labels, delete its name from "
                  "the header";
    else if (load->is_matrix && column->numbers == 0)
        problem = "is not a number; save the table without this column";
    else if (load->fit && column->is_answer)
        problem = "is not a number; to predict classes, use label instead of target";
    else if (load->fit)
        problem = "is not a number; correct it, or see data.csv.missing, data.columns.categorical "
                  "and data.columns.drop";
    if (column->texts > 0)
        return nn_frame_fail(frame, column->first_text, idx, problem);
    if (column->booleans > 0 && column->is_not_binary)
        return nn_frame_fail(frame, column->first_boolean, idx, problem);
    return NN_OK;
}

/* Among numbers other than 0 and 1, yes and no are words like any other. */
static bool has_boolean_words(const struct frame *frame, size_t idx,
                              const struct schema_column *trained)
{
    if (frame->load->fit || !trained || !trained->has_range)
        return frame->columns[idx].is_not_binary;
    return (trained->low != 0 && trained->low != 1) || (trained->high != 0 && trained->high != 1);
}

static bool is_first_unique(const struct frame *frame, size_t idx)
{
    for (size_t row = 1; row < frame->rows; row++) {
        if (*cell_at(frame, row, idx) == *cell_at(frame, 0, idx))
            return false;
    }
    return !isnan(*cell_at(frame, 0, idx));
}

/* Units below the names: the first row has no number, and several words among numbers.  A label
 * that no other row has counts as one of them. */
static bool has_second_header(const struct frame *frame)
{
    size_t words = 0;

    for (size_t i = 0; i < frame->width; i++) {
        const struct frame_column *column = &frame->columns[i];

        if (column->type == COLUMN_NUMBER && !isnan(*cell_at(frame, 0, i)))
            return false;
        words += column->type == COLUMN_NUMBER && column->texts > 0 && column->first_text == 0;
        words += column->type == COLUMN_TEXT && column->is_answer && is_first_unique(frame, i);
    }
    return words > 1 && frame->header.present;
}

/* A numeric column whose words become gaps. */
struct wordy_column {
    size_t idx;
    const struct schema_column *trained; /* NULL: it is a target */
    struct names seen;
    bool takes_booleans;
    bool has_other_unit; /* in the row `other_unit_row`, where its reading ends */
    size_t other_unit_row;
};

/* Of the words that the model would learn from there may be only a few.  false: the column has none
 * to take. */
static bool open_wordy(struct wordy_column *out, struct frame *frame, size_t idx,
                       const struct schema_column *trained)
{
    const struct load *load = frame->load;
    struct frame_column *column = &frame->columns[idx];
    const bool is_new = trained && !unusable_is_training(load);
    const bool takes_booleans = column->booleans > 0 && has_boolean_words(frame, idx, trained);
    const struct frame_column counts = {
        .numbers = column->numbers + (takes_booleans ? 0 : column->booleans),
        .texts = column->texts + (takes_booleans ? column->booleans : 0)};

    if (column->type != COLUMN_NUMBER ||
        (counts.texts == 0 && !(column->booleans > 0 && column->is_not_binary)) ||
        load->options->refuse_missing || (!load->fit && load->schema->features.count == 0) ||
        (!is_new && (column->malformed > 0 || !nn_frame_has_typos(&counts))))
        return false;
    *out = (struct wordy_column){idx, trained, .takes_booleans = takes_booleans};
    column->unknowns.known = counts.numbers;
    return true;
}

static void close_wordy(struct wordy_column *wordy, struct frame *frame)
{
    struct frame_column *column = &frame->columns[wordy->idx];

    nn_names_close(&wordy->seen);
    column->first_text = wordy->other_unit_row;
    column->texts = wordy->has_other_unit;
    column->malformed = 0;
    column->booleans = 0;
}

/* false: the cell is no word. */
static bool take_word(struct wordy_column *wordy, struct frame *frame,
                      const struct frame_walk *walk)
{
    struct frame_column *column = &frame->columns[wordy->idx];
    float *value = cell_at(frame, walk->row, wordy->idx);
    char text[CELL_TEXT_MAX];

    if (wordy->has_other_unit || !(isnan(*value) || wordy->takes_booleans))
        return false;
    const struct cell cell = nn_frame_cell(frame, &walk->record, wordy->idx);
    if (isnan(*value) ? nn_cell_is_missing(cell, frame->load->options->csv.missing, true) ||
                            nn_cell_is_error(cell, true)
                      : nn_cell_boolean(cell) < 0)
        return false;
    *value = NAN;
    nn_unusable_add(&column->unknowns, &wordy->seen, frame->load, wordy->trained, cell);
    wordy->has_other_unit = column->unit[0] && strchr("+-.0123456789", cell.at[0]) &&
                            !nn_frame_is_word(nn_cell_text(cell, text));
    wordy->other_unit_row = walk->row;
    return true;
}

/* Makes gaps of the words in numeric columns.  What remains is left to nn_encode_check_cells. */
static int take_words(struct frame *frame, const struct selection *selection)
{
    struct wordy_column *columns =
        calloc(selection->feature_count + selection->answer_count + 1, sizeof *columns);
    struct frame_walk walk = nn_frame_walk(frame);
    size_t count = 0;
    int err = NN_OK;

    if (!columns)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < selection->feature_count; i++)
        count += open_wordy(&columns[count], frame, selection->features[i].column,
                            selection->features[i].trained);
    for (size_t i = 0; i < selection->answer_count; i++)
        count += open_wordy(&columns[count], frame, selection->answers[i], NULL);
    while (!err && count > 0 && nn_frame_step(&walk)) {
        size_t first = NAMES_NONE;

        for (size_t i = count; i-- > 0;)
            first = take_word(&columns[i], frame, &walk) ? columns[i].idx : first;
        if (first != NAMES_NONE &&
            (nn_frame_repeats_header(frame, &walk.record) ||
             (walk.row == 0 && unusable_is_training(frame->load) && has_second_header(frame))))
            err = nn_frame_fail(frame, walk.row, first,
                                "is not a number; if its row is a second header, remove that row "
                                "or see data.csv.skip_lines");
    }
    nn_record_close(&walk.record);
    for (size_t i = 0; i < count; i++)
        close_wordy(&columns[i], frame);
    free(columns);
    return err;
}

static int check_answer_varies(const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const char *key = load->source->answers == NN_LABELS ? "label" : "target";
    float first = NAN;

    if (frame->rows < 2 || frame->rows == load->source->limit)
        return NN_OK;
    for (size_t row = 0; row < frame->rows; row++) {
        const float value = *cell_at(frame, row, idx);

        if (islessgreater(value, first))
            return NN_OK;
        first = isnan(first) ? value : first;
    }
    if (isnan(first))
        return nn_load_fail(load, "the %s column '%.60s' is empty", key, nn_frame_name(frame, idx));
    const size_t likely = nn_profile_likely_answer(frame);
    if (likely == NAMES_NONE) {
        return nn_load_fail(
            load,
            "the %s column '%.60s' has the same value in every row; set data.train.%s "
            "to a different column",
            key, nn_frame_name(frame, idx), key);
    }
    return nn_load_fail(
        load,
        "the %s column '%.60s' has the same value in every row; did you mean '%.60s'? "
        "Set data.train.%s",
        key, nn_frame_name(frame, idx), nn_frame_name(frame, likely), key);
}

/* Catches a wrong default even where the last column is not quite constant. */
static void check_default_label(const struct frame *frame)
{
    const struct load *load = frame->load;
    const size_t idx = nn_names_find(&frame->header.names, "label");

    if (strcmp(load->source->columns, "last") == 0 && idx != NAMES_NONE &&
        !frame->columns[idx].is_answer && frame->columns[idx].type != COLUMN_SKIPPED) {
        nn_note_warning(load->notes, load->path,
                        "the model learns the last column, and column '%s' is a feature; check "
                        "data.train.label",
                        nn_frame_name(frame, idx));
    }
}

/* Replaces a text column's codes with map[code].  Returns how many cells had no entry. */
static uint64_t recode(struct frame *frame, size_t idx, const size_t *map, float none)
{
    uint64_t unknown = 0;

    for (size_t row = 0; row < frame->rows; row++) {
        float *cell = cell_at(frame, row, idx);

        if (isnan(*cell))
            continue;
        const size_t code = map[(size_t)*cell];
        unknown += code == NAMES_NONE;
        *cell = code == NAMES_NONE ? none : (float)code;
    }
    return unknown;
}

static int recode_labels(struct frame *frame, size_t idx)
{
    struct class_map map;
    size_t row = 0;
    int err = nn_classes_map(&map, frame->load, &frame->columns[idx].values, frame->rows,
                             frame->columns[idx].is_listed);

    if (!err)
        recode(frame, idx, map.classes, NAN);
    if (err && map.bad != NAMES_NONE) {
        while (*cell_at(frame, row, idx) != (float)map.bad)
            row++;
        err = nn_frame_fail(frame, row, idx, map.problem);
    }
    free(map.classes);
    return err;
}

/* Among a few common categories, one that occurs once is usually a typing error. */
static void warn_of_rare_category(const struct frame *frame, size_t idx)
{
    enum { FEW = 8, ROWS_EACH = 8 };
    const struct names *values = &frame->columns[idx].values;
    size_t counts[FEW] = {0};

    if (values->count > FEW || frame->rows < ROWS_EACH * values->count)
        return;
    for (size_t row = 0; row < frame->rows; row++) {
        if (!isnan(*cell_at(frame, row, idx)))
            counts[(size_t)*cell_at(frame, row, idx)]++;
    }
    for (size_t i = 0; i < FEW; i++) {
        if (counts[i] == 1) {
            nn_note_warning(frame->load->notes, frame->load->path,
                            "'%s' occurs only once in column '%s'; check its spelling",
                            nn_names_at(values, i), nn_frame_name(frame, idx));
            return;
        }
    }
}

static int refuse_category(const struct frame *frame, const struct feature *feature,
                           const char *value)
{
    const struct load *load = frame->load;
    char shown[NAMES_SHOWN_MAX];
    size_t idx = 0;

    while (&load->schema->columns[idx].categories != feature->categories)
        idx++;
    nn_names_show(feature->categories, shown);
    file_fail(load->mismatch, NN_EFORMAT, "unknown category",
              "a value in column '%.60s' is none of: %s", nn_names_at(&load->schema->names, idx),
              shown);
    return nn_load_fail(load, "'%.60s' in column '%.60s' is not a category of the run (%s)", value,
                        nn_frame_name(frame, feature->column), shown);
}

static int recode_categories(struct frame *frame, const struct feature *feature)
{
    const struct load *load = frame->load;
    const struct names *values = &frame->columns[feature->column].values;
    size_t *map = calloc(values->count + 1, sizeof *map);
    struct frame_column *column = &frame->columns[feature->column];
    struct unknowns *unknowns = &column->unknowns;
    const char *example = "";
    const bool marks_none = load->schema->is_robust && !feature->trained->marks_unseen;

    if (!map)
        return load_no_memory(load);
    for (size_t i = values->count; i-- > 0;) {
        map[i] = nn_names_find(feature->categories, nn_names_at(values, i));
        example = map[i] == NAMES_NONE ? nn_names_at(values, i) : example;
        unknowns->distinct += map[i] == NAMES_NONE;
    }
    if (load->fit)
        warn_of_rare_category(frame, feature->column);
    const uint64_t unknown = recode(frame, feature->column, map, marks_none ? FIELD_NONE : NAN);
    free(map);
    unknowns->cells = load->fit ? 0 : unknown;
    unknowns->known = frame->rows - column->missing - unknown;
    snprintf(unknowns->example, sizeof unknowns->example, "%.40s", example);
    /* Another constant, such as a year or a site, may change without harm. */
    if (unknown > 0 && feature->categories->count == 1 && unusable_is_checked(load) &&
        nn_hints_is_unit_name(nn_frame_name(frame, feature->column))) {
        return nn_load_fail(load,
                            "column '%.60s' has '%.60s', but training had only '%.60s'; convert "
                            "the rows to that unit" UNUSABLE_REMEDY,
                            nn_frame_name(frame, feature->column), example,
                            nn_names_at(feature->categories, 0));
    }
    if (feature->trained->is_open)
        return NN_OK;
    if (unknown > 0 && load->mismatch)
        return refuse_category(frame, feature, example);
    if (unknown > 0 && load->options->refuse_missing)
        return nn_load_fail(load, "'%.60s' in column '%.60s' was not seen in training", example,
                            nn_frame_name(frame, feature->column));
    return NN_OK;
}

/* A workbook or data frame holds 12% as 0.12 and money as a plain number, so a lack of a sign is no
 * contradiction. */
static int check_symbol(const struct frame *frame, const struct feature *feature,
                        const char *symbol)
{
    const struct schema_column *trained = feature->trained;

    if (!trained || strcmp(symbol, trained->unit) == 0 || strstr(trained->symbols, symbol))
        return NN_OK;
    const bool had_no_fractions =
        trained->has_range && nn_schema_undo_log(trained, trained->high) > 2;
    if (!trained->unit[0] && !(*symbol == '%' && had_no_fractions))
        return NN_OK;
    return nn_unusable_report(
        frame->load, true, "column '%.60s' has the unit %s, but training had %s",
        nn_frame_name(frame, feature->column), symbol,
        trained->unit[0] ? trained->unit + (trained->unit[0] == ' ') : "none");
}

/* pandas writes a duration to a workbook as a plain number of days, but a frame gives seconds.
 * Values that small are not far outside the training range. */
static int check_days(const struct frame *frame, size_t idx, const struct field *field)
{
    enum { SMALLER_MIN = 1000 };
    const struct schema_column *trained = field->column;
    double sum = 0, largest = 0;
    uint64_t sizes = 0;

    if (trained->role != ROLE_NUMBER || !trained->has_range || !field->moments)
        return NN_OK;
    for (size_t row = 0; row < frame->rows; row++) {
        const double value = (double)*cell_at(frame, row, idx);

        sum += isnan(value) ? 0 : value;
        sizes += fabs(value) > 0;
        largest = fmax(largest, fabs(value));
    }
    const double seconds = DATE_DAY_SECONDS * sum / (double)frame->columns[idx].numbers;
    const bool was_seen = trained->has_extent && (largest >= trained->extent.small ||
                                                  sizes <= trained->extent.small_count);
    if (largest > 0 && !was_seen &&
        SMALLER_MIN * largest < nn_schema_undo_log(trained, field->moments->mean) &&
        seconds <= nn_schema_undo_log(trained, trained->high)) {
        return nn_unusable_report(
            frame->load, true,
            "column '%.60s' seems to hold days where training had seconds, as pandas "
            "writes durations to a workbook; if so, multiply it by 86400",
            nn_frame_name(frame, idx));
    }
    return NN_OK;
}

static int check_durations(const struct frame *frame, const struct selection *selection,
                           size_t inputs)
{
    const struct nn_schema *schema = frame->load->schema;
    struct layout layout;
    const bool has_layout =
        nn_layout_open(&layout, schema, schema->is_robust ? nn_layout_width(schema, 1) : inputs) ==
        NN_OK;
    int err = NN_OK;

    for (size_t i = 0; has_layout && !err && i < layout.count; i++)
        err = check_days(frame, selection->features[i].column, &layout.fields[i]);
    nn_layout_close(&layout);
    return err;
}

/* For a table that a trained schema reads. */
static int check_units(const struct frame *frame, const struct selection *selection, size_t inputs)
{
    int err = NN_OK;

    for (size_t i = 0; !err && i < selection->feature_count; i++) {
        const char *rest = frame->columns[selection->features[i].column].symbols, *symbol;

        for (; !err && (symbol = nn_cell_symbol(nn_cell_of(rest))); rest += strlen(symbol))
            err = check_symbol(frame, &selection->features[i], symbol);
    }
    if (!err && frame->origin.format == ORIGIN_WORKBOOK)
        err = check_durations(frame, selection, inputs);
    return err;
}

/* NA may be Namibia, unless the file also writes markers among its numbers. */
static void name_missing_categories(const struct frame *frame)
{
    const struct load *load = frame->load;
    struct names columns = {.count = 0};
    bool is_convention = load->options->csv.missing && *load->options->csv.missing;

    for (size_t i = 0; i < frame->width; i++) {
        const struct frame_column *column = &frame->columns[i];

        is_convention |= column->type == COLUMN_NUMBER && column->markers > 0;
        if (column->type == COLUMN_TEXT && column->markers > 0 && !column->is_answer)
            nn_names_add(&columns, nn_frame_name(frame, i));
    }
    if (!is_convention) {
        nn_note_names(load->notes, load->path, true,
                      "NA, NaN or null counts as missing, unless data.csv.missing lists other "
                      "markers, in the text columns",
                      &columns);
    }
    nn_names_close(&columns);
}

/* One line counts the values that were filled in. */
static void count_missing(const struct frame *frame, const struct selection *selection)
{
    enum { LIST_MAX = 256, ITEM_MAX = 72 };
    const struct load *load = frame->load;
    char list[LIST_MAX] = "", example[128] = "";
    uint64_t missing = 0;
    size_t len = 0;

    for (size_t i = 0; i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];
        const struct frame_column *column = &frame->columns[feature->column];
        const char *name = nn_frame_name(frame, feature->column);
        const uint64_t count = column->missing + column->unknowns.cells;

        missing += count;
        if (count > 0 && len + ITEM_MAX < LIST_MAX)
            len += (size_t)snprintf(list + len, ITEM_MAX, "%s%.40s (%" PRIu64 ")", len ? ", " : "",
                                    name, count);
        else if (count > 0)
            snprintf(list + len, LIST_MAX - len, ", ...");
        if (column->unknowns.cells > 0 && !example[0] &&
            !(feature->trained && feature->trained->is_open))
            snprintf(example, sizeof example, "; unknown values such as '%s' in '%.30s' count too",
                     column->unknowns.example, name);
    }
    if (missing > 0) {
        (example[0] ? nn_note_warning : nn_note)(
            load->notes, load->path, "imputed %" PRIu64 " missing value%s%s: %s%s", missing,
            plural(missing), load->schema->is_robust ? "" : " with the training mean", list,
            example);
    }
}

static void summarize(const struct frame *frame, const struct selection *selection)
{
    const struct load *load = frame->load;
    struct names categorical = {.count = 0};
    char text[CELL_TEXT_MAX + 64];

    for (size_t i = 0; i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];
        const struct frame_column *column = &frame->columns[feature->column];
        const char *name = nn_frame_name(frame, feature->column);

        if (column->missing == frame->rows && (load->fit || load->mismatch)) {
            nn_note_warning(load->notes, load->path,
                            "column '%s' is empty; a model that never sees its values predicts "
                            "badly when it has them (see data.columns.drop)",
                            name);
        }
        if (feature->categories &&
            snprintf(text, sizeof text, "%s (%zu)", name, feature->categories->count) > 0)
            nn_names_add(&categorical, text);
    }
    if (load->fit && categorical.count > 0)
        nn_note(load->notes, load->path, "categorical columns: %s",
                nn_names_show(&categorical, text));
    nn_names_close(&categorical);
}

/* Training keeps their number, and later data is judged by it. */
static int settle_unknowns(const struct frame *frame, const struct selection *selection)
{
    const struct load *load = frame->load;
    int err = NN_OK;

    for (size_t i = 0; !err && i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];
        const struct unknowns *unknowns = &frame->columns[feature->column].unknowns;

        if (load->fit)
            load->fit->columns[feature->column].unknown = unknowns->distinct;
        else if (feature->trained)
            err = nn_unusable_check_unknowns(load, nn_frame_name(frame, feature->column),
                                             feature->trained, unknowns);
    }
    if (!err)
        count_missing(frame, selection);
    return err;
}

static void encode_row(const struct selection *selection, const float *row, float *to)
{
    for (size_t i = 0; i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];
        const size_t width = feature->categories ? schema_category_width(feature->categories) : 1;
        const float value = row[feature->column];

        for (size_t k = 0; k < width; k++)
            *to++ = width == 1 || isnan(value) ? value : (float)(value == (float)k);
    }
}

/* false: one is missing. */
static bool encode_answers(struct nn_dataset *data, const struct selection *selection,
                           const float *row)
{
    for (size_t i = 0; i < selection->answer_count; i++) {
        const float value = row[selection->answers[i]];

        if (isnan(value))
            return false;
        if (data->targets > 0)
            dataset_targets(data)[data->count * data->targets + i] = value;
        else
            dataset_labels(data)[data->count] = (uint32_t)value;
    }
    return true;
}

/* Writes the items of a JSON list: the usual markers that the table has, except for `labels`. */
static void list_other_markers(const struct frame *frame, const struct names *labels, char *out,
                               size_t capacity)
{
    struct frame_walk walk = nn_frame_walk(frame);
    struct names others = {.count = 0};
    char text[CELL_TEXT_MAX];

    while (nn_frame_step(&walk)) {
        for (size_t idx = 0; idx < frame->width; idx++) {
            const struct cell cell = walk.record.cells[idx]; /* no number is a usual marker */
            const bool is_numeric = frame->columns[idx].type == COLUMN_NUMBER;

            if (cell.len > 0 && nn_cell_is_missing(cell, NULL, is_numeric) &&
                nn_names_find(labels, nn_cell_text(cell, text)) == NAMES_NONE)
                nn_names_add(&others, text);
        }
    }
    nn_record_close(&walk.record);
    snprintf(out, capacity, "\"\"");
    for (size_t i = 0; i < others.count; i++) {
        const char *marker = nn_names_at(&others, i);
        const size_t len = strlen(out);

        snprintf(out + len, capacity - len, ",\"%s%s\"", marker[0] == '\\' ? "\\" : "", marker);
    }
    nn_names_close(&others);
}

/* Does the file also write one of these markers among its numbers? */
static bool is_convention(const struct frame *frame, const struct names *markers)
{
    struct frame_walk walk = nn_frame_walk(frame);
    char text[CELL_TEXT_MAX];
    bool found = false;

    while (!found && nn_frame_step(&walk)) {
        for (size_t idx = 0; idx < frame->width; idx++) {
            found |=
                frame->columns[idx].type == COLUMN_NUMBER && frame->columns[idx].markers > 0 &&
                nn_names_find(markers, nn_cell_text(walk.record.cells[idx], text)) != NAMES_NONE;
        }
    }
    nn_record_close(&walk.record);
    return found;
}

/* A category NA, such as Namibia, stays apart from the others as their only gap.  Beside blank
 * cells it would merge with those.  NULL beside blanks is usual, and no category. */
static int check_missing_category(const struct frame *frame, size_t idx)
{
    enum { ROWS_MIN = 5 };
    const struct frame_column *column = &frame->columns[idx];
    const char *given = frame->load->options->csv.missing;
    struct frame_walk walk = nn_frame_walk(frame);
    struct names markers = {.count = 0};
    char text[CELL_TEXT_MAX], others[128], all[128];
    uint64_t rows = 0, blanks = 0;
    int err = NN_OK;

    if (!load_refuses_doubts(frame->load) || (given && *given) || column->markers < ROWS_MIN ||
        column->markers == column->missing)
        return NN_OK;
    while (nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        blanks += cell.len == 0;
        if (nn_cell_is_in(cell, "NA")) {
            nn_names_add(&markers, nn_cell_text(cell, text));
            rows++;
        }
    }
    nn_record_close(&walk.record);
    if (rows >= ROWS_MIN && blanks > 0 && !is_convention(frame, &markers)) {
        list_other_markers(frame, &markers, others, sizeof others);
        list_other_markers(frame, &(struct names){.count = 0}, all, sizeof all);
        err = nn_load_fail(frame->load,
                           "column '%.60s' has both blank cells and 'NA'; if that is a category, "
                           "use --set 'data.csv.missing=[%s]', and if it means missing, --set "
                           "'data.csv.missing=[%s]'",
                           nn_frame_name(frame, idx), others, all);
    }
    nn_names_close(&markers);
    return err;
}

/* Where the labels are 0 and 1, a gap is no third class.  Where a target is often 0, neither is it
 * a further way to write that. */
static bool spells_out_none(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    size_t binary = 0;

    for (size_t row = 0; column->type == COLUMN_NUMBER && row < frame->rows; row++) {
        if (*cell_at(frame, row, idx) == 0)
            return true;
    }
    for (size_t i = 0; i < column->values.count; i++) {
        const struct cell label = nn_cell_of(nn_names_at(&column->values, i));

        binary += nn_cell_is_in(label, "0\n1\n0.0\n1.0\ntrue\nfalse");
    }
    return binary > 1 && binary == column->values.count;
}

/* The answer that a table leaves out, such as "no defect" or "no claim", is a usual one. */
static bool may_be_usual_answer(const struct frame *frame, size_t idx, uint64_t rows)
{
    enum { ROWS_MIN = 5, ONE_IN = 10 };

    return load_refuses_doubts(frame->load) && rows >= ROWS_MIN && ONE_IN * rows >= frame->rows &&
           rows < frame->rows && !spells_out_none(frame, idx);
}

int nn_encode_check_blanks(const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const char *given = load->options->csv.missing;
    const bool is_label = load->source->answers == NN_LABELS;
    struct frame_walk walk = nn_frame_walk(frame);
    char markers[128], remedy[192] = "add \"\" to data.csv.missing";
    uint64_t rows = 0;

    if (!may_be_usual_answer(frame, idx, frame->columns[idx].missing) ||
        nn_cell_is_in(nn_cell_of(""), given))
        return NN_OK;
    while (nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        /* Accountants write a dash for 0. */
        rows += isnan(*cell_at(frame, walk.row, idx)) &&
                (cell.len == 0 || nn_cell_is_in(cell, "-\n--\n\u2013\n\u2014"));
    }
    nn_record_close(&walk.record);
    if (!may_be_usual_answer(frame, idx, rows))
        return NN_OK;
    if (!given || !*given) {
        list_other_markers(frame, &(struct names){.count = 0}, markers, sizeof markers);
        snprintf(remedy, sizeof remedy, "use --set 'data.csv.missing=[%s]'", markers);
    }
    return nn_load_fail(load,
                        "column '%.60s' is blank in %" PRIu64 " of %zu rows, which may mean %s or "
                        "missing; fill these cells in, or to skip their rows, %s",
                        nn_frame_name(frame, idx), rows, frame->rows, is_label ? "a class" : "0",
                        remedy);
}

/* A marker that is frequent among the labels may as well be a class. */
static bool may_be_class(const struct frame *frame, size_t idx, const struct names *markers,
                         uint64_t rows)
{
    enum { ROWS_MIN = 5, ONE_IN = 50 };
    const struct load *load = frame->load;
    const struct names *labels = &frame->columns[idx].values;
    bool has_words = false;

    for (size_t i = 0; i < labels->count; i++) {
        const struct cell label = nn_cell_of(nn_names_at(labels, i));

        has_words |= !nn_cell_is_number(label) && !nn_cell_is_in(label, "true\nfalse");
    }
    const bool is_frequent_word = (load->fit || load_refuses_doubts(load)) &&
                                  !load->options->csv.is_unchecked && has_words &&
                                  rows >= ROWS_MIN && ONE_IN * rows >= frame->rows;
    return (is_frequent_word || may_be_usual_answer(frame, idx, rows)) &&
           !is_convention(frame, markers);
}

static int report_missing_labels(const struct frame *frame, size_t idx, const struct names *markers,
                                 uint64_t rows)
{
    const struct load *load = frame->load;
    const bool are_given = load->options->csv.missing && *load->options->csv.missing;
    char shown[NAMES_SHOWN_MAX], others[128], all[128];
    char remedy[256] = "remove it from data.csv.missing";

    nn_names_show(markers, shown);
    if (!are_given) {
        list_other_markers(frame, markers, others, sizeof others);
        snprintf(remedy, sizeof remedy,
                 "list the real markers instead: run init again with --set 'data.csv.missing=[%s]'",
                 others);
    }
    if (!are_given && may_be_class(frame, idx, markers, rows)) {
        list_other_markers(frame, &(struct names){.count = 0}, all, sizeof all);
        return nn_load_fail(load,
                            "the label '%s' in %" PRIu64 " rows may be a class or mean missing; "
                            "for a class, use --set 'data.csv.missing=[%s]', and to skip these "
                            "rows, --set 'data.csv.missing=[%s]'",
                            shown, rows, others, all);
    }
    nn_note_warning(load->notes, load->path,
                    "the label '%s' in %" PRIu64 " row%s counts as missing; if it is a class, %s",
                    shown, rows, plural(rows), remedy);
    return NN_OK;
}

/* Text such as NA may be a class, which would otherwise vanish unnoticed.  An error cell is none.
 */
static int check_missing_labels(const struct frame *frame, size_t idx)
{
    struct frame_walk walk = nn_frame_walk(frame);
    struct names markers = {.count = 0};
    char text[CELL_TEXT_MAX];
    uint64_t rows = 0;

    while (nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        if (isnan(*cell_at(frame, walk.row, idx)) && cell.len > 0 &&
            !nn_cell_is_error(cell, false)) {
            nn_names_add(&markers, nn_cell_text(cell, text));
            rows++;
        }
    }
    nn_record_close(&walk.record);
    const int err = rows > 0 ? report_missing_labels(frame, idx, &markers, rows) : NN_OK;
    nn_names_close(&markers);
    return err;
}

static int report_skipped(const struct nn_dataset *data, const struct frame *frame)
{
    const struct load *load = frame->load;
    const uint64_t skipped = frame->rows - data->count;

    if (skipped > 0)
        nn_note_warning(load->notes, load->path,
                        "skipped %" PRIu64 " row%s without a label or target", skipped,
                        plural(skipped));
    return data->count > 0 ? NN_OK : nn_load_fail(load, "no row has a label or target");
}

static int encode_fields(struct nn_dataset *data, const struct frame *frame,
                         const struct selection *selection)
{
    const int err = nn_fields_read(data, frame, selection);
    const size_t len = data->inputs * sizeof(float);

    if (err)
        return err;
    data->count = 0;
    for (size_t i = 0; i < frame->rows; i++) {
        if (encode_answers(data, selection, cell_at(frame, i, 0)))
            memmove(data->values + data->count++ * len, data->values + i * len, len);
    }
    return report_skipped(data, frame);
}

/* Overwrites the frame's cells unless one-hot encoding widens the rows. */
static int encode_rows(struct nn_dataset *data, struct frame *frame,
                       const struct selection *selection)
{
    const struct load *load = frame->load;
    const bool in_place = data->inputs <= frame->width;
    const float *cells = frame->cells;

    assert(frame->width > 0);
    data->count = frame->rows;
    int err = in_place ? NN_OK : nn_load_check_size(load, data);
    if (err)
        return err;
    err = in_place ? dataset_take_answers(data) : dataset_take_memory(data);
    float *row = err ? NULL : malloc(frame->width * sizeof *row);
    if (!row)
        return load_no_memory(load);
    if (in_place) {
        data->values = data->contents.at = (uint8_t *)frame->cells;
        frame->cells = NULL;
    }
    data->count = 0;
    for (size_t i = 0; i < frame->rows; i++) {
        memcpy(row, cells + i * frame->width, frame->width * sizeof *row);
        if (encode_answers(data, selection, row))
            encode_row(selection, row, dataset_floats(data) + data->count++ * data->inputs);
    }
    free(row);
    return report_skipped(data, frame);
}

static int check_width(const struct nn_dataset *data, const struct frame *frame,
                       const struct selection *selection)
{
    const struct load *load = frame->load;
    const size_t wanted = nn_load_inputs(load);
    char remedy[64] = "";

    if (data->inputs == 0)
        return nn_load_fail(load, "no feature columns are left");
    if (wanted == 0 || wanted == data->inputs)
        return NN_OK;
    if (load->fit)
        snprintf(remedy, sizeof remedy, "; set model.input to [%zu], or run init again",
                 data->inputs);
    if (load->schema->is_robust) {
        return nn_load_fail(load,
                            "a sample has %zu values, but model.input has %zu; the number follows "
                            "from data.columns and from the categories and words in the file%s",
                            data->inputs, wanted, remedy);
    }
    for (size_t i = 0; i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];

        if (feature->categories && schema_category_width(feature->categories) > 1) {
            return nn_load_fail(
                load,
                "a sample has %zu values, but model.input has %zu; text columns such as '%.40s' "
                "(%zu categories, such as '%.30s') take one value per category%s",
                data->inputs, wanted, nn_frame_name(frame, feature->column),
                feature->categories->count, nn_names_at(feature->categories, 0), remedy);
        }
    }
    return nn_load_fail(
        load, "a sample has %zu values, but model.input has %zu%s%s", data->inputs, wanted,
        load->fit ? "; every column but the label or targets is a feature (see data.columns.drop)"
                  : "",
        remedy);
}

/* A row whose target is a sentinel has none.  Those of features go later, as they do in arrays. */
static void remove_sentinels(struct frame *frame, const struct selection *selection)
{
    const struct nn_schema *schema = frame->load->schema;

    for (size_t i = 0; schema->is_robust && i < selection->answer_count; i++) {
        const struct schema_column *trained = nn_schema_answer(schema, i);

        for (size_t row = 0; trained && trained->has_sentinel && row < frame->rows; row++) {
            float *cell = cell_at(frame, row, selection->answers[i]);

            *cell = *cell == trained->sentinel ? NAN : *cell;
        }
    }
}

static int check_sheet_column(const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;

    if (load->options->csv.is_unchecked)
        return NN_OK;
    if (nn_origin_lists(frame->origin.uncalculated, idx)) {
        return nn_load_fail(load,
                            "column '%.60s' has formulas that were never calculated; open the "
                            "workbook in a spreadsheet program and save it%s",
                            nn_frame_name(frame, idx),
                            load->fit && !frame->columns[idx].is_answer
                                ? ", or add the column to data.columns.drop"
                                : "");
    }
    if (load->fit && nn_origin_lists(frame->origin.summary, idx)) {
        return nn_load_fail(load,
                            "column '%.60s' looks like a summary beside the table; move it to a "
                            "different sheet or add it to data.columns.drop, or if it is data, set "
                            "data.csv.layout to exact",
                            nn_frame_name(frame, idx));
    }
    return NN_OK;
}

static int check_sheet(const struct frame *frame, const struct selection *selection)
{
    int err = NN_OK;

    for (size_t i = 0; !err && i < selection->answer_count; i++)
        err = check_sheet_column(frame, selection->answers[i]);
    for (size_t i = 0; !err && i < selection->feature_count; i++)
        err = check_sheet_column(frame, selection->features[i].column);
    return err;
}

static int encode_frame(struct nn_dataset *data, struct frame *frame,
                        const struct selection *selection)
{
    const struct load *load = frame->load;
    int err = check_sheet(frame, selection);

    data->element = NN_F32;
    data->targets = load->source->answers == NN_TARGETS ? (uint32_t)selection->answer_count : 0;
    if (!err)
        err = take_words(frame, selection);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = nn_encode_check_cells(frame, i);
    if (!err && load->fit && load_has_ranges(load))
        err = nn_extent_fit(frame, selection);
    if (!err && load->fit && selection->answer_count == 1) {
        err = check_answer_varies(frame, selection->answers[0]);
        check_default_label(frame);
    }
    for (size_t i = 0; !err && i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];

        data->inputs += feature->categories ? schema_category_width(feature->categories) : 1;
        if (feature->categories)
            err = check_missing_category(frame, feature->column);
        if (!err && feature->categories)
            err = recode_categories(frame, feature);
    }
    for (size_t i = 0; !err && i < selection->answer_count; i++)
        err = nn_encode_check_blanks(frame, selection->answers[i]);
    if (load->schema->is_robust)
        data->inputs = nn_schema_table_inputs(load->schema);
    if (load->source->answers == NN_TARGETS)
        remove_sentinels(frame, selection);
    if (!err && load->source->answers == NN_LABELS &&
        frame->columns[selection->answers[0]].missing > 0)
        err = check_missing_labels(frame, selection->answers[0]);
    if (!err && load->source->answers == NN_LABELS)
        err = recode_labels(frame, selection->answers[0]);
    if (!err)
        err = check_width(data, frame, selection);
    if (!err && !load->fit && load->schema->names.count > 0)
        err = check_units(frame, selection, data->inputs);
    if (!err && load->site_rows)
        err = nn_site_table_hash(frame, selection);
    if (err)
        return err;
    summarize(frame, selection);
    if (load->fit)
        name_missing_categories(frame);
    err = load->schema->is_robust ? encode_fields(data, frame, selection)
                                  : encode_rows(data, frame, selection);
    return err ? err : settle_unknowns(frame, selection);
}

int nn_encode_table(struct nn_dataset *data, const struct load *load)
{
    struct selection selection = {.features = NULL};
    struct frame frame;
    int err = nn_frame_open(&frame, load);

    if (!err)
        err = nn_selection_open(&selection, &frame);
    if (!err)
        err = load->fit ? nn_selection_fit(&selection, &frame)
                        : nn_selection_match(&selection, &frame);
    if (!err)
        err = encode_frame(data, &frame, &selection);
    err = nn_origin_explain(&frame.origin, err);
    nn_selection_close(&selection);
    nn_frame_close(&frame);
    return err;
}
