/* SPDX-License-Identifier: MIT */
/* The saved form of a schema, which docs/reference/input-formats.md describes. */
#include "../io/file.h"
#include "../io/safetensors.h"
#include "../text/date.h"
#include "schema.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

/* Only the robust encoding needs the second version. */
enum { VERSION_BASIC = 1, VERSION_ROBUST = 2, ROLES = ROLE_ANSWER + 1 };

/* Whatever was fitted to floats lies within these, and then no formula overflows a double. */
static const double size_max = 1e100, divisor_min = 1e-100;

static const char *const roles[ROLES] = {"number", "date", "text", "category", "ignored", "answer"};

static const char *const backgrounds[] = {"white", "gray", "black"};

static json_t *pack_names(const struct names *names)
{
    return names->list ? json_deep_copy(names->list) : json_array();
}

/* Returns the array, or frees it and returns NULL. */
static json_t *append(json_t *array, json_t *item)
{
    if (json_array_append_new(array, item) == 0)
        return array;
    json_decref(array);
    return NULL;
}

static json_t *pack_scaling(const struct scaling *scaling)
{
    json_t *list = json_array();

    for (size_t i = 0; i < scaling->count; i++)
        list = append(list,
                      json_pack("[ff]", scaling->moments[i].mean, scaling->moments[i].deviation));
    return list;
}

/* The default is left out, so that released schemas keep their text. */
static bool add_pixels(json_t *root, const struct nn_pixels *pixels)
{
    if (pixels->scales_jpeg && json_object_set_new(root, "scales_jpeg", json_true()))
        return false;
    return nn_pixels_are_equal(pixels, &(struct nn_pixels){.black = 0}) ||
           json_object_set_new(root, "pixels",
                               json_pack("{sf sf ss}", "black", pixels->black, "white",
                                         pixels->white, "background",
                                         backgrounds[pixels->background])) == 0;
}

static json_t *pack_knots(const struct schema_column *column)
{
    json_t *list = json_array();

    for (size_t i = 0; i < column->knot_count; i++)
        list = append(list, json_real(column->knots[i]));
    return list;
}

/* Returns the object, or frees it and returns NULL. */
static json_t *set(json_t *object, const char *key, json_t *value)
{
    if (json_object_set_new(object, key, value) == 0)
        return object;
    json_decref(object);
    return NULL;
}

static json_t *set_flag(json_t *object, const char *key, bool flag)
{
    return flag ? set(object, key, json_true()) : object;
}

static json_t *pack_column(const char *name, const struct schema_column *column)
{
    json_t *out = json_pack("{ss ss sO*}", "name", name, "role", roles[column->role], "categories",
                            column->categories.list);

    if (column->has_sentinel)
        out = set(out, "sentinel", json_real((double)column->sentinel));
    if (column->log_unit > 0)
        out = set(out, "log", json_real(column->log_unit));
    if (column->log_factor > 0)
        out = set(out, "log_factor", json_real(column->log_factor));
    if (column->offset != 0)
        out = set(out, "offset", json_real(column->offset));
    if (column->has_range)
        out = set(out, "range", json_pack("[ff]", column->low, column->high));
    if (column->has_extent)
        out = set(out, "extent",
                  json_pack("[fffI]", column->extent.low, column->extent.high, column->extent.small,
                            (json_int_t)column->extent.small_count));
    if (column->unknown > 0)
        out = set(out, "unknown", json_integer((json_int_t)column->unknown));
    if (column->line_breaks > 0)
        out = set(out, "line_breaks", json_integer((json_int_t)column->line_breaks));
    if (column->symbols[0])
        out = set(out, "symbols", json_string(column->symbols));
    out = set_flag(out, "drifts", column->drifts);
    out = set_flag(out, "limits_distant", column->limits_distant);
    if (column->bins > 0) {
        out = set(out, "bins", json_integer((json_int_t)column->bins));
        out = set(out, "knots", pack_knots(column));
    }
    if (column->has_common)
        out = set(out, "common", json_integer((json_int_t)column->common));
    if (column->has_zone)
        out = set(out, "zone", json_pack("[ii]", column->zone_low, column->zone_high));
    if (column->low_months | column->high_months)
        out = set(out, "zone_months",
                  json_pack("[ii]", (int)column->low_months, (int)column->high_months));
    if (column->zone_name[0])
        out = set(out, "zone_name", json_string(column->zone_name));
    if (column->spelling)
        out = set(out, "spelling", json_integer(column->spelling));
    if (column->unit[0])
        out = set(out, "unit", json_string(column->unit));
    if (column->word_scale > 0) {
        out = set(out, "word_scale", json_real(column->word_scale));
        out = set(out, "key_words", json_integer((json_int_t)column->key_words));
    }
    out = set_flag(out, "open", column->is_open);
    out = set_flag(out, "calendar", column->has_calendar);
    out = set_flag(out, "clock", column->has_clock);
    out = set_flag(out, "elapsed", column->is_elapsed);
    out = set_flag(out, "day_first", column->day_first);
    out = set_flag(out, "lacks_order", column->lacks_order);
    out = set_flag(out, "marks_unseen", column->marks_unseen);
    return set_flag(out, "mark_missing", column->mark_missing);
}

char *nn_schema_json(const struct nn_schema *schema)
{
    const char decimal[] = {schema->decimal, '\0'};
    json_t *columns = json_array();

    for (size_t i = 0; i < schema->names.count; i++)
        columns = append(columns, pack_column(nn_names_at(&schema->names, i), &schema->columns[i]));
    json_t *root = json_pack(
        "{si sI sb sb ss so so so so so s{sf sI}}", "version",
        schema->is_robust ? VERSION_ROBUST : VERSION_BASIC, "inputs", (json_int_t)schema->inputs,
        "bytes", schema->bytes, "header", schema->has_header, "decimal", decimal, "columns",
        columns, "answers", pack_names(&schema->answers), "classes", pack_names(&schema->classes),
        "features", pack_scaling(&schema->features), "targets", pack_scaling(&schema->targets),
        "split", "fraction", schema->split.fraction, "seed", (json_int_t)schema->split.seed);
    if (schema->grouped_separator)
        root = set(root, "grouped_separator", json_stringn(&schema->grouped_separator, 1));
    char *text = add_pixels(root, &schema->pixels) ? json_dumps(root, JSON_COMPACT) : NULL;
    json_decref(root);
    return text;
}

static bool unpack_names(struct names *names, const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *name = json_string_value(json_array_get(list, i));

        if (!name || nn_names_add(names, name) != i)
            return false;
    }
    return json_is_array(list) && names->count <= NN_COLUMNS_MAX;
}

static bool unpack_scaling(struct scaling *scaling, const json_t *list)
{
    scaling->count = json_array_size(list);
    scaling->moments = calloc(scaling->count + 1, sizeof *scaling->moments);
    for (size_t i = 0; scaling->moments && i < scaling->count; i++) {
        struct moments *to = &scaling->moments[i];

        if (json_unpack(json_array_get(list, i), "[FF!]", &to->mean, &to->deviation) ||
            fabs(to->mean) > (double)FLT_MAX || to->deviation < 0)
            return false;
    }
    return json_is_array(list) && scaling->moments;
}

static bool unpack_range(struct schema_column *column, json_t *range)
{
    column->has_range = true;
    return schema_is_numeric(column) &&
           json_unpack(range, "[FF!]", &column->low, &column->high) == 0 &&
           -size_max <= column->low && column->low <= column->high && column->high <= size_max;
}

static bool unpack_checks(struct schema_column *column, json_t *object)
{
    struct extent *extent = &column->extent;
    json_int_t small_count = 0, unknown = 0;
    const char *symbols = "";

    if (json_unpack(object, "{s?[FFFI!] s?I s?s}", "extent", &extent->low, &extent->high,
                    &extent->small, &small_count, "unknown", &unknown, "symbols", &symbols) ||
        strlen(symbols) >= sizeof column->symbols)
        return false;
    column->has_extent = json_object_get(object, "extent") != NULL;
    column->drifts = json_is_true(json_object_get(object, "drifts"));
    extent->small_count = (uint64_t)small_count;
    column->unknown = (uint64_t)unknown;
    column->line_breaks = (uint64_t)json_integer_value(json_object_get(object, "line_breaks"));
    memcpy(column->symbols, symbols, strlen(symbols) + 1);
    return -size_max <= extent->low && extent->low <= extent->high && extent->high <= size_max;
}

static bool unpack_knots(struct schema_column *column, json_int_t bins, const json_t *list)
{
    if (bins < 0 || bins > NN_BINS_MAX || json_array_size(list) > (size_t)bins + (bins > 0) ||
        !nn_schema_set_bins(column, (size_t)bins))
        return false;
    for (size_t i = 0; i < json_array_size(list); i++) {
        const double knot = json_number_value(json_array_get(list, i));

        if (fabs(knot) > size_max || (i > 0 && knot <= column->knots[i - 1]))
            return false;
        column->knots[column->knot_count++] = knot;
    }
    return true;
}

static bool unpack_robust(struct schema_column *column, json_t *object)
{
    int open = 0, calendar = 0, clock = 0, day_first = 0, mark_missing = 0;
    json_int_t bins = 0, common = -1;
    double sentinel = (double)NAN;
    json_t *knots = NULL;

    if (json_unpack(object, "{s?F s?F s?I s?o s?I s?b s?b s?b s?b s?b}", "sentinel", &sentinel,
                    "log", &column->log_unit, "bins", &bins, "knots", &knots, "common", &common,
                    "open", &open, "calendar", &calendar, "clock", &clock, "day_first", &day_first,
                    "mark_missing", &mark_missing) ||
        fabs(sentinel) > (double)FLT_MAX || !unpack_knots(column, bins, knots))
        return false;
    column->log_factor = json_number_value(json_object_get(object, "log_factor"));
    if (column->log_factor < 0 || column->log_factor > size_max)
        return false;
    column->has_sentinel = !isnan(sentinel);
    column->sentinel = (float)sentinel;
    column->has_common = common >= 0;
    column->common = (size_t)common;
    column->is_open = open;
    column->is_elapsed = json_is_true(json_object_get(object, "elapsed"));
    column->has_calendar = calendar;
    column->has_clock = clock;
    column->day_first = day_first;
    column->lacks_order = json_is_true(json_object_get(object, "lacks_order"));
    column->mark_missing = mark_missing;
    column->marks_unseen = json_is_true(json_object_get(object, "marks_unseen"));
    const bool is_number = column->role == ROLE_NUMBER || column->role == ROLE_ANSWER;
    return (column->log_unit == 0 || (is_number && column->log_unit >= divisor_min)) &&
           (is_number || !column->has_sentinel) && (bins == 0 || schema_is_numeric(column)) &&
           (column->role == ROLE_DATE || !(calendar || clock || column->is_elapsed)) &&
           (column->role == ROLE_CATEGORY || !column->has_common);
}

/* The zone of dates, the unit and offset of numbers, and the weights of words. */
static bool unpack_spelling(struct schema_column *column, json_t *object)
{
    json_int_t low = 0, high = 0, key_words = 0;
    const char *unit = "";

    if (json_unpack(object, "{s?[II!] s?s s?F s?F s?I}", "zone", &low, &high, "unit", &unit,
                    "offset", &column->offset, "word_scale", &column->word_scale, "key_words",
                    &key_words) ||
        low < -DATE_DAY_SECONDS || low > high || high > DATE_DAY_SECONDS ||
        strlen(unit) >= sizeof column->unit || fabs(column->offset) > (double)FLT_MAX ||
        (column->offset != 0 && column->role != ROLE_NUMBER))
        return false;
    column->has_zone = json_object_get(object, "zone") != NULL;
    column->zone_low = (int32_t)low;
    column->zone_high = (int32_t)high;
    memcpy(column->unit, unit, strlen(unit) + 1);
    column->key_words = (size_t)key_words;
    return column->word_scale >= 0 && column->word_scale <= 1 &&
           column->key_words <= column->categories.count &&
           (column->role == ROLE_TEXT || column->word_scale == 0);
}

static bool unpack_date(struct schema_column *column, json_t *object)
{
    int low = 0, high = 0, spelling = 0;
    const char *name = "";

    if (json_unpack(object, "{s?[ii!] s?s s?i}", "zone_months", &low, &high, "zone_name", &name,
                    "spelling", &spelling) ||
        strlen(name) >= sizeof column->zone_name)
        return false;
    column->low_months = (unsigned)low;
    column->high_months = (unsigned)high;
    column->spelling = (unsigned)spelling;
    memcpy(column->zone_name, name, strlen(name) + 1);
    return true;
}

static bool unpack_column(struct nn_schema *schema, size_t idx, json_t *object)
{
    struct schema_column *column = &schema->columns[idx];
    json_t *categories = NULL, *range = NULL;
    const char *name, *role;
    int kind = 0;

    if (json_unpack(object, "{ss ss s?o s?o}", "name", &name, "role", &role, "categories",
                    &categories, "range", &range) ||
        nn_names_add(&schema->names, name) != idx)
        return false;
    while (kind < ROLES && strcmp(roles[kind], role) != 0)
        kind++;
    if (kind == ROLES || (!schema->is_robust && (kind == ROLE_DATE || kind == ROLE_TEXT)))
        return false;
    column->role = (enum role)kind;
    column->limits_distant = json_is_true(json_object_get(object, "limits_distant"));
    if (categories && ((kind != ROLE_CATEGORY && kind != ROLE_TEXT) ||
                       !unpack_names(&column->categories, categories)))
        return false;
    return (!range || unpack_range(column, range)) && unpack_checks(column, object) &&
           (!schema->is_robust || (unpack_robust(column, object) &&
                                   unpack_spelling(column, object) && unpack_date(column, object)));
}

static bool has_robust_scaling(const struct nn_schema *schema)
{
    const struct scaling *features = &schema->features;

    for (size_t i = 0; i < features->count; i++) {
        if (features->moments[i].deviation > 0 && features->moments[i].deviation < divisor_min)
            return false;
    }
    return features->count > 0 && features->count == schema_feature_columns(schema);
}

static bool unpack_columns(struct nn_schema *schema, const json_t *list)
{
    const size_t count = json_array_size(list), scaled = schema->features.count;

    schema->columns = calloc(count + 1, sizeof *schema->columns);
    if (!schema->columns || !json_is_array(list))
        return false;
    for (size_t i = 0; i < count; i++) {
        if (!unpack_column(schema, i, json_array_get(list, i)))
            return false;
    }
    if (schema->is_robust ? !has_robust_scaling(schema)
                          : scaled > 0 && schema->inputs % scaled != 0)
        return false;
    return count == 0 || (nn_schema_table_inputs(schema) == schema->inputs && scaled > 0);
}

static bool unpack_pixels(struct nn_pixels *pixels, const json_t *root)
{
    json_t *object = json_object_get(root, "pixels");
    const char *background = backgrounds[0];

    pixels->scales_jpeg = json_is_true(json_object_get(root, "scales_jpeg"));
    if (object && json_unpack(object, "{sF sF ss}", "black", &pixels->black, "white",
                              &pixels->white, "background", &background))
        return false;
    while (pixels->background <= NN_BACKGROUND_BLACK &&
           strcmp(background, backgrounds[pixels->background]) != 0)
        pixels->background++;
    return nn_pixels_are_valid(pixels);
}

static bool unpack(struct nn_schema *schema, json_t *root)
{
    json_int_t version, inputs, seed;
    const char *decimal, *separator = "";
    int bytes, header;

    if (json_unpack(root, "{sI sI sb sb ss s{sF sI} s?s}", "version", &version, "inputs", &inputs,
                    "bytes", &bytes, "header", &header, "decimal", &decimal, "split", "fraction",
                    &schema->split.fraction, "seed", &seed, "grouped_separator", &separator))
        return false;
    schema->inputs = (size_t)inputs;
    schema->bytes = bytes;
    schema->has_header = header;
    schema->decimal = decimal[0];
    schema->grouped_separator = separator[0];
    schema->split.seed = (uint64_t)seed;
    schema->is_robust = version == VERSION_ROBUST;
    return (version == VERSION_BASIC || schema->is_robust) && inputs > 0 &&
           strchr(".,", decimal[0]) && schema->split.fraction >= 0 && schema->split.fraction < 1 &&
           unpack_pixels(&schema->pixels, root) &&
           unpack_names(&schema->answers, json_object_get(root, "answers")) &&
           unpack_names(&schema->classes, json_object_get(root, "classes")) &&
           unpack_scaling(&schema->features, json_object_get(root, "features")) &&
           unpack_scaling(&schema->targets, json_object_get(root, "targets")) &&
           unpack_columns(schema, json_object_get(root, "columns"));
}

static int parse(struct nn_schema **out, const char *json, size_t len, const char *path,
                 struct nn_error *error)
{
    struct nn_schema *schema = calloc(1, sizeof *schema);

    if (!schema)
        return file_no_memory(error, path);
    json_t *root = json_loadb(json, len, JSON_REJECT_DUPLICATES, NULL);
    const bool ok = unpack(schema, root);
    json_decref(root);
    if (!ok) {
        nn_schema_free(schema);
        return file_fail(error, NN_EFORMAT, path,
                         "the saved preprocessing is corrupt or is not format version %d or %d",
                         VERSION_BASIC, VERSION_ROBUST);
    }
    *out = schema;
    return NN_OK;
}

int nn_schema_parse(struct nn_schema **out, const char *json, size_t len)
{
    return parse(out, json, len, "", NULL);
}

int nn_schema_read(struct nn_schema **out, const char *path, struct nn_error *error)
{
    struct file_bytes text = {.at = NULL};
    int err = file_load_path(&text, path, error);

    if (!err)
        err = parse(out, (const char *)text.at, text.len, path, error);
    file_unload(&text);
    return err;
}

int nn_schema_of_weights(struct nn_schema **out, const char *path, struct nn_error *error)
{
    char *text = NULL;
    int err = safetensors_metadata(&text, path, NN_SCHEMA_KEY, error);

    if (!err)
        err = parse(out, text, strlen(text), path, error);
    free(text);
    return err;
}
