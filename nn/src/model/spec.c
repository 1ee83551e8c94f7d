/* SPDX-License-Identifier: MIT */
/*
 * The description of a model as JSON, read strictly: what is not known is an error that names its
 * place and says what is allowed.
 */
#include "../base/fail.h"
#include "blocks.h"
#include "model.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum { KEY_MAX = 64, PLACE_MAX = 32, VALUE_MAX = 48, LIST_MAX = 256 };

/* What stands behind the name of a layer: {"conv": 6}, {"max_pool": 2}, {"dropout": 0.5}, {"add":
 * "a"}; a factor alone may be left out. */
enum argument { ARG_NONE, ARG_UNITS, ARG_WINDOW, ARG_SHARE, ARG_LAYER, ARG_FACTOR, ARG_MOMENTS };

static const enum argument arguments[NN_KINDS] = {
    [NN_DENSE] = ARG_UNITS,     [NN_CONV] = ARG_UNITS,        [NN_MAX_POOL] = ARG_WINDOW,
    [NN_AVG_POOL] = ARG_WINDOW, [NN_LEAKY_RELU] = ARG_FACTOR, [NN_SIGMOID] = ARG_FACTOR,
    [NN_TANH] = ARG_FACTOR,     [NN_DROPOUT] = ARG_SHARE,     [NN_ADD] = ARG_LAYER,
    [NN_CONCAT] = ARG_LAYER,    [NN_NORMALIZE] = ARG_MOMENTS,
};

static const char *const loss_names[NN_LOSSES] = {
    [NN_CROSS_ENTROPY] = "cross_entropy", [NN_MSE] = "mse", [NN_BCE] = "bce", [NN_HUBER] = "huber"};

static const char *const init_names[] = {
    [NN_INIT_KAIMING] = "kaiming",
    [NN_INIT_KAIMING_UNIFORM] = "kaiming_uniform",
    [NN_INIT_XAVIER_NORMAL] = "xavier_normal",
    [NN_INIT_XAVIER] = "xavier",
    [NN_INIT_LECUN] = "lecun",
    [NN_INIT_LECUN_UNIFORM] = "lecun_uniform",
    [NN_INIT_ORTHOGONAL] = "orthogonal",
    [NN_INIT_NORMAL] = "normal",
    [NN_INIT_UNIFORM] = "uniform",
    [NN_INIT_CONSTANT] = "constant",
};

/* Where we are, and where to complain. */
struct place {
    char path[PLACE_MAX]; /* "layers[2]"; "" at the top */
    struct nn_error *error;
};

/* What the user wrote, short enough for one line. */
static const char *shown(const json_t *value, char out[VALUE_MAX])
{
    /* json_dumpb would leave out what does not fit, and go on with what comes after. */
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT);

    if (snprintf(out, VALUE_MAX, "%s", text == NULL ? "?" : text) >= VALUE_MAX)
        memcpy(out + VALUE_MAX - 4, "...", 4);
    free(text);
    return out;
}

/* "must be ..., is ..." */
static int refuse(const struct place *place, const char *key, const char *allowed,
                  const json_t *value)
{
    char where[KEY_MAX];
    char text[VALUE_MAX];

    snprintf(where, sizeof where, "%s%s%.24s", place->path, place->path[0] == '\0' ? "" : ".", key);
    if (value == NULL)
        return nn_fail(place->error, NN_EINVAL, where, "is missing; it must be %s", allowed);
    return nn_fail(place->error, NN_EINVAL, where, "must be %s, got %s", allowed,
                   shown(value, text));
}

static int unknown_key(const struct place *place, const char *key, const char *const *allowed)
{
    char list[LIST_MAX] = "";
    char where[KEY_MAX];
    size_t used = 0;

    for (size_t i = 0; allowed[i] != NULL; i++)
        used += (size_t)snprintf(list + used, sizeof list - used, "%s%s", i == 0 ? "" : ", ",
                                 allowed[i]);
    snprintf(where, sizeof where, "%s%s%.24s", place->path, place->path[0] == '\0' ? "" : ".", key);
    return nn_fail(place->error, NN_EINVAL, where, "unknown key \"%.32s\"; allowed: %s", key, list);
}

static bool is_whole(const json_t *value, json_int_t min, json_int_t max)
{
    return json_is_integer(value) && json_integer_value(value) >= min &&
           json_integer_value(value) <= max;
}

/* "name", or {"name": number}; NULL: neither.  number is left alone if there is none. */
static const char *named_number(json_t *value, const json_t **number)
{
    const char *name;

    if (!json_is_object(value) || json_object_size(value) != 1)
        return json_string_value(value);
    name = json_object_iter_key(json_object_iter(value));
    *number = json_object_get(value, name);
    return json_is_number(*number) ? name : NULL;
}

/* 3 or [3, 5]: height and width. */
static int parse_pair(const struct place *place, const char *key, const json_t *value,
                      uint32_t out[2])
{
    const bool both = json_is_array(value) && json_array_size(value) == 2;

    for (size_t i = 0; i < 2; i++) {
        const json_t *side = both ? json_array_get(value, i) : value;

        if (!is_whole(side, 0, GRAPH_UNITS_MAX))
            return refuse(place, key, "an integer, or [height, width]", value);
        out[i] = (uint32_t)json_integer_value(side);
    }
    return 0;
}

/* "kaiming", or with a number {"normal": 0.01}. */
static int parse_init(const struct place *place, json_t *value, struct nn_init *out)
{
    const json_t *number = NULL;
    const char *name = named_number(value, &number);

    for (int kind = NN_INIT_DEFAULT + 1; name != NULL && kind <= NN_INIT_CONSTANT; kind++) {
        if (strcmp(name, init_names[kind]) != 0)
            continue;
        if (number == NULL && kind >= NN_INIT_NORMAL)
            return refuse(place, "init", "an object with a parameter, such as {\"normal\": 0.01}",
                          value);
        *out = (struct nn_init){(enum nn_init_kind)kind, json_number_value(number)};
        return 0;
    }
    return refuse(place, "init",
                  "kaiming, kaiming_uniform, xavier, xavier_normal, lecun, lecun_uniform, "
                  "orthogonal, or {\"normal\" | \"uniform\" | \"constant\": number}",
                  value);
}

static int parse_count(const struct place *place, const char *key, const json_t *value,
                       uint32_t *out)
{
    if (!is_whole(value, 1, GRAPH_UNITS_MAX))
        return refuse(place, key, "an integer from 1 to 65536", value);
    *out = (uint32_t)json_integer_value(value);
    return 0;
}

static bool parse_channels(const json_t *list, size_t count, float out[NN_NORMALIZED_MAX])
{
    if (count < 1 || count > NN_NORMALIZED_MAX || json_array_size(list) != count)
        return false;
    for (size_t c = 0; c < count; c++) {
        const json_t *value = json_array_get(list, c);

        if (!json_is_number(value) || fabs(json_number_value(value)) > (double)FLT_MAX)
            return false;
        out[c] = (float)json_number_value(value);
    }
    return true;
}

static int parse_moments(const struct place *place, const json_t *value, struct nn_layer *layer)
{
    const json_t *mean = json_object_get(value, "mean");
    const size_t count = json_array_size(mean);

    if (json_object_size(value) != 2 || !parse_channels(mean, count, layer->mean) ||
        !parse_channels(json_object_get(value, "deviation"), count, layer->deviation)) {
        return refuse(place, "normalize",
                      "{\"mean\": [...], \"deviation\": [...]}, with a number for each of 1 to 4 "
                      "channels",
                      value);
    }
    layer->units = (uint32_t)count;
    return 0;
}

/* What stands behind the layer's own name. */
static int parse_argument(const struct place *place, const json_t *value, struct nn_layer *layer)
{
    const char *name = kind_name(layer->kind);

    switch (arguments[layer->kind]) {
    case ARG_UNITS:
        return parse_count(place, name, value, &layer->units);
    case ARG_WINDOW:
        return parse_pair(place, name, value, layer->kernel);
    case ARG_LAYER:
        layer->with = json_string_value(value);
        return layer->with == NULL ? refuse(place, name, "the name of a layer", value) : 0;
    case ARG_SHARE:
        layer->value = json_number_value(value);
        return json_is_number(value) ? 0 : refuse(place, name, "a number", value);
    case ARG_FACTOR:
        layer->value = json_number_value(value);
        if (layer->value > 0 || json_is_true(value))
            return 0;
        return refuse(place, name,
                      layer->kind == NN_LEAKY_RELU ? "a number above 0 (use relu for 0), or true"
                                                   : "a number above 0, or true",
                      value);
    case ARG_MOMENTS:
        return parse_moments(place, value, layer);
    case ARG_NONE:
        break;
    }
    return json_is_true(value) ? 0 : refuse(place, name, "true", value);
}

static int parse_text(const struct place *place, const char *key, const json_t *value,
                      const char **out)
{
    *out = json_string_value(value);
    return *out == NULL ? refuse(place, key, "a name", value) : 0;
}

/* The keys that a layer of this kind may have beside its own name. */
static const char *const *options_of(enum nn_kind kind)
{
    static const char *const conv[] = {"kernel", "stride", "pad",  "groups", "bias",
                                       "init",   "name",   "from", NULL};
    static const char *const dense[] = {"bias", "init", "name", "from", NULL};
    static const char *const pool[] = {"stride", "pad", "name", "from", NULL};
    static const char *const others[] = {"name", "from", NULL};

    if (kind == NN_CONV)
        return conv;
    if (kind == NN_DENSE)
        return dense;
    return arguments[kind] == ARG_WINDOW ? pool : others;
}

static int parse_option(const struct place *place, const char *key, json_t *value,
                        struct nn_layer *layer)
{
    const char *const *options = options_of(layer->kind);
    size_t i = 0;

    while (options[i] != NULL && strcmp(options[i], key) != 0)
        i++;
    if (options[i] == NULL)
        return unknown_key(place, key, options);
    if (strcmp(key, "kernel") == 0)
        return parse_pair(place, key, value, layer->kernel);
    if (strcmp(key, "stride") == 0)
        return parse_pair(place, key, value, layer->stride);
    if (strcmp(key, "pad") == 0)
        return parse_pair(place, key, value, layer->pad);
    if (strcmp(key, "groups") == 0)
        return parse_count(place, key, value, &layer->groups);
    if (strcmp(key, "init") == 0)
        return parse_init(place, value, &layer->init);
    if (strcmp(key, "name") == 0)
        return parse_text(place, key, value, &layer->name);
    if (strcmp(key, "from") == 0)
        return parse_text(place, key, value, &layer->from);
    layer->no_bias = json_is_false(value);
    return json_is_boolean(value) ? 0 : refuse(place, key, "true or false", value);
}

/* NN_KINDS: none of that name. */
static enum nn_kind kind_of(const char *name)
{
    int kind = 0;

    while (kind < NN_KINDS && strcmp(kind_name((enum nn_kind)kind), name) != 0)
        kind++;
    return (enum nn_kind)kind;
}

static int unknown_layer(const struct place *place, const json_t *value)
{
    char list[LIST_MAX] = "";
    char text[VALUE_MAX];
    size_t used = 0;

    for (int kind = 0; kind < NN_KINDS; kind++)
        used += (size_t)snprintf(list + used, sizeof list - used, "%s%s", kind == 0 ? "" : ", ",
                                 kind_name((enum nn_kind)kind));
    return nn_fail(place->error, NN_EINVAL, place->path,
                   "unknown layer %s; a layer is \"relu\", {\"dense\": 10} or {\"block\": "
                   "\"NAME\"}; the types are: %s",
                   shown(value, text), list);
}

/* "relu", or {"conv": 6, "kernel": 5}: exactly one of its keys names the kind. */
static int parse_layer(const struct place *place, json_t *value, struct nn_layer *layer)
{
    const char *key;
    const char *name = json_string_value(value);
    json_t *part;

    *layer = (struct nn_layer){.kind = name == NULL ? NN_KINDS : kind_of(name)};
    if (layer->kind != NN_KINDS && arguments[layer->kind] != ARG_NONE &&
        arguments[layer->kind] != ARG_FACTOR)
        return refuse(place, name, "an object with the layer's parameter", value);
    json_object_foreach(value, key, part)
    {
        if (kind_of(key) != NN_KINDS)
            layer->kind = kind_of(key);
    }
    if (layer->kind == NN_KINDS)
        return unknown_layer(place, value);
    json_object_foreach(value, key, part)
    {
        int err = kind_of(key) == layer->kind ? parse_argument(place, part, layer)
                                              : parse_option(place, key, part, layer);

        if (err < 0)
            return err;
    }
    return 0;
}

static int parse_layers(const json_t *list, struct nn_layer *layers, size_t *count,
                        struct nn_error *error)
{
    *count = json_array_size(list);
    for (size_t i = 0; i < *count; i++) {
        struct place place = {.error = error};

        snprintf(place.path, sizeof place.path, "layers[%zu]", i);
        int err = parse_layer(&place, json_array_get(list, i), &layers[i]);
        if (err < 0)
            return err;
    }
    return 0;
}

/* [784], [28, 28] or [1, 28, 28]. */
static int parse_input(const json_t *root, struct nn_shape *out, struct nn_error *error)
{
    const struct place top = {.error = error};
    const json_t *input = json_object_get(root, "input");
    const size_t rank = json_array_size(input);
    uint32_t sizes[3] = {1, 1, 1};

    if (rank < 1 || rank > 3)
        return refuse(&top, "input", "the shape of a sample: [784] or [channels, height, width]",
                      input);
    for (size_t i = 0; i < rank; i++) {
        const json_t *size = json_array_get(input, i);
        char key[KEY_MAX];

        snprintf(key, sizeof key, "input[%zu]", i);
        if (!is_whole(size, 1, GRAPH_VALUES_MAX))
            return refuse(&top, key, "an integer from 1 to 16777216", size);
        /* Two sizes are an image of one channel, one size is so many values. */
        sizes[rank == 2 ? i + 1 : i] = (uint32_t)json_integer_value(size);
    }
    *out = (struct nn_shape){sizes[0], sizes[1], sizes[2]};
    return 0;
}

/* "mse", or with a number {"huber": 0.5}. */
static int parse_loss(const json_t *root, struct nn_loss *out, struct nn_error *error)
{
    const struct place top = {.error = error};
    json_t *loss = json_object_get(root, "loss");
    const json_t *number = NULL;
    const char *name = named_number(loss, &number);

    for (int kind = 0; name != NULL && kind < NN_LOSSES; kind++) {
        if (strcmp(name, loss_names[kind]) == 0) {
            *out = (struct nn_loss){(enum nn_loss_kind)kind, json_number_value(number)};
            if (number != NULL && kind != NN_CROSS_ENTROPY && out->value <= 0)
                out->value = -1; /* not the default, which a 0 stands for */
            return 0;
        }
    }
    return refuse(&top, "loss",
                  "\"cross_entropy\", \"mse\", \"bce\" or \"huber\", or with a parameter, such as "
                  "{\"huber\": 0.5}",
                  loss);
}

static bool is_text(const json_t *value, const char *text)
{
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

static int check_top(json_t *root, struct nn_error *error)
{
    static const char *const allowed[] = {"input", "layers", "loss", "blocks",
                                          "fuse",  "math",   NULL};
    const char *key;
    json_t *value;

    if (!json_is_object(root))
        return nn_fail(error, NN_EINVAL, NULL, "a model is an object with input, layers and loss");
    json_object_foreach(root, key, value)
    {
        size_t i = 0;

        while (allowed[i] != NULL && strcmp(allowed[i], key) != 0)
            i++;
        if (strcmp(key, "fuse") == 0 && !json_is_boolean(value))
            return refuse(&(struct place){.error = error}, key, "true or false", value);
        /* Release 0.9.0 stored "fast-0.8" in some models.  It means "fast". */
        if (strcmp(key, "math") == 0 && !is_text(value, "standard") && !is_text(value, "fast") &&
            !is_text(value, "bf16") && !is_text(value, "fast-0.8"))
            return refuse(&(struct place){.error = error}, key,
                          "\"fast\", \"standard\" or \"bf16\"", value);
        if (allowed[i] == NULL)
            return unknown_key(&(struct place){.error = error}, key, allowed);
    }
    return 0;
}

static int build(struct nn_model **out, const json_t *root, struct nn_shape input,
                 const struct expansion *expansion, struct nn_error *error)
{
    const json_t *math = json_object_get(root, "math");
    struct nn_layer layers[GRAPH_NODES_MAX];
    struct nn_description description = {.input = input,
                                         .layers = layers,
                                         .unfused = json_is_false(json_object_get(root, "fuse")),
                                         .fast_math = !is_text(math, "standard"),
                                         .bf16_math = is_text(math, "bf16")};
    int err = parse_layers(expansion->layers, layers, &description.count, error);

    if (err == 0)
        err = parse_loss(root, &description.loss, error);
    if (err == 0)
        err = model_build(out, &description, &expansion->wiring, error);
    if (err < 0)
        blocks_locate(expansion, error);
    return err;
}

int nn_model_open(struct nn_model **out, const char *json, size_t len, struct nn_error *error)
{
    struct expansion expansion = {.layers = NULL};
    struct nn_shape input = {0};
    json_error_t syntax;
    json_t *root = json_loadb(json, len, JSON_REJECT_DUPLICATES, &syntax);

    if (root == NULL)
        return nn_fail(error, NN_EINVAL, NULL, "line %d column %d: %s", syntax.line, syntax.column,
                       syntax.text);
    const json_t *list = json_object_get(root, "layers");
    int err = check_top(root, error);
    if (err == 0)
        err = parse_input(root, &input, error);
    if (err == 0 && (json_array_size(list) < 1 || json_array_size(list) > GRAPH_NODES_MAX))
        err = refuse(&(struct place){.error = error}, "layers", "a list of 1 to 1024 layers", list);
    if (err == 0)
        err = blocks_expand(&expansion, root, error);
    if (err == 0)
        err = build(out, root, input, &expansion, error);
    json_decref(expansion.layers);
    json_decref(expansion.uses);
    json_decref(root);
    return err;
}
