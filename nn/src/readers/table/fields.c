/* SPDX-License-Identifier: MIT */
#include "fields.h"

#include "../data/layout.h"
#include "../data/unusable.h"
#include "../text/date.h"
#include "../text/words.h"
#include "date_column.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* What became of the cells of a date or text column. */
struct outcome {
    struct unknowns invalid;
    struct names invalid_texts;
    uint64_t missing, ambiguous;
    size_t first_invalid, first_missing, first_ambiguous; /* rows */
    bool counts_ms;
    uint64_t agreeing,
        swapped; /* dates that are valid only in the expected order; only in the other */
    size_t first_swapped;
    uint64_t year_last;                  /* dates that cannot begin with a two-digit year */
    uint64_t zoned, zoneless, converted; /* dates that state a zone; that do not; that were moved */
    char other_zone[DATE_ZONE_NAME_MAX]; /* an abbreviation that contradicts training, or "" */
    unsigned new_spelling;               /* the bits that training did not have */
    size_t respelled_row;                /* an example of them */
    int32_t respelled_day;
};

/* The fields that the longest text needs. */
static int measure_texts(const struct frame *frame, const struct selection *selection, size_t *out)
{
    struct frame_walk walk = nn_frame_walk(frame);

    while (nn_frame_step(&walk)) {
        for (size_t i = 0; i < selection->feature_count; i++) {
            const struct feature *feature = &selection->features[i];

            if (feature->trained->role != ROLE_TEXT)
                continue;
            const size_t known = feature->trained->categories.count;
            const size_t count =
                nn_words_count(nn_frame_cell(frame, &walk.record, feature->column));
            const size_t needed = count < known ? count : known;

            *out = needed > *out ? needed : *out;
        }
    }
    *out = *out < NN_TEXT_WORDS_MAX ? *out : NN_TEXT_WORDS_MAX;
    return nn_frame_end(&walk);
}

/* Of too many words, the first in the text count; if they are weighted, the first in the
 * vocabulary. */
static void read_words(const struct schema_column *column, struct cell text, float *to, size_t most)
{
    char word[WORD_BYTES_MAX];
    const bool is_weighted = column->word_scale > 0;
    size_t count = 0;

    while ((count < most || is_weighted) && nn_words_next(&text, word)) {
        if (is_weighted)
            nn_words_fold(word);
        const size_t idx = nn_names_find_exact(&column->categories, word);
        size_t at = count;

        if (idx == NAMES_NONE)
            continue;
        while (at > 0 && to[at - 1] > (float)idx)
            at--;
        if (at == most || (at > 0 && to[at - 1] == (float)idx))
            continue;
        count -= count == most;
        memmove(to + at + 1, to + at, (count++ - at) * sizeof *to);
        to[at] = (float)idx;
    }
    while (count < most)
        to[count++] = FIELD_NONE;
}

enum date_reading { DATE_VALID, DATE_INVALID, DATE_AMBIGUOUS };

static bool is_day_first(const struct schema_column *column, enum nn_date_order order)
{
    return order == NN_DATES_AUTO ? column->day_first : order == NN_DATES_DAY_FIRST;
}

static enum date_reading parse_date(const struct schema_column *column, enum nn_date_order order,
                                    struct cell cell, struct date *date)
{
    const bool is_given = order != NN_DATES_AUTO, day_first = is_day_first(column, order);
    const bool is_valid = nn_date_parse(cell, day_first, date);
    struct date swapped;

    if (is_given || !column->lacks_order || (is_valid && !date->needs_order) ||
        !nn_date_parse(cell, !day_first, &swapped))
        return is_valid ? DATE_VALID : DATE_INVALID;
    if (is_valid && swapped.day != date->day)
        return DATE_AMBIGUOUS;
    *date = swapped;
    return DATE_VALID;
}

/* The offset that training had at this time of year, or else the nearest one that it had.  The
 * clocks may change late in a month, so one of its offsets is replaced only if the neighbouring
 * months agree. */
static int32_t trained_zone(const struct schema_column *column, struct date date)
{
    const int32_t nearest = date.zone < column->zone_low    ? column->zone_low
                            : date.zone > column->zone_high ? column->zone_high
                                                            : date.zone;
    const int month = nn_date_calendar(date.day).month - 1;
    unsigned months = 1u << month;

    if (nearest == date.zone)
        months |= 1u << (month + 1) % 12 | 1u << (month + 11) % 12;
    if ((column->low_months & months) == months)
        return column->zone_low;
    return (column->high_months & months) == months ? column->zone_high : nearest;
}

static struct date in_trained_zone(const struct schema_column *column, struct date date,
                                   struct outcome *outcome)
{
    outcome->zoned += date.has_zone;
    outcome->zoneless += !date.has_zone && !date.is_unix;
    if (date.zone_name[0] && column->zone_name[0] &&
        !nn_date_is_same_zone(date.zone_name, column->zone_name))
        memcpy(outcome->other_zone, date.zone_name, sizeof outcome->other_zone);
    if (!column->has_zone || !(date.has_zone || date.is_unix))
        return date;
    const int32_t zone = trained_zone(column, date);
    outcome->converted += zone != date.zone;
    return nn_date_in_zone(date, zone);
}

/* Models from before the spelling was saved have none, although their dates needed an order. */
static void check_spelling(const struct schema_column *column, const struct date *date, size_t row,
                           struct outcome *outcome)
{
    const struct calendar calendar = nn_date_calendar(date->day);
    const bool can_swap = calendar.day <= 12 && calendar.day != calendar.month;
    const unsigned fresh = date->spelling & ~column->spelling;
    const unsigned doubtful = can_swap ? fresh : fresh & DATE_SHORT_YEAR;

    if ((column->spelling || column->lacks_order) && (doubtful & ~outcome->new_spelling)) {
        outcome->new_spelling |= doubtful;
        outcome->respelled_row = row;
        outcome->respelled_day = date->day;
    }
}

static bool read_date(const struct frame_walk *walk, const struct feature *feature, float *to,
                      struct outcome *outcome)
{
    const enum nn_date_order order = walk->frame->load->options->robust.date_order;
    const struct cell cell = nn_frame_cell(walk->frame, &walk->record, feature->column);
    struct date date, other;
    const enum date_reading reading = outcome->counts_ms && nn_date_parse_ms(cell, &date)
                                          ? DATE_VALID
                                          : parse_date(feature->trained, order, cell, &date);

    if (reading == DATE_INVALID || date.needs_order) {
        const bool fits_other = nn_date_parse(cell, !is_day_first(feature->trained, order), &other);

        outcome->agreeing += reading == DATE_VALID && !fits_other;
        if (reading == DATE_INVALID && fits_other && outcome->swapped++ == 0)
            outcome->first_swapped = walk->row;
    }
    if (reading == DATE_AMBIGUOUS && outcome->ambiguous++ == 0)
        outcome->first_ambiguous = walk->row;
    if (reading != DATE_VALID || date.has_day != feature->trained->has_calendar)
        return false;
    if (!walk->frame->load->fit) {
        if (date.needs_order) {
            check_spelling(feature->trained, &date, walk->row, outcome);
            outcome->year_last += date.year_first_day == 0;
        }
        date = in_trained_zone(feature->trained, date, outcome);
    }
    to[0] = (float)(date.day + (double)date.second / DATE_DAY_SECONDS);
    to[FIELD_DAY] = (float)date.day;
    to[FIELD_SECOND] = (float)date.second;
    return true;
}

static void read_cell(const struct frame_walk *walk, const struct feature *feature, float *to,
                      size_t words, struct outcome *outcome)
{
    const struct cell cell = nn_frame_cell(walk->frame, &walk->record, feature->column);
    const char *markers = walk->frame->load->options->csv.missing;
    const bool is_date = feature->trained->role == ROLE_DATE;

    *to = NAN;
    if (nn_cell_is_missing(cell, markers, is_date) || nn_cell_is_error(cell, false) ||
        (is_date && nn_cell_is_in(cell, "NaT"))) {
        if (outcome->missing++ == 0)
            outcome->first_missing = walk->row;
    } else if (!is_date) {
        read_words(feature->trained, cell, to, words);
    } else if (read_date(walk, feature, to, outcome)) {
        outcome->invalid.known++;
    } else {
        outcome->first_invalid = outcome->invalid.cells == 0 ? walk->row : outcome->first_invalid;
        nn_unusable_add(&outcome->invalid, &outcome->invalid_texts, walk->frame->load,
                        feature->trained, cell);
    }
}

/* From the exact fields, since the days since 1970 resolve only minutes.  The first date column has
 * nothing to count from. */
static void count_elapsed(const struct layout *layout, float *sample)
{
    const float *previous = NULL;
    bool is_known = false;

    for (size_t i = 0; i < layout->count; i++) {
        float *date = sample + layout->fields[i].at;
        const bool is_present = !isnan(*date);

        if (layout->fields[i].column->role != ROLE_DATE)
            continue;
        if (layout->fields[i].column->is_elapsed && previous && is_present) {
            const double days = (double)(date[FIELD_DAY] - previous[FIELD_DAY]);
            const double seconds = (double)(date[FIELD_SECOND] - previous[FIELD_SECOND]);

            *date = is_known ? (float)(days + seconds / DATE_DAY_SECONDS) : NAN;
        }
        previous = date;
        is_known = is_present;
    }
}

static int report_zones(const struct frame *frame, const struct feature *feature,
                        const struct outcome *outcome)
{
    const struct load *load = frame->load;
    const struct schema_column *trained = feature->trained;
    const char *name = nn_frame_name(frame, feature->column);
    char zones[2][sizeof "+00:00" + 16], range[sizeof zones + sizeof " to "];

    for (size_t i = 0; i < 2; i++) {
        const int32_t zone = i == 0 ? trained->zone_low : trained->zone_high;

        snprintf(zones[i], sizeof zones[i], "%c%02d:%02d", zone < 0 ? '-' : '+', abs(zone) / 3600,
                 abs(zone) / 60 % 60);
    }
    snprintf(range, sizeof range, "%s%s%s", zones[0],
             trained->zone_low < trained->zone_high ? " to " : "",
             trained->zone_low < trained->zone_high ? zones[1] : "");
    if (outcome->converted > 0) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has %" PRIu64
                        " time%s in a different time zone than in training (%s); converted%s",
                        name, outcome->converted, plural(outcome->converted), range,
                        trained->zone_low < trained->zone_high ? ", but some may be an hour off"
                                                               : "");
    }
    if (trained->has_zone && outcome->zoneless > 0) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has times without a time zone; they were read as local to "
                        "that of training (%s)",
                        name, range);
    }
    if (outcome->other_zone[0]) {
        return nn_unusable_report(
            load, trained->has_clock,
            "column '%.60s' has times in %s, but training had %s; convert them to that zone", name,
            outcome->other_zone, trained->zone_name);
    }
    if (!trained->has_zone && trained->has_clock && outcome->zoned > 0) {
        return nn_unusable_report(
            load, true,
            "column '%.60s' has a time zone, but none is known from training; write "
            "its times as the training data does",
            name);
    }
    return NN_OK;
}

/* Dates that fit both orders are then misread too.  A labelled file shows that in its score. */
static int report_order(const struct frame *frame, const struct feature *feature,
                        const struct outcome *outcome)
{
    const struct load *load = frame->load;
    const bool day_first = is_day_first(feature->trained, load->options->robust.date_order);
    char problem[128];

    if (outcome->swapped == 0)
        return NN_OK;
    snprintf(
        problem, sizeof problem,
        "has the %s first, but the column is read with the %s first; see data.columns.date_order",
        day_first ? "month" : "day", day_first ? "day" : "month");
    if (outcome->agreeing == 0 && load->source->answers == NN_UNLABELLED &&
        outcome->invalid.distinct > feature->trained->unknown)
        return nn_frame_fail(frame, outcome->first_swapped, feature->column, problem);
    nn_note_warning(load->notes, load->path, "the date in row %zu of column '%s' %s",
                    outcome->first_swapped + 1, nn_frame_name(frame, feature->column), problem);
    return NN_OK;
}

/* A different separator suggests a different order, unless a day above 12 or the user settles it.
 * A two-digit year may also come first, and nothing settles its century. */
static int report_spelling(const struct frame *frame, const struct feature *feature,
                           const struct outcome *outcome)
{
    const struct load *load = frame->load;
    const bool is_given = load->options->robust.date_order != NN_DATES_AUTO;
    const bool has_order = outcome->agreeing > 0 || is_given;
    const bool has_short_year = outcome->new_spelling & DATE_SHORT_YEAR;
    const struct calendar read = nn_date_calendar(outcome->respelled_day);

    const bool lacks_order = (outcome->new_spelling & ~(unsigned)DATE_SHORT_YEAR) && !has_order;
    const bool may_begin_with_year = has_short_year && outcome->year_last == 0 && !is_given;

    if ((lacks_order || may_begin_with_year) && !load->options->csv.is_unchecked) {
        return nn_frame_fail(frame, outcome->respelled_row, feature->column,
                             "is written differently than in training, so the order of its parts "
                             "is unknown; write dates as 2021-03-15, or if the year is last, set "
                             "data.columns.date_order");
    }
    if (has_short_year || lacks_order) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has %s than in training, and row %zu was read as "
                        "%d-%02d-%02d; if that is wrong, write dates as 2021-03-15%s",
                        nn_frame_name(frame, feature->column),
                        has_short_year ? "shorter years" : "a different date separator",
                        outcome->respelled_row + 1, read.year, read.month, read.day,
                        has_short_year ? "" : " or set data.columns.date_order");
    }
    return NN_OK;
}

/* A few impossible dates, such as 0000-00-00, stand for missing ones.  Many mean a wrong format. */
static int report(const struct frame *frame, const struct feature *feature,
                  const struct outcome *outcome)
{
    const struct load *load = frame->load;
    const bool strict = load->options->refuse_missing;
    const char *problem = feature->trained->day_first
                              ? "is not a date or time such as 2021-03-15, 15/03/2021 or 14:30"
                              : "is not a date or time such as 2021-03-15, 03/15/2021 or 14:30";

    if (outcome->ambiguous > 0) {
        return nn_frame_fail(frame, outcome->first_ambiguous, feature->column,
                             "may have its day or its month first; write dates as 2021-03-15, or "
                             "set data.columns.date_order");
    }
    int err = report_order(frame, feature, outcome);
    if (!err)
        err = report_zones(frame, feature, outcome);
    if (err)
        return err;
    if (report_spelling(frame, feature, outcome))
        return NN_EFORMAT;
    if (strict && outcome->missing > 0)
        return nn_frame_fail(frame, outcome->first_missing, feature->column, "is a missing value");
    if (strict ? outcome->invalid.cells > 0
               : unusable_is_training(load) && outcome->invalid.cells > outcome->invalid.known)
        return nn_frame_fail(frame, outcome->first_invalid, feature->column, problem);
    frame->columns[feature->column].missing = outcome->missing;
    frame->columns[feature->column].unknowns = outcome->invalid;
    return NN_OK;
}

static bool is_parsed(const struct feature *feature)
{
    return feature->trained->role == ROLE_NUMBER || feature->trained->role == ROLE_CATEGORY;
}

/* Dates and texts, which the frame has skipped. */
static int read_unparsed(struct nn_dataset *data, const struct frame *frame,
                         const struct selection *selection, const struct layout *layout)
{
    struct outcome *outcomes = calloc(layout->count, sizeof *outcomes);
    struct frame_walk walk = nn_frame_walk(frame);

    if (!outcomes)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < layout->count; i++) {
        const struct feature *feature = &selection->features[i];

        outcomes[i].counts_ms =
            feature->trained->role == ROLE_DATE && nn_date_column_counts_ms(frame, feature->column);
    }
    while (nn_frame_step(&walk)) {
        float *sample = dataset_floats(data) + walk.row * data->inputs;

        for (size_t i = 0; i < layout->count; i++) {
            if (!is_parsed(&selection->features[i]))
                read_cell(&walk, &selection->features[i], sample + layout->fields[i].at,
                          layout->words, &outcomes[i]);
        }
        count_elapsed(layout, sample);
    }
    int err = nn_frame_end(&walk);
    for (size_t i = 0; i < layout->count; i++) {
        if (!err && !is_parsed(&selection->features[i]))
            err = report(frame, &selection->features[i], &outcomes[i]);
        nn_names_close(&outcomes[i].invalid_texts);
    }
    free(outcomes);
    return err;
}

/* Whether the fields are neighbouring columns of the frame, in the same order. */
static bool is_one_stretch(const struct selection *selection, const struct layout *layout)
{
    for (size_t i = 0; i < layout->count; i++) {
        if (layout->fields[i].at != i ||
            selection->features[i].column != selection->features[0].column + i)
            return false;
    }
    return layout->count > 0;
}

static int fill(struct nn_dataset *data, const struct frame *frame,
                const struct selection *selection, const struct layout *layout)
{
    const bool copies_rows = is_one_stretch(selection, layout);
    bool has_unparsed = false;

    for (size_t row = 0; row < frame->rows; row++) {
        const float *cells = frame->cells + row * frame->width;
        float *sample = dataset_floats(data) + row * data->inputs;

        if (copies_rows) {
            memcpy(sample, cells + selection->features[0].column, layout->count * sizeof *sample);
            continue;
        }
        for (size_t i = 0; i < layout->count; i++)
            sample[layout->fields[i].at] = cells[selection->features[i].column];
    }
    for (size_t i = 0; i < layout->count; i++)
        has_unparsed |= !is_parsed(&selection->features[i]);
    return has_unparsed ? read_unparsed(data, frame, selection, layout) : NN_OK;
}

int nn_fields_read(struct nn_dataset *data, const struct frame *frame,
                   const struct selection *selection)
{
    const struct load *load = frame->load;
    const bool has_text = nn_layout_width(load->schema, 1) > nn_layout_width(load->schema, 0);
    struct layout layout;
    size_t words = 1;
    int err = has_text ? measure_texts(frame, selection, &words) : NN_OK;

    data->count = frame->rows;
    data->inputs = nn_layout_width(load->schema, words);
    if (!err)
        err = nn_load_check_size(load, data);
    if (err)
        return err;
    err = nn_layout_open(&layout, load->schema, data->inputs) || dataset_take_memory(data)
              ? load_no_memory(load)
              : fill(data, frame, selection, &layout);
    nn_layout_close(&layout);
    return err;
}
