/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a table of paths and class names is all text, so the usual rules cannot tell whether it
 * has a header.  Its first rows are therefore probed without one.  They show which column names
 * images, which folder holds them, and whether the first row names an image too.
 */
#include "image_table.h"

#include "../table/encode.h"
#include "../table/selection.h"
#include "folder.h"
#include "split_names.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PROBED_ROWS = 8, PROBED_COLUMNS = 64, ROOTS_MAX = 256, ROOT_DEPTH = 2 };

struct probe {
    const struct load *load;
    struct names cells[PROBED_COLUMNS]; /* of the first rows, with any header */
    size_t width;
    struct names roots; /* where the images may be, with slashes; the table's folder is first */

    size_t column;
    size_t root, rival; /* NAMES_NONE: the files were not found; no other folder has them */
    bool has_header;
};

/* ---------- the first rows ---------- */

/* Opens the table with this header setting.  The frame borrows the rest of `table`. */
struct table {
    struct nn_source source;
    struct nn_data_options options;
    struct load load;
    struct frame frame;
};

static int open_table(struct table *table, const struct load *load, enum nn_header header)
{
    *table = (struct table){.source = *load->source, .options = *load->options, .load = *load};
    table->source.limit = 0;
    table->options.csv.header = header;
    table->load.source = &table->source;
    table->load.options = &table->options;
    return nn_frame_open(&table->frame, &table->load);
}

static int read_first_rows(struct probe *probe)
{
    struct load quiet = *probe->load;
    struct record record = {.count = 0};
    char text[CELL_TEXT_MAX];
    struct table table;

    quiet.notes = NULL;
    int err = open_table(&table, &quiet, NN_HEADER_NO);
    struct csv csv = table.frame.body;
    probe->width = table.frame.width;
    for (size_t i = 0; table.frame.header.present && i < probe->width && i < PROBED_COLUMNS; i++) {
        /* Some formats always have column names. */
        if (!nn_names_append(&probe->cells[i], nn_frame_name(&table.frame, i)))
            err = load_no_memory(probe->load);
    }
    for (size_t row = 0; !err && row <= PROBED_ROWS && nn_csv_next(&csv, &record); row++) {
        for (size_t i = 0; i < probe->width && i < PROBED_COLUMNS; i++) {
            if (!nn_names_append(
                    &probe->cells[i],
                    i < record.count ? nn_frame_text(&table.frame, record.cells[i], text) : ""))
                err = load_no_memory(probe->load);
        }
    }
    nn_record_close(&record);
    nn_frame_close(&table.frame);
    return err;
}

static bool names_images(const struct names *cells)
{
    size_t count = 0;

    for (size_t i = 0; i < cells->count; i++)
        count += nn_image_has_suffix(nn_names_at(cells, i));
    return count > 0 && 2 * count + 1 >= cells->count;
}

/* ---------- the folder ---------- */

static void add_subfolders(struct names *roots, size_t idx)
{
    const char *root = nn_names_at(roots, idx);
    struct names below = {.count = 0};
    char path[IMAGE_PATH_MAX];

    nn_folder_subfolders(&below, root[0] ? root : ".");
    for (size_t i = 0; i < below.count && roots->count < ROOTS_MAX; i++) {
        snprintf(path, sizeof path, "%s%s/", root, nn_names_at(&below, i));
        nn_names_add(roots, path);
    }
    nn_names_close(&below);
}

/* Do most rows below the first name different files there? */
static bool holds_images(const char *root, const struct names *cells)
{
    const size_t first = cells->count > 1;
    struct names found = {.count = 0};
    char path[IMAGE_PATH_MAX];
    size_t count = 0;

    for (size_t i = first; i < cells->count; i++) {
        if (!nn_image_locate(path, root, nn_names_at(cells, i)))
            continue;
        /* Labels such as 0 and 1 recur, and could pass for 0.png and 1.png. */
        count += names_images(cells) || nn_names_find_exact(&found, path) == NAMES_NONE;
        nn_names_add(&found, path);
    }
    nn_names_close(&found);
    return 2 * count > cells->count - first;
}

/* train.csv belongs to train_images rather than to test_images. */
static bool is_named_like_table(const struct probe *probe, size_t root)
{
    const char *slash = strrchr(probe->load->path, '/');
    const char *file = slash ? slash + 1 : probe->load->path;
    const char *folder = nn_names_at(&probe->roots, root) + strlen(nn_names_at(&probe->roots, 0));
    const enum split_role role = nn_split_name(file).role;

    return role != SPLIT_NONE && role == nn_split_name(folder).role;
}

static void search_roots(struct probe *probe, size_t column, size_t first)
{
    bool is_preferred = false;

    for (size_t i = first; i < probe->roots.count; i++) {
        if (!holds_images(nn_names_at(&probe->roots, i), &probe->cells[column]))
            continue;
        const bool alike = is_named_like_table(probe, i);
        if (probe->root == NAMES_NONE || (alike && !is_preferred)) {
            probe->root = i;
            probe->rival = NAMES_NONE;
            is_preferred = alike;
        } else if (alike == is_preferred) {
            probe->rival = i;
        }
    }
}

/* Tries the given folder, or the table's and then those below it, level by level. */
static bool find_root(struct probe *probe, size_t column)
{
    const char *given = probe->load->source->image_root, *path = probe->load->path;
    const char *slash = strrchr(path, '/');
    const bool is_given = given && given[0];
    char top[IMAGE_PATH_MAX];

    if (is_given)
        snprintf(top, sizeof top, "%s/", given);
    else
        snprintf(top, sizeof top, "%.*s", slash ? (int)(slash + 1 - path) : 0, path);
    nn_names_close(&probe->roots);
    nn_names_add(&probe->roots, top);
    search_roots(probe, column, 0);
    for (size_t depth = 0, first = 0; !is_given && probe->root == NAMES_NONE && depth < ROOT_DEPTH;
         depth++) {
        const size_t end = probe->roots.count;

        for (; first < end; first++)
            add_subfolders(&probe->roots, first);
        search_roots(probe, column, end);
    }
    return probe->root != NAMES_NONE;
}

/* ---------- the column ---------- */

static size_t find_named_column(const struct probe *probe, const char *name)
{
    struct header header = {.present = true};
    char position[24];

    for (size_t i = 0; i < probe->width && i < PROBED_COLUMNS; i++) {
        const char *top = nn_names_at(&probe->cells[i], 0);

        snprintf(position, sizeof position, "#%zu", i + 1);
        if (!top || !top[0] || nn_names_add(&header.names, top) != i)
            nn_names_add(&header.names, position);
    }
    const size_t idx = nn_header_find(&header, name);
    nn_header_close(&header);
    return idx;
}

static bool is_titled_like_files(const struct names *cells)
{
    static const char *const endings[] = {"id", "name", "image", "img", "photo", "file", "path"};

    for (size_t i = 0; cells->count > 0 && i < sizeof endings / sizeof *endings; i++) {
        if (file_has_suffix(nn_names_at(cells, 0), endings[i]))
            return true;
    }
    return false;
}

/* Names without a suffix are tried only in a narrow table, which has no other features. */
static size_t detect_column(struct probe *probe)
{
    size_t unfound = NAMES_NONE;

    for (size_t i = 0; i < probe->width && i < PROBED_COLUMNS; i++) {
        if (names_images(&probe->cells[i]) && find_root(probe, i))
            return i;
        if (names_images(&probe->cells[i]) && unfound == NAMES_NONE)
            unfound = i;
    }
    for (size_t i = 0; unfound == NAMES_NONE && probe->width <= 2 && i < probe->width; i++) {
        if (is_titled_like_files(&probe->cells[i]) && find_root(probe, i))
            return i;
    }
    return unfound;
}

static void close_probe(struct probe *probe)
{
    for (size_t i = 0; i < PROBED_COLUMNS; i++)
        nn_names_close(&probe->cells[i]);
    nn_names_close(&probe->roots);
}

/* Close the probe even after a failure. */
static int open_probe(struct probe *probe, const struct load *load)
{
    const char *name = load->source->image_column ? load->source->image_column : "";
    const enum nn_header header = load->options->csv.header;
    char path[IMAGE_PATH_MAX];

    *probe = (struct probe){.load = load, .root = NAMES_NONE, .rival = NAMES_NONE};
    const int err = read_first_rows(probe);
    if (err)
        return err;
    probe->column = name[0] ? find_named_column(probe, name) : detect_column(probe);
    if (probe->column == NAMES_NONE || probe->cells[probe->column].count == 0) {
        file_fail(load->error, NN_EMISSING, load->path, "none of its first %d columns %s%.60s%s",
                  PROBED_COLUMNS, name[0] ? "is named '" : "holds paths of images", name,
                  name[0] ? "'" : "");
        return NN_EMISSING;
    }
    if (name[0])
        find_root(probe, probe->column);
    const char *top = nn_names_at(&probe->cells[probe->column], 0);
    const bool is_image = nn_image_has_suffix(top) ||
                          (probe->root != NAMES_NONE &&
                           nn_image_locate(path, nn_names_at(&probe->roots, probe->root), top));
    probe->has_header = header == NN_HEADER_AUTO ? !is_image : header == NN_HEADER_YES;
    return NN_OK;
}

/* ---------- all rows ---------- */

static int take_root(struct image_list *list, const struct probe *probe)
{
    const struct load *load = list->load;
    const struct names *cells = &probe->cells[probe->column];
    const char *top = probe->roots.count > 0 ? nn_names_at(&probe->roots, 0) : "";
    const char *root = probe->root != NAMES_NONE ? nn_names_at(&probe->roots, probe->root) : top;
    const char *key = load->source->is_test && load->source->answers != NN_UNLABELLED
                          ? "data.test.image_root"
                          : "data.train.image_root";

    if (probe->rival != NAMES_NONE) {
        return nn_load_fail(load, "its images could be in '%.80s' or '%.80s'; use --set %s=FOLDER",
                            root + strlen(top),
                            nn_names_at(&probe->roots, probe->rival) + strlen(top), key);
    }
    if (probe->root == NAMES_NONE && !(load->source->image_root && load->source->image_root[0])) {
        return nn_load_fail(load,
                            "cannot find its images, such as '%.80s', in or below its folder; use "
                            "--set %s=FOLDER",
                            nn_names_at(cells, cells->count > 1), key);
    }
    if (root != top)
        nn_note(load->notes, load->path, "its images are in '%s'", root + strlen(top));
    snprintf(list->root, sizeof list->root, "%s", root);
    return NN_OK;
}

static int check_answers(const struct frame *frame, const struct selection *selection)
{
    const struct load *load = frame->load;

    for (size_t i = 0; i < selection->answer_count; i++) {
        const size_t idx = selection->answers[i];
        const struct frame_column *column = &frame->columns[idx];

        if (column->overflowed)
            return nn_load_fail(load, "has more than %d classes, which is the limit",
                                NN_CLASSES_MAX);
        if (column->type == COLUMN_NUMBER && column->texts > 0)
            return nn_frame_fail(
                frame, column->first_text, idx,
                "is not a number; to predict classes, use label instead of target");
        if (column->missing > 0 && load->options->refuse_missing)
            return nn_frame_fail(frame, column->first_missing, idx, "is a missing value");
        if (nn_encode_check_blanks(frame, idx))
            return NN_EFORMAT;
        if (load->fit && nn_names_add(&load->fit->answers, nn_frame_name(frame, idx)) == NAMES_NONE)
            return load_no_memory(load);
    }
    if (load->fit)
        load->fit->has_header = frame->header.present;
    return NN_OK;
}

static int add_row(struct image_list *list, const struct frame *frame, const struct record *record,
                   size_t column, const char *label, const float *targets)
{
    char name[CELL_TEXT_MAX];
    struct nn_error why;

    if (column < record->count && record->cells[column].len > 0)
        return nn_image_list_add(list, nn_frame_text(frame, record->cells[column], name), label,
                                 targets);
    file_fail(&why, NN_EFORMAT, list->load->path, "line %" PRIu64 " names no image", record->line);
    nn_image_list_reject(list, &why);
    return NN_OK;
}

static int add_rows(struct image_list *list, const struct frame *frame,
                    const struct selection *selection, size_t column)
{
    const struct load *load = list->load;
    const bool has_labels = load->source->answers == NN_LABELS;
    float *answers = calloc(selection->answer_count + 1, sizeof *answers);
    struct record record = {.count = 0};
    struct csv csv = frame->body;
    char marker[CELL_TEXT_MAX] = ""; /* a missing label such as NA may be a class */
    size_t unanswered = 0;
    int err = answers ? NN_OK : load_no_memory(load);

    list->targets = has_labels ? 0 : (uint32_t)selection->answer_count;
    for (size_t row = 0; !err && row < frame->rows && nn_frame_next(frame, &csv, &record); row++) {
        for (size_t i = 0; i < selection->answer_count; i++)
            answers[i] = frame->cells[row * frame->width + selection->answers[i]];
        if (!nn_all_finite(answers, selection->answer_count)) {
            unanswered++;
            if (has_labels && !marker[0])
                nn_cell_text(record.cells[selection->answers[0]], marker);
        } else if (has_labels) {
            const struct names *labels = &frame->columns[selection->answers[0]].values;

            err = add_row(list, frame, &record, column, nn_names_at(labels, (size_t)answers[0]),
                          NULL);
        } else {
            err = add_row(list, frame, &record, column, NULL, answers);
        }
    }
    nn_record_close(&record);
    free(answers);
    if (unanswered > 0) {
        nn_note_warning(load->notes, load->path, "skipped %zu row%s without a %s%s%.40s%s",
                        unanswered, plural(unanswered), has_labels ? "label" : "target",
                        marker[0] ? "; '" : "", marker,
                        marker[0] ? "' counts as missing (see data.csv.missing)" : "");
    }
    if (!err && unanswered == frame->rows)
        err = nn_load_fail(load, "no row has a %s", has_labels ? "label" : "target");
    return err;
}

static int read_rows(struct image_list *list, const struct probe *probe)
{
    struct selection selection = {.features = NULL};
    struct table table;
    struct frame *frame = &table.frame;
    int err = open_table(&table, list->load, probe->has_header ? NN_HEADER_YES : NN_HEADER_NO);

    if (!err)
        err = nn_selection_open(&selection, frame);
    const size_t column = probe->column;
    if (!err && (column >= frame->width || frame->columns[column].is_answer))
        err = nn_load_fail(list->load, "column %zu holds the images, not a label or target",
                           column + 1);
    for (size_t i = 0; !err && i < frame->width; i++) {
        if (!frame->columns[i].is_answer)
            frame->columns[i].type = COLUMN_SKIPPED;
    }
    if (!err)
        err = nn_frame_parse(frame);
    if (!err)
        err = check_answers(frame, &selection);
    if (!err)
        err = add_rows(list, frame, &selection, column);
    nn_selection_close(&selection);
    nn_frame_close(frame);
    return err;
}

int nn_image_table_list(struct image_list *list)
{
    struct probe probe;
    int err = open_probe(&probe, list->load);

    if (!err)
        err = take_root(list, &probe);
    if (!err)
        err = read_rows(list, &probe);
    close_probe(&probe);
    return err;
}

int nn_image_table_probe(struct nn_image_table *out, const struct load *load)
{
    struct probe probe;
    const int err = open_probe(&probe, load);

    if (!err) {
        *out = (struct nn_image_table){.column = probe.column,
                                       .width = probe.width,
                                       .has_header = probe.has_header,
                                       .has_files = probe.root != NAMES_NONE};
    }
    close_probe(&probe);
    return err;
}
