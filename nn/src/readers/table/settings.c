/* SPDX-License-Identifier: MIT */
#include "settings.h"

#include <math.h>
#include <string.h>

enum setting {
    SETTING_ELAPSED,
    SETTING_LOG,
    SETTING_BINNED,
    SETTING_MARK_MISSING,
    SETTING_SENTINEL
};

/* The setting that has already decided what the column is. */
static const char *earlier_key(const struct frame *frame, size_t idx)
{
    if (frame->columns[idx].is_answer)
        return frame->load->source->answers == NN_LABELS ? "data.train.label" : "data.train.target";
    return frame->columns[idx].type == COLUMN_TEXT ? "data.columns.categorical"
                                                   : "data.columns.dates";
}

static int set_roles(struct frame *frame, const char *list, enum role role)
{
    char name[CELL_TEXT_MAX];
    size_t idx;

    for (struct cell item; nn_cell_next(&list, &item);) {
        const int err = nn_frame_find(frame, nn_cell_text(item, name), &idx);

        if (err)
            return err;
        const enum role earlier = frame->load->fit->columns[idx].role;
        if (frame->columns[idx].type == COLUMN_AUTO) {
            frame->columns[idx].type = COLUMN_SKIPPED;
            frame->load->fit->columns[idx].role = role;
        } else if (frame->columns[idx].type != COLUMN_SKIPPED ||
                   (earlier != ROLE_NUMBER && earlier != role)) {
            nn_note_warning(frame->load->notes, frame->load->path,
                            "data.columns.%s does not apply to column '%s', which is also in %s",
                            role == ROLE_DATE ? "dates" : "text", name, earlier_key(frame, idx));
        }
    }
    return NN_OK;
}

int nn_settings_mark_roles(struct frame *frame)
{
    const struct nn_robust *robust = &frame->load->options->robust;
    const int err = set_roles(frame, robust->dates, ROLE_DATE);

    return err ? err : set_roles(frame, robust->text, ROLE_TEXT);
}

/* Cuts "=NUMBER" off the item. */
static bool take_sentinel(char *item, float *out)
{
    char *mark = strrchr(item, '=');
    double value;

    if (!mark || !nn_cell_number(nn_cell_of(mark + 1), '.', &value) || !isfinite((float)value))
        return false;
    *mark = '\0';
    *out = (float)value;
    return true;
}

static bool is_later_date(const struct nn_schema *schema, size_t idx)
{
    size_t first = 0;

    while (first < idx && schema->columns[first].role != ROLE_DATE)
        first++;
    return first < idx && schema->columns[idx].role == ROLE_DATE;
}

static int apply_setting(const struct frame *frame, enum setting setting, char *item)
{
    static const char *const keys[] = {"elapsed", "log", "binned", "mark_missing", "sentinels"};
    static const char *const allowed[] = {
        "dates after an earlier date column", "numeric features and targets",
        "numeric features and dates", "features", "numeric features and targets"};
    const struct load *load = frame->load;
    float sentinel = 0;
    size_t idx;

    if (setting == SETTING_SENTINEL && !take_sentinel(item, &sentinel))
        return nn_load_fail(load, "data.columns.sentinels has '%.60s' (allowed: COLUMN=NUMBER)",
                            item);
    const int err = nn_frame_find(frame, item, &idx);
    if (err || load->fit->columns[idx].role == ROLE_IGNORED)
        return err;
    struct schema_column *column = &load->fit->columns[idx];
    const bool is_number = frame->columns[idx].type == COLUMN_NUMBER;

    if (setting == SETTING_ELAPSED && is_later_date(load->fit, idx)) {
        column->is_elapsed = true;
    } else if (setting == SETTING_LOG && is_number) {
        column->log_unit = 1; /* until it is fitted */
    } else if (setting == SETTING_SENTINEL && is_number) {
        if (column->has_sentinel) {
            return nn_load_fail(load,
                                "column '%.60s' has several sentinels (allowed: one; list "
                                "others in data.csv.missing)",
                                item);
        }
        column->has_sentinel = true;
        column->sentinel = sentinel;
    } else if (setting == SETTING_BINNED && schema_is_numeric(column)) {
        if (!column->knots && !nn_schema_set_bins(column, load->options->robust.bins))
            return load_no_memory(load);
    } else if (setting == SETTING_MARK_MISSING && column->role != ROLE_ANSWER) {
        column->mark_missing = true;
        /* An unseen category of an open column may be a rare one of training, which was no gap. */
        column->marks_unseen = column->role == ROLE_CATEGORY && !column->is_open;
    } else {
        return nn_load_fail(load, "column '%.60s' cannot be in data.columns.%s (allowed: %s)", item,
                            keys[setting], allowed[setting]);
    }
    return NN_OK;
}

int nn_settings_apply(const struct frame *frame)
{
    const struct nn_robust *robust = &frame->load->options->robust;
    const char *lists[] = {robust->elapsed, robust->log, robust->binned, robust->mark_missing,
                           robust->sentinels};
    char text[CELL_TEXT_MAX];
    int err = NN_OK;

    if (robust->bins > NN_BINS_MAX)
        return nn_load_fail(frame->load, "data.columns.bins is %u (allowed: at most %d)",
                            robust->bins, NN_BINS_MAX);
    for (int i = SETTING_ELAPSED; i <= SETTING_SENTINEL; i++) {
        for (struct cell item; !err && nn_cell_next(&lists[i], &item);)
            err = apply_setting(frame, (enum setting)i, nn_cell_text(item, text));
    }
    return err;
}
