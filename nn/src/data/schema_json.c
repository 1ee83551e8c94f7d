/* SPDX-License-Identifier: MIT */
/* The saved form of a schema, which docs/guide/data.md describes. */
#include "../io/file.h"
#include "../io/safetensors.h"
#include "schema.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum { VERSION = 1, ROLES = ROLE_ANSWER + 1 };

static const char *const roles[ROLES] = {"number", "category", "ignored", "answer"};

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
    return nn_pixels_are_equal(pixels, &(struct nn_pixels){.black = 0}) ||
           json_object_set_new(root, "pixels",
                               json_pack("{sf sf ss}", "black", pixels->black, "white",
                                         pixels->white, "background",
                                         backgrounds[pixels->background])) == 0;
}

char *nn_schema_json(const struct nn_schema *schema)
{
    const char decimal[] = {schema->decimal, '\0'};
    json_t *columns = json_array();

    for (size_t i = 0; i < schema->names.count; i++) {
        const struct schema_column *column = &schema->columns[i];

        columns =
            append(columns, json_pack("{ss ss sO*}", "name", nn_names_at(&schema->names, i), "role",
                                      roles[column->role], "categories", column->categories.list));
    }
    json_t *root = json_pack("{si sI sb sb ss so so so so so s{sf sI}}", "version", VERSION,
                             "inputs", (json_int_t)schema->inputs, "bytes", schema->bytes, "header",
                             schema->has_header, "decimal", decimal, "columns", columns, "answers",
                             pack_names(&schema->answers), "classes", pack_names(&schema->classes),
                             "features", pack_scaling(&schema->features), "targets",
                             pack_scaling(&schema->targets), "split", "fraction",
                             schema->split.fraction, "seed", (json_int_t)schema->split.seed);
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

static bool unpack_columns(struct nn_schema *schema, const json_t *list)
{
    const size_t count = json_array_size(list);
    size_t inputs = 0;

    schema->columns = calloc(count + 1, sizeof *schema->columns);
    if (!schema->columns || !json_is_array(list))
        return false;
    for (size_t i = 0; i < count; i++) {
        struct schema_column *column = &schema->columns[i];
        json_t *categories = NULL;
        const char *name, *role;
        int kind = 0;

        if (json_unpack(json_array_get(list, i), "{ss ss s?o}", "name", &name, "role", &role,
                        "categories", &categories) ||
            nn_names_add(&schema->names, name) != i)
            return false;
        while (kind < ROLES && strcmp(roles[kind], role) != 0)
            kind++;
        if (kind == ROLES || (categories && (kind != ROLE_CATEGORY ||
                                             !unpack_names(&column->categories, categories))))
            return false;
        column->role = (enum role)kind;
        inputs += schema_width(column);
    }
    return count == 0 || (inputs == schema->inputs && schema->features.count > 0);
}

static bool unpack_pixels(struct nn_pixels *pixels, json_t *object)
{
    const char *background = backgrounds[0];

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
    const char *decimal;
    int bytes, header;

    if (json_unpack(root, "{sI sI sb sb ss s{sF sI}}", "version", &version, "inputs", &inputs,
                    "bytes", &bytes, "header", &header, "decimal", &decimal, "split", "fraction",
                    &schema->split.fraction, "seed", &seed))
        return false;
    schema->inputs = (size_t)inputs;
    schema->bytes = bytes;
    schema->has_header = header;
    schema->decimal = decimal[0];
    schema->split.seed = (uint64_t)seed;
    return version == VERSION && inputs > 0 && strchr(".,", decimal[0]) &&
           schema->split.fraction >= 0 && schema->split.fraction < 1 &&
           unpack_pixels(&schema->pixels, json_object_get(root, "pixels")) &&
           unpack_names(&schema->answers, json_object_get(root, "answers")) &&
           unpack_names(&schema->classes, json_object_get(root, "classes")) &&
           unpack_scaling(&schema->features, json_object_get(root, "features")) &&
           unpack_scaling(&schema->targets, json_object_get(root, "targets")) &&
           (schema->features.count == 0 || schema->inputs % schema->features.count == 0) &&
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
                         "the saved preprocessing is corrupt or is not format version %d", VERSION);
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
