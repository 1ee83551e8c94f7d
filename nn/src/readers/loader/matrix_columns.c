/* SPDX-License-Identifier: MIT */
#include "matrix_columns.h"

#include "column_sample.h"
#include "nn/internal/suspects.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RANGES_LEN_MAX = 96 };

struct choice {
    struct matrix_columns *columns;
    struct frame *frame;
    const struct record_request *request;
    struct column_sample sample;
    char *roles;    /* (width), and a NUL */
    char *suspects; /* (width) an nn_suspect for each open column */
};

static bool is_vector(const struct choice *choice, size_t idx)
{
    return choice->frame->columns[idx].type == COLUMN_NUMBER;
}

static void add_vector(struct choice *choice, size_t idx)
{
    choice->frame->columns[idx].type = COLUMN_NUMBER;
    choice->columns->vectors[choice->columns->count++] = idx;
    choice->roles[idx] = NN_ROLE_VECTOR;
}

/* ---------- what the user has named ---------- */

static int find(const struct choice *choice, const char *option, const char *name, size_t *out)
{
    const struct header *header = &choice->frame->header;

    *out = nn_header_find(header, name);
    if (*out == NAMES_NONE)
        return nn_record_fail_unknown(choice->request, &header->names, option, name);
    if (nn_names_find(&header->duplicates, name) == NAMES_NONE)
        return NN_OK;
    return nn_load_fail(choice->frame->load,
                        "'%.60s' names more than one column; give %s a position such as '#%zu'",
                        name, option, *out + 1);
}

static int add_range(struct choice *choice, struct cell item)
{
    const struct frame *frame = choice->frame;
    const char *option = choice->request->options.vectors_option;
    char name[CELL_TEXT_MAX];
    size_t first, last;

    nn_cell_text(item, name);
    char *colon = nn_header_find(&frame->header, name) == NAMES_NONE ? strchr(name, ':') : NULL;
    if (colon)
        *colon = '\0';
    if (find(choice, option, name, &first) || find(choice, option, colon ? colon + 1 : name, &last))
        return NN_EFORMAT;
    if (last < first)
        return nn_load_fail(frame->load,
                            "%s: column '%.60s' comes after '%.60s'; expected FIRST:LAST", option,
                            name, nn_frame_name(frame, last));
    for (size_t i = first; i <= last; i++) {
        if (is_vector(choice, i))
            return nn_load_fail(frame->load, "%s lists column '%.60s' twice", option,
                                nn_frame_name(frame, i));
        if (i != choice->columns->id)
            add_vector(choice, i);
    }
    return NN_OK;
}

static int add_named_vectors(struct choice *choice)
{
    const char *at = choice->request->options.vectors;
    const bool is_one_name = nn_names_find_exact(&choice->frame->header.names, at) != NAMES_NONE;
    int err;

    do {
        const struct cell item = {.at = at, .len = is_one_name ? strlen(at) : strcspn(at, ",")};

        err = add_range(choice, item);
        at += item.len;
    } while (!err && *at++ == ',');
    return err;
}

static int take_named(struct choice *choice)
{
    const struct nn_records_options *options = &choice->request->options;

    if (options->id && !nn_record_declines_ids(choice->request)) {
        if (find(choice, options->id_option, options->id, &choice->columns->id))
            return NN_EFORMAT;
        choice->roles[choice->columns->id] = NN_ROLE_ID;
    }
    return options->vectors ? add_named_vectors(choice) : NN_OK;
}

/* ---------- the columns that are in doubt ---------- */

/* Is it neither named, nor a row index? */
static bool is_open(const struct choice *choice, size_t idx)
{
    return choice->roles[idx] == NN_ROLE_NONE && !(idx == 0 && choice->frame->header.has_index);
}

static int find_suspects(struct choice *choice)
{
    const size_t width = choice->frame->width, rows = choice->sample.rows;
    double *values = calloc(rows * width, sizeof *values); /* (rows, open columns) */
    const char **names = calloc(width, sizeof *names);
    const bool has_memory = values && names;
    size_t count = 0, filled = 0;

    for (size_t i = 0; has_memory && i < rows * width; i++) {
        if (!is_open(choice, i % width))
            continue;
        values[filled++] = nn_column_sample_value(&choice->sample, i / width, i % width);
        if (i < width)
            names[count++] = nn_frame_name(choice->frame, i);
    }
    if (has_memory)
        nn_suspects_find(values, rows, count, names, choice->suspects);
    /* Each verdict moves up to the position of its column. */
    for (size_t i = width; count > 0; i--)
        if (is_open(choice, i - 1))
            choice->suspects[i - 1] = choice->suspects[--count];
    free(values);
    free((void *)names);
    return has_memory ? NN_OK : load_no_memory(choice->frame->load);
}

static bool is_in_doubt(const struct choice *choice, size_t idx)
{
    const struct nn_records_options *options = &choice->request->options;
    const struct sampled_column *column = &choice->sample.columns[idx];

    if (choice->roles[idx] != NN_ROLE_NONE)
        return choice->roles[idx] == NN_ROLE_VECTOR && column->is_text;
    if (!is_open(choice, idx))
        return !options->id && options->skips_text && !column->counts_rows;
    if (column->is_text || nn_record_is_id_name(nn_frame_name(choice->frame, idx)) ||
        (column->is_whole && nn_header_continues_index(&choice->frame->header, idx)))
        return !options->vectors || !options->id;
    const bool may_be_ids =
        choice->suspects[idx] == NN_SUSPECT_IDS && !nn_record_declines_ids(choice->request);
    return !options->vectors && (may_be_ids || choice->suspects[idx] == NN_SUSPECT_LABELS);
}

/* The value of --vectors for the open columns that are not in doubt.  false: it is empty, or too
 * long. */
static bool list_certain(const struct choice *choice, char out[RANGES_LEN_MAX])
{
    size_t len = 0;

    for (size_t first = 0, end; first < choice->frame->width; first = end + 1) {
        end = first;
        while (end < choice->frame->width && is_open(choice, end) && !is_in_doubt(choice, end))
            end++;
        if (end > first && len < RANGES_LEN_MAX)
            len += (size_t)snprintf(out + len, RANGES_LEN_MAX - len, "%s#%zu:#%zu",
                                    len > 0 ? "," : "", first + 1, end);
    }
    return len > 0 && len < RANGES_LEN_MAX;
}

/* Sets the error for a caller without a chooser. */
static int explain_doubt(const struct choice *choice, size_t idx)
{
    const struct nn_records_options *options = &choice->request->options;
    const struct frame *frame = choice->frame;
    char ranges[RANGES_LEN_MAX], word[RECORD_WORD_MAX];
    char vectors[2 * RANGES_LEN_MAX] = "", id[2 * RECORD_WORD_MAX] = "";

    if (is_vector(choice, idx))
        return nn_load_fail(frame->load, "column '%.60s' does not hold single numbers",
                            nn_frame_name(frame, idx));
    if (!options->vectors && !list_certain(choice, ranges))
        return nn_load_fail(frame->load,
                            "is not a table of numbers; name its columns with %s and %s",
                            options->vectors_option, options->id_option);
    if (!options->vectors)
        snprintf(vectors, sizeof vectors, " %s '%s'", options->vectors_option, ranges);
    if (!options->id && !(is_open(choice, idx) && choice->suspects[idx] == NN_SUSPECT_LABELS))
        snprintf(id, sizeof id, " %s %s", options->id_option,
                 nn_record_word(&frame->header.names, idx, word));
    return nn_load_fail(frame->load, "column '%.60s' may hold ids or labels; add for example%s%s",
                        nn_frame_name(frame, idx), vectors, id);
}

/* ---------- the chooser's answer ---------- */

static int ask_chooser(struct choice *choice)
{
    const struct nn_column_chooser *chooser = choice->request->options.chooser;
    char *description = NULL;
    size_t len = 0;
    FILE *text = open_memstream(&description, &len);

    if (!text)
        return load_no_memory(choice->frame->load);
    nn_column_sample_describe(&choice->sample, choice->roles, text);
    const bool is_complete = !ferror(text);
    const int err =
        fclose(text) == 0 && is_complete
            ? chooser->choose(chooser->arg, description, len, choice->roles, choice->request->error)
            : load_no_memory(choice->frame->load);
    free(description);
    return err;
}

static uint64_t hash_header(const struct frame *frame)
{
    struct nn_records_info info = {.names = frame->header.has_index};

    for (size_t i = 0; i < frame->width; i++)
        nn_records_add_name(&info, nn_frame_name(frame, i));
    return info.names;
}

static void take_roles(struct choice *choice, const char *roles)
{
    const struct nn_records_options *options = &choice->request->options;
    struct matrix_columns *columns = choice->columns;

    for (size_t i = 0; i < choice->frame->width; i++) {
        if (roles[i] == NN_ROLE_VECTOR && !options->vectors) {
            add_vector(choice, i);
        } else if (roles[i] == NN_ROLE_ID && !options->id) {
            columns->id = i;
            columns->expects_integer_ids = !choice->sample.columns[i].is_text;
        }
    }
}

static void report(const struct choice *choice)
{
    const struct record_request *request = choice->request;
    const struct matrix_columns *columns = choice->columns;
    const struct frame *frame = choice->frame;
    const bool skips_index = frame->header.has_index && choice->roles[0] == NN_ROLE_NONE;
    char ids[96] = "";

    if (request->options.id_option && !request->options.id && !choice->sample.columns->counts_rows)
        snprintf(ids, sizeof ids, "; to have it in the result, add %s '#1'",
                 request->options.id_option);
    if (skips_index)
        nn_note(request->notes, request->path, "left out the unnamed first column (a row index)%s",
                ids);
    ids[0] = '\0';
    if (columns->id != NAMES_NONE)
        snprintf(ids, sizeof ids, ", ids from column '%.60s'", nn_frame_name(frame, columns->id));
    if (columns->count + skips_index < frame->width || request->options.vectors)
        nn_note(request->notes, request->path, "vectors from %zu column%s ('%.60s' to '%.60s')%s",
                columns->count, plural(columns->count), nn_frame_name(frame, columns->vectors[0]),
                nn_frame_name(frame, columns->vectors[columns->count - 1]), ids);
}

static int decide(struct choice *choice)
{
    const struct nn_records_options *options = &choice->request->options;
    const bool may_doubt = options->id_option && choice->sample.rows > 0;

    if (may_doubt && find_suspects(choice))
        return NN_ENOMEM;
    for (size_t i = 0; may_doubt && i < choice->frame->width; i++) {
        if (!is_in_doubt(choice, i))
            continue;
        int err = explain_doubt(choice, i);
        if (options->chooser)
            err = ask_chooser(choice);
        if (!err)
            take_roles(choice, choice->roles);
        return err;
    }
    for (size_t i = 0; !options->vectors && i < choice->frame->width; i++)
        if (is_open(choice, i))
            add_vector(choice, i);
    if (choice->sample.rows > 0 && choice->columns->count > 0)
        report(choice);
    return NN_OK;
}

/* The reader of JSON with lists gives the fields of nested objects names and positions. */
static bool may_name_nested_field(const struct choice *choice)
{
    const struct column_sample *sample = &choice->sample;
    const bool is_json = choice->frame->origin.format == ORIGIN_JSON;

    for (size_t i = 0; is_json && i < sample->rows * choice->frame->width; i++)
        if (sample->cells[i].len > 0 && sample->cells[i].at[0] == '{')
            return true;
    return false;
}

static int choose(struct choice *choice)
{
    struct nn_column_chooser *chooser = choice->request->options.chooser;
    const uint64_t header = hash_header(choice->frame);

    if (take_named(choice))
        return may_name_nested_field(choice) ? NN_EMISSING : NN_EFORMAT;
    if (chooser && chooser->roles && chooser->header == header &&
        strlen(chooser->roles) == choice->frame->width) {
        take_roles(choice, chooser->roles);
        return NN_OK;
    }
    const int err = decide(choice);
    if (err)
        return err;
    if (choice->columns->count == 0)
        return nn_load_fail(choice->frame->load, "has no columns of numbers");
    if (chooser && choice->sample.rows > 0) {
        free(chooser->roles);
        chooser->header = header;
        chooser->roles = choice->roles;
        choice->roles = NULL;
    }
    return NN_OK;
}

static int check_formulas(const struct matrix_columns *columns, const struct frame *frame)
{
    for (size_t i = 0; i < frame->width; i++) {
        const bool is_used = frame->columns[i].type == COLUMN_NUMBER || i == columns->id;

        if (is_used && nn_origin_lists(frame->origin.uncalculated, i)) {
            return nn_load_fail(frame->load,
                                "column '%.60s' has formulas that were never calculated; open the "
                                "workbook in a spreadsheet program and save it",
                                nn_frame_name(frame, i));
        }
    }
    return NN_OK;
}

int nn_matrix_columns_choose(struct matrix_columns *columns, struct frame *frame,
                             const struct record_request *request)
{
    struct choice choice = {columns, frame, request, .roles = calloc(frame->width + 1, 1),
                            .suspects = calloc(frame->width, 1)};

    *columns =
        (struct matrix_columns){.vectors = calloc(frame->width, sizeof(size_t)), .id = NAMES_NONE};
    int err = nn_column_sample_open(&choice.sample, frame);
    if (!columns->vectors || !choice.roles || !choice.suspects) {
        err = load_no_memory(frame->load);
    } else if (!err) {
        memset(choice.roles, NN_ROLE_NONE, frame->width);
        for (size_t i = 0; i < frame->width; i++)
            frame->columns[i].type = COLUMN_SKIPPED;
        err = choose(&choice);
    }
    nn_column_sample_close(&choice.sample);
    free(choice.roles);
    free(choice.suspects);
    return err ? err : check_formulas(columns, frame);
}

/* ---------- the order of a folder's columns ---------- */

struct named_column {
    const char *name;
    uint64_t hash;        /* of the name, whatever its case */
    size_t column, place; /* in the table, and in the vector */
};

static int by_name(const void *left, const void *right)
{
    const struct named_column *a = left, *b = right;

    if (a->hash != b->hash)
        return a->hash < b->hash ? -1 : 1;
    return strcmp(a->name, b->name);
}

int nn_matrix_columns_align(struct matrix_columns *columns, const struct frame *frame,
                            struct nn_column_order *order)
{
    const size_t count = columns->count;
    struct named_column *sorted = calloc(count, sizeof *sorted);
    uint64_t name_set = 0;

    if (!sorted)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < count; i++) {
        const char *name = nn_frame_name(frame, columns->vectors[i]);
        struct nn_records_info alone = {.name_set = 0};

        nn_records_add_name(&alone, name);
        sorted[i] = (struct named_column){name, alone.name_set, columns->vectors[i], i};
        name_set += alone.name_set;
    }
    qsort(sorted, count, sizeof *sorted, by_name);
    if (!order->places) {
        *order = (struct nn_column_order){name_set, count, calloc(count, sizeof(size_t))};
        for (size_t i = 0; order->places && i < count; i++)
            order->places[i] = sorted[i].place;
    } else if (order->count == count && order->name_set == name_set) {
        for (size_t i = 0; i < count; i++)
            columns->vectors[order->places[i]] = sorted[i].column;
    }
    free(sorted);
    return order->places ? NN_OK : load_no_memory(frame->load);
}
