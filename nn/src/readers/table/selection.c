/* SPDX-License-Identifier: MIT */
#include "selection.h"

#include "centering.h"
#include "date_column.h"
#include "hints.h"
#include "profile.h"
#include "settings.h"
#include "spellings.h"
#include "text_column.h"
#include "vocabulary.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---------- answers ---------- */

static int add_answer(struct selection *selection, struct frame *frame, size_t idx)
{
    struct frame_column *column = &frame->columns[idx];

    if (column->is_answer)
        return nn_load_fail(frame->load, "column '%.60s' is listed twice",
                            nn_frame_name(frame, idx));
    column->is_answer = true;
    column->type = frame->load->source->answers == NN_LABELS ? COLUMN_TEXT : COLUMN_NUMBER;
    selection->answers[selection->answer_count++] = idx;
    return NN_OK;
}

/* wanted 0: any number.  A single name may contain commas. */
static int add_named_answers(struct selection *selection, struct frame *frame, size_t wanted)
{
    const char *list = frame->load->source->columns, *at = list;
    const bool single = wanted == 1 || nn_header_find(&frame->header, list) != NAMES_NONE;
    char name[CELL_TEXT_MAX];
    size_t idx;
    int err;

    do {
        at += strspn(at, " ");
        const struct cell item = {.at = at, .len = single ? strlen(at) : strcspn(at, ",")};

        err = nn_frame_find(frame, nn_cell_text(item, name), &idx);
        if (!err && nn_names_find(&frame->header.duplicates, name) != NAMES_NONE)
            err = nn_load_fail(frame->load,
                               "'%.60s' names more than one column; use a position such as '#%zu'",
                               name, idx + 1);
        if (!err)
            err = add_answer(selection, frame, idx);
        at += item.len;
    } while (!err && *at++ == ',');
    if (!err && wanted > 0 && selection->answer_count != wanted)
        return nn_load_fail(frame->load,
                            "'%.60s' names %zu column%s, but the model has %zu outputs", list,
                            selection->answer_count, plural(selection->answer_count), wanted);
    return err;
}

/* The order of JSON keys means nothing, so they must be "#1", "#2" ... if training had no names. */
static bool has_names(const struct frame *frame)
{
    return frame->header.present &&
           (frame->load->schema->has_header || frame->origin.format == ORIGIN_JSON);
}

/* The first answer of the training table that this one lacks, or NULL. */
static const char *first_absent_answer(const struct frame *frame)
{
    const struct names *trained = &frame->load->schema->answers;

    for (size_t i = 0; i < trained->count; i++) {
        if (nn_names_find(&frame->header.names, nn_names_at(trained, i)) == NAMES_NONE)
            return nn_names_at(trained, i);
    }
    return NULL;
}

static bool has_trained_answers(const struct frame *frame, size_t count)
{
    return has_names(frame) && frame->load->schema->answers.count == count &&
           !first_absent_answer(frame);
}

/* Answers that the Python package has appended to a data frame have no names of the user's. */
static bool needs_answers_by_name(const struct frame *frame, size_t count)
{
    const struct load *load = frame->load;

    return load->source->is_test && has_names(frame) && !frame->header.numbered &&
           load->schema->answers.count == count && frame->origin.numbers.answer_count == 0 &&
           !load->options->accepts_renamed;
}

static int add_answers(struct selection *selection, struct frame *frame)
{
    const struct load *load = frame->load;
    const char *columns = load->source->columns;
    const size_t wanted = load->source->answers == NN_LABELS ? 1 : load->options->outputs;
    const size_t declared = strcmp(columns, "last") == 0 ? frame->origin.numbers.answer_count : 0;
    const size_t count = wanted > 0 ? wanted : declared > 0 ? declared : 1;
    const bool first = strcmp(columns, "first") == 0,
               placed = first || strcmp(columns, "last") == 0;
    /* A position refers to the training file, whose columns may be in a different order. */
    const bool is_position = placed || columns[0] == '#';
    const bool by_name = is_position && has_trained_answers(frame, count);
    int err = NN_OK;

    if (frame->width <= count) {
        return nn_load_fail(
            load,
            "has %zu column%s; expected at least %zu for the features and the label "
            "or targets (see data.csv.separator)",
            frame->width, plural(frame->width), count + 1);
    }
    if (is_position && !by_name && needs_answers_by_name(frame, count)) {
        char shown[NAMES_SHOWN_MAX];

        return nn_load_fail(
            load, "lacks the column '%.60s' that was predicted in training; the columns are: %s",
            first_absent_answer(frame), nn_names_show(&frame->header.names, shown));
    }
    if (!placed && !by_name)
        return add_named_answers(selection, frame, wanted);
    for (size_t i = 0; !err && i < count; i++) {
        const size_t position = first ? i : frame->width - count + i;

        err = add_answer(
            selection, frame,
            by_name ? nn_names_find(&frame->header.names, nn_names_at(&load->schema->answers, i))
                    : position);
    }
    return err;
}

static int require_names(const struct frame *frame)
{
    const struct load *load = frame->load;
    const struct nn_schema *schema = load->schema;
    char shown[NAMES_SHOWN_MAX];

    for (size_t i = 0; schema->has_header && i < schema->names.count; i++) {
        const char *name = nn_names_at(&schema->names, i);

        if (schema->columns[i].role == ROLE_IGNORED ||
            nn_names_find(&frame->header.names, name) != NAMES_NONE)
            continue;
        file_fail(load->mismatch, NN_EFORMAT, "missing column", "'%.60s'", name);
        return nn_load_fail(load, "lacks the column '%.60s'; the columns are: %s", name,
                            nn_names_show(&frame->header.names, shown));
    }
    return NN_OK;
}

int nn_selection_open(struct selection *selection, struct frame *frame)
{
    *selection = (struct selection){.features = calloc(frame->width, sizeof *selection->features),
                                    .answers = calloc(frame->width, sizeof *selection->answers)};
    if (!selection->features || !selection->answers)
        return load_no_memory(frame->load);
    if (frame->load->mismatch && require_names(frame))
        return NN_EFORMAT;
    return frame->load->source->answers == NN_UNLABELLED ? NN_OK : add_answers(selection, frame);
}

void nn_selection_close(struct selection *selection)
{
    free(selection->features);
    free(selection->answers);
}

/* ---------- the features of training data ---------- */

static void skip_all(struct frame *frame)
{
    for (size_t i = 0; i < frame->width; i++) {
        if (!frame->columns[i].is_answer)
            frame->columns[i].type = COLUMN_SKIPPED;
    }
}

static int set_types(struct frame *frame, const char *list, enum column_type type)
{
    const char *keep = frame->load->options->keep;
    char name[CELL_TEXT_MAX];
    size_t idx;

    for (struct cell item; nn_cell_next(&list, &item);) {
        const int err = nn_frame_find(frame, nn_cell_text(item, name), &idx);

        if (err)
            return err;
        struct frame_column *column = &frame->columns[idx];
        if (type == COLUMN_SKIPPED && column->type == COLUMN_AUTO && keep && *keep) {
            nn_note_warning(frame->load->notes, frame->load->path,
                            "data.columns.keep does not apply to column '%s', which is also in "
                            "data.columns.drop",
                            name);
        }
        if (!column->is_answer && (type != COLUMN_TEXT || column->type != COLUMN_SKIPPED))
            column->type = type;
        column->is_listed |= type == COLUMN_TEXT && !frame->load->reads_as_before;
        if (idx == 0)
            frame->header.has_index = false; /* the user has decided what it is */
    }
    return NN_OK;
}

/* A row index is left out, unless the model has an input for every column of a numeric table. */
static void settle_index(const struct selection *selection, struct frame *frame)
{
    const struct load *load = frame->load;
    bool counted =
        nn_load_inputs(load) == frame->width - selection->answer_count && !load->fit->is_robust;

    if (!frame->header.has_index || frame->columns[0].is_answer ||
        frame->columns[0].type == COLUMN_SKIPPED)
        return;
    for (size_t i = 0; i < frame->width; i++)
        counted =
            counted && (frame->columns[i].is_answer || frame->columns[i].type == COLUMN_NUMBER);
    if (counted) {
        nn_note_warning(load->notes, load->path,
                        "the unnamed first column looks like a row index but is used as a feature; "
                        "reduce model.input by 1 to leave it out");
    } else {
        nn_note_warning(load->notes, load->path,
                        "left out the unnamed first column (a row index); to use it, name it, or "
                        "list #1 and all other features in data.columns.keep");
        frame->columns[0].type = COLUMN_SKIPPED;
    }
}

static void add_feature(struct selection *selection, struct frame *frame, size_t idx,
                        const struct schema_column *trained)
{
    const enum role role = trained ? trained->role : ROLE_NUMBER;

    /* Dates and texts are read later, from the file's own text. */
    frame->columns[idx].type = role == ROLE_CATEGORY ? COLUMN_TEXT
                               : role == ROLE_NUMBER ? COLUMN_NUMBER
                                                     : COLUMN_SKIPPED;
    if (trained && !frame->load->fit)
        memcpy(frame->columns[idx].unit, trained->unit, sizeof trained->unit);
    selection->features[selection->feature_count++] =
        (struct feature){idx, role == ROLE_CATEGORY ? &trained->categories : NULL, trained};
}

static int fit_categories(struct schema_column *fitted, const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct frame_column *column = &frame->columns[idx];
    int err = NN_OK;

    if (nn_frame_has_units(column))
        return nn_frame_fail(frame, column->first_text, idx,
                             "is a number with a unit; remove the units, or see "
                             "data.columns.encoding and data.columns.categorical");
    if (load->fit->is_robust ? column->overflowed : column->values.count > NN_CATEGORIES_MAX) {
        return nn_load_fail(
            load,
            "column '%.60s' has more than %d categories, which is the limit; add it "
            "to data.columns.drop%s",
            nn_frame_name(frame, idx), load->fit->is_robust ? NN_CLASSES_MAX : NN_CATEGORIES_MAX,
            load->fit->is_robust ? "" : ", or set data.columns.encoding to robust");
    }
    if (load->fit->is_robust)
        err = nn_vocabulary_of_categories(fitted, frame, idx);
    else if (!nn_names_sort(&fitted->categories, &column->values, column->is_listed))
        err = load_no_memory(load);
    const char *lookalike = nn_names_lookalike(&fitted->categories);
    if (lookalike) {
        nn_note_warning(
            load->notes, load->path,
            "column '%s' has '%s' in several spellings, which count as different categories",
            nn_frame_name(frame, idx), lookalike);
    }
    return err;
}

static int fit_column(struct selection *selection, struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct frame_column *column = &frame->columns[idx];
    struct schema_column *fitted = &load->fit->columns[idx];

    if (nn_names_add(&load->fit->names, nn_frame_name(frame, idx)) == NAMES_NONE)
        return load_no_memory(load);
    if (column->is_answer)
        fitted->role = ROLE_ANSWER;
    else if (fitted->role == ROLE_NUMBER && column->type != COLUMN_NUMBER)
        fitted->role = column->type == COLUMN_TEXT ? ROLE_CATEGORY : ROLE_IGNORED;
    if (schema_width(fitted) == 0)
        return NN_OK;
    if (load->fit->is_robust && fitted->role == ROLE_NUMBER)
        snprintf(fitted->unit, sizeof fitted->unit, "%s",
                 column->symbol && !column->unit[0] ? column->symbol : column->unit);
    if (fitted->role == ROLE_NUMBER && strcmp(column->symbols, fitted->unit) != 0)
        memcpy(fitted->symbols, column->symbols, sizeof fitted->symbols);
    if ((fitted->role == ROLE_CATEGORY || fitted->role == ROLE_TEXT) &&
        nn_text_column_check(frame, idx))
        return NN_EFORMAT;
    add_feature(selection, frame, idx, fitted);
    return fitted->role == ROLE_CATEGORY ? fit_categories(fitted, frame, idx)
           : fitted->role == ROLE_DATE   ? nn_date_column_fit(fitted, frame, idx)
           : fitted->role == ROLE_TEXT   ? nn_vocabulary_of_words(fitted, frame, idx)
                                         : NN_OK;
}

static int parse_with_units(struct frame *frame)
{
    const int err = nn_frame_parse(frame);
    bool has_units = false;

    for (size_t i = 0; !err && frame->load->fit->is_robust && i < frame->width; i++)
        has_units |= nn_frame_take_unit(frame, i);
    return has_units ? nn_frame_parse(frame) : err;
}

/* Refuses numbers of training data that have two plausible readings. */
static int check_numbers(const struct frame *frame)
{
    struct load load = *frame->load;
    struct nn_schema schema = *load.schema;
    struct frame fitted = *frame;

    /* At a site, the checks read the template's schema in place of one that is being fitted. */
    load.fit = &schema;
    fitted.load = &load;
    int err = nn_profile_check_spellings(&fitted);
    if (!err)
        err = nn_hints_check_targets(&fitted);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = nn_profile_check_codes(&fitted, i);
    return err;
}

int nn_selection_fit(struct selection *selection, struct frame *frame)
{
    const struct nn_data_options *options = frame->load->options;
    struct nn_schema *schema = frame->load->fit;

    schema->is_robust = options->robust.enabled;
    schema->columns = calloc(frame->width, sizeof *schema->columns);
    if (!schema->columns)
        return load_no_memory(frame->load);
    if (options->keep && *options->keep)
        skip_all(frame);
    int err = set_types(frame, options->keep, COLUMN_AUTO);
    if (!err)
        err = set_types(frame, options->drop, COLUMN_SKIPPED);
    if (!err)
        err = set_types(frame, options->categorical, COLUMN_TEXT);
    if (!err && schema->is_robust)
        err = nn_settings_mark_roles(frame);
    if (!err)
        err = parse_with_units(frame);
    if (err)
        return err;
    schema->has_header = frame->header.present;
    schema->decimal = frame->decimal_seen ? frame->decimal : options->csv.decimal;
    settle_index(selection, frame);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = nn_spellings_merge(frame, i);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = fit_column(selection, frame, i);
    for (size_t i = 0; !err && i < selection->answer_count; i++) {
        if (nn_names_add(&schema->answers, nn_frame_name(frame, selection->answers[i])) ==
            NAMES_NONE)
            err = load_no_memory(frame->load);
    }
    if (!err && schema->is_robust)
        err = nn_settings_apply(frame);
    if (!err)
        err = check_numbers(frame);
    for (size_t i = 0; !err && i < frame->width; i++)
        err = nn_centering_fit(&schema->columns[i], frame, i);
    return err;
}

/* ---------- the features of test data and new samples ---------- */

/* Returns the first feature that the table lacks, or NULL. */
static const char *match_names(struct selection *selection, struct frame *frame)
{
    const struct nn_schema *schema = frame->load->schema;

    for (size_t i = 0; i < schema->names.count; i++) {
        const char *name = nn_names_at(&schema->names, i);
        const size_t idx = nn_names_find(&frame->header.names, name);

        if (schema_width(&schema->columns[i]) == 0)
            continue;
        if (idx == NAMES_NONE || frame->columns[idx].type != COLUMN_SKIPPED)
            return name;
        add_feature(selection, frame, idx, &schema->columns[i]);
    }
    return NULL;
}

/* Tries whether the columns from `from` on, without the answers, are the schema's columns whose
 * role is at most `last`. */
static bool match_roles(struct selection *selection, struct frame *frame, size_t from,
                        enum role last)
{
    const struct nn_schema *schema = frame->load->schema;
    size_t count = 0;

    for (size_t i = 0; i < schema->names.count; i++)
        count += schema->columns[i].role <= last;
    if (from + count + selection->answer_count != frame->width)
        return false;
    for (size_t i = 0, idx = from; i < schema->names.count; i++) {
        if (schema->columns[i].role > last)
            continue;
        while (frame->columns[idx].is_answer)
            idx++;
        if (schema_width(&schema->columns[i]) > 0)
            add_feature(selection, frame, idx, &schema->columns[i]);
        idx++;
    }
    return true;
}

static bool match_positions(struct selection *selection, struct frame *frame)
{
    const size_t index = frame->header.has_index && !frame->columns[0].is_answer;

    selection->feature_count = 0;
    skip_all(frame);
    for (size_t from = index + 1; from-- > 0;) {
        if (match_roles(selection, frame, from, ROLE_IGNORED) ||
            match_roles(selection, frame, from, ROLE_CATEGORY) ||
            (selection->answer_count == 0 && match_roles(selection, frame, from, ROLE_ANSWER)))
            return true;
    }
    return false;
}

static int match_schema(struct selection *selection, struct frame *frame)
{
    const struct load *load = frame->load;
    const char *lacking = has_names(frame) ? match_names(selection, frame) : NULL;
    char shown[NAMES_SHOWN_MAX];

    if (has_names(frame) && !lacking)
        return NN_OK;
    const bool matched = match_positions(selection, frame);
    if (!lacking && !matched) {
        return nn_load_fail(
            load, "has %zu column%s and cannot be matched by name; the training file has %zu: %s",
            frame->width, plural(frame->width), load->schema->names.count,
            nn_names_show(&load->schema->names, shown));
    }
    if (!lacking || (matched && frame->header.numbered))
        return NN_OK;
    if (!matched || !load->options->accepts_renamed)
        return nn_load_fail(
            load, "lacks the column '%.60s' that was used in training; the columns are: %s",
            lacking, nn_names_show(&frame->header.names, shown));
    nn_note_warning(load->notes, load->path,
                    "has no column '%s'; its columns were matched to the training file by position",
                    lacking);
    return NN_OK;
}

/* Without trained columns, every column is a numeric feature. */
static void match_all(struct selection *selection, struct frame *frame)
{
    const struct load *load = frame->load;
    const bool index =
        frame->header.has_index &&
        (load->is_matrix || nn_load_inputs(load) + 1 == frame->width - selection->answer_count);

    if (index)
        nn_note(load->notes, load->path, "left out the unnamed first column (a row index)");
    for (size_t i = index; i < frame->width; i++) {
        if (!frame->columns[i].is_answer)
            add_feature(selection, frame, i, NULL);
    }
}

/* Gives the parsed cells the spellings and offsets of the training data. */
static int follow_training(const struct selection *selection, struct frame *frame)
{
    const bool is_site = load_is_site_training(frame->load);
    int err = is_site ? check_numbers(frame) : NN_OK;

    if (!err && frame->load->source->answers == NN_LABELS)
        err = nn_spellings_match(frame, selection->answers[0], &frame->load->schema->classes);
    for (size_t i = 0; !err && i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];

        if (feature->categories)
            err = nn_spellings_match(frame, feature->column, feature->categories);
        else if (feature->trained)
            err = nn_centering_apply(feature->trained, frame, feature->column);
        if (!err && is_site)
            err = nn_centering_check(feature->trained, frame, feature->column);
    }
    for (size_t i = 0; !err && is_site && i < selection->answer_count; i++)
        err = nn_centering_check(NULL, frame, selection->answers[i]);
    return err;
}

int nn_selection_match(struct selection *selection, struct frame *frame)
{
    int err = NN_OK;

    skip_all(frame);
    if (frame->load->schema->names.count > 0)
        err = match_schema(selection, frame);
    else
        match_all(selection, frame);
    if (!err)
        err = nn_frame_parse(frame);
    return err ? err : follow_training(selection, frame);
}
