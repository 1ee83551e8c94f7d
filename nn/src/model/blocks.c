/* SPDX-License-Identifier: MIT */
#include "blocks.h"

#include "../base/fail.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum { DEPTH_MAX = 8, BLOCK_NAME_MAX = 24, PREFIX_MAX = 200, PARAMS_TEXT_MAX = 120, USE_MAX = 400 };

/* One list of layers that is being expanded. */
struct scope {
    struct expansion *out;
    struct nn_error *error;
    json_t *blocks;
    const char *block;       /* NULL: the model's own list */
    json_t *params;          /* their values */
    json_t *names;           /* name -> index in the flat list */
    char prefix[PREFIX_MAX]; /* "layer1.0." */
    char place[BLOCKS_PLACE_MAX];
    char use[USE_MAX]; /* ends every error inside a block: " (used by layers[1] as ...)" */
    size_t entry;
    int depth;
    int32_t last; /* what the next layer reads */
};

static const char *const use_keys[] = {"block", "name", "from",   "repeat",
                                       "first", "if",   "unless", NULL};

static int expand_list(struct scope *scope, const json_t *list);

static bool is_use_key(const char *key)
{
    for (const char *const *known = use_keys; *known != NULL; known++) {
        if (strcmp(*known, key) == 0)
            return true;
    }
    return false;
}

static int refuse(const struct scope *scope, const char *key, const char *text)
{
    char where[2 * BLOCKS_PLACE_MAX];

    snprintf(where, sizeof where, "%s%s%.24s", scope->place, key[0] ? "." : "", key);
    return nn_fail(scope->error, NN_EINVAL, where, "%s%s", text, scope->use);
}

static int no_memory(const struct scope *scope)
{
    return nn_fail(scope->error, NN_ENOMEM, NULL, "not enough memory for a model");
}

static int unknown(const struct scope *scope, const char *what, const char *name, json_t *known)
{
    char list[200] = "none";
    const char *key;
    json_t *value;
    size_t used = 0;

    json_object_foreach(known, key, value)
    {
        if (used < sizeof list)
            used +=
                (size_t)snprintf(list + used, sizeof list - used, "%s%s", used ? ", " : "", key);
    }
    return nn_fail(scope->error, NN_EINVAL, scope->place, "unknown %s \"%.32s\"; defined: %s%s",
                   what, name, list, scope->use);
}

/* Replaces every "$name" inside *value, which the caller owns, or *value itself. */
static int substitute(const struct scope *scope, json_t **value)
{
    const char *text = json_string_value(*value), *key;
    json_t *part;
    size_t idx;
    int err = 0;

    if (text != NULL && text[0] == '$') {
        part = json_object_get(scope->params, text + 1);
        if (part == NULL)
            return unknown(scope, "parameter", text + 1, scope->params);
        json_decref(*value);
        *value = json_incref(part);
        return 0;
    }
    json_object_foreach(*value, key, part)
    {
        json_incref(part);
        err = err < 0 ? err : substitute(scope, &part);
        json_object_set_new(*value, key, part);
    }
    json_array_foreach(*value, idx, part)
    {
        json_incref(part);
        err = err < 0 ? err : substitute(scope, &part);
        json_array_set_new(*value, idx, part);
    }
    return err;
}

/* A number, text, true or false, or one list or object of them.  Deeper values could grow
 * exponentially from block to block. */
static bool is_flat(json_t *value)
{
    const char *key;
    json_t *part;
    size_t idx, nested = 0;

    json_object_foreach(value, key, part) nested += json_is_array(part) || json_is_object(part);
    json_array_foreach(value, idx, part) nested += json_is_array(part) || json_is_object(part);
    return nested == 0;
}

/* Looks up the layer that entry[key] names, if that is text. */
static int resolve(const struct scope *scope, const json_t *entry, const char *key, int32_t *out)
{
    const char *name = json_string_value(json_object_get(entry, key));
    const json_t *found = json_object_get(scope->names, name);

    if (found != NULL)
        *out = (int32_t)json_integer_value(found);
    else if (name != NULL)
        return refuse(scope, key,
                      scope->block ? "must be \"input\" or name an earlier layer of this block"
                                   : "does not name an earlier layer");
    return 0;
}

static int add_layer(struct scope *scope, json_t *entry)
{
    struct expansion *out = scope->out;
    const size_t idx = json_array_size(out->layers);
    const char *name = json_string_value(json_object_get(entry, "name"));

    if (idx == GRAPH_NODES_MAX)
        return nn_fail(scope->error, NN_EINVAL, "layers",
                       "the blocks expand to more than %d layers", GRAPH_NODES_MAX);
    int32_t *input = out->wiring.input[idx];

    input[0] = scope->last;
    input[1] = NODE_NONE;
    if (resolve(scope, entry, "add", &input[1]) < 0 ||
        resolve(scope, entry, "concat", &input[1]) < 0)
        return NN_EINVAL;
    memcpy(out->places[idx], scope->place, sizeof scope->place);
    scope->last = (int32_t)idx;
    json_t *layer = json_copy(entry);

    if (json_array_append_new(out->layers, layer) < 0 ||
        json_array_append_new(out->uses, json_string_nocheck(scope->use)) < 0 ||
        (name && json_object_set_new(layer, "name", json_sprintf("%s%s", scope->prefix, name)) < 0))
        return no_memory(scope);
    return 0;
}

static int bind(const struct scope *scope, json_t *params, json_t *arguments, bool is_use)
{
    const char *key;
    json_t *value;

    json_object_foreach(arguments, key, value)
    {
        if (is_use && is_use_key(key))
            continue;
        if (json_object_get(params, key) == NULL)
            return unknown(scope, "parameter", key, params);
        if (!is_flat(value))
            return refuse(scope, key, "must not contain nested lists or objects");
        json_object_set(params, key, value);
    }
    return 0;
}

static int set_prefix(struct scope *inner, const struct scope *scope, const json_t *use, int copy)
{
    const char *name = json_string_value(json_object_get(use, "name"));
    char number[16] = "";

    if (json_object_get(use, "repeat") != NULL)
        snprintf(number, sizeof number, "%d.", copy);
    if (snprintf(inner->prefix, PREFIX_MAX, "%s%s.%s", scope->prefix, name ? name : inner->block,
                 number) >= PREFIX_MAX)
        return refuse(scope, "name", "must be under 200 bytes, with the names of enclosing blocks");
    return 0;
}

/* Parameters are left out if they are too long. */
static void describe_use(struct scope *scope)
{
    char params[PARAMS_TEXT_MAX + 1] = "";
    size_t len = json_dumpb(scope->params, params, PARAMS_TEXT_MAX,
                            JSON_ENSURE_ASCII | JSON_REAL_PRECISION(9));

    if (len > PARAMS_TEXT_MAX || json_object_size(scope->params) == 0)
        len = 0;
    snprintf(scope->use, sizeof scope->use, " (used by layers[%zu] as \"%.*s\"%s%.*s)",
             scope->entry, (int)strlen(scope->prefix) - 1, scope->prefix, len > 0 ? " with " : "",
             (int)len, params);
}

static int add_copy(struct scope *scope, json_t *use, const char *name, int copy)
{
    const json_t *block = json_object_get(scope->blocks, name);
    struct scope inner = *scope;
    const char *key;
    json_t *value = json_object_get(block, "params");

    inner.block = name;
    inner.depth++;
    inner.params = value ? json_copy(value) : json_object();
    inner.names = json_pack("{si}", "input", scope->last);
    int err = inner.params && inner.names ? bind(scope, inner.params, use, true) : no_memory(scope);

    if (err == 0 && copy == 0)
        err = bind(scope, inner.params, json_object_get(use, "first"), false);
    json_object_foreach(inner.params, key, value)
    {
        if (err == 0 && json_is_null(value))
            err = refuse(scope, key, "is missing; the block has no default for it");
    }
    if (err == 0)
        err = set_prefix(&inner, scope, use, copy);
    if (err == 0) {
        describe_use(&inner);
        err = expand_list(&inner, json_object_get(block, "layers"));
    }
    if (err == 0 && inner.last == scope->last)
        err = refuse(scope, "block", "has no layers with these parameters");
    scope->last = inner.last;
    json_decref(inner.params);
    json_decref(inner.names);
    return err;
}

static int add_block(struct scope *scope, json_t *use)
{
    static const char *const texts[] = {"block", "name", "from"};
    const char *name = json_string_value(json_object_get(use, "block"));
    const json_t *repeat = json_object_get(use, "repeat"), *first = json_object_get(use, "first");
    const json_int_t copies = repeat ? json_integer_value(repeat) : 1;
    int err = 0;

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (json_object_get(use, texts[i]) && !json_is_string(json_object_get(use, texts[i])))
            return refuse(scope, texts[i], "must be a name");
    }
    if (json_object_get(scope->blocks, name) == NULL)
        return unknown(scope, "block", name, scope->blocks);
    if (copies < 1 || copies > GRAPH_NODES_MAX)
        return refuse(scope, "repeat", "must be an integer from 1 to 1024");
    if (first != NULL && !json_is_object(first))
        return refuse(scope, "first", "must be an object of parameters, such as {\"stride\": 2}");
    if (scope->depth == DEPTH_MAX)
        return refuse(scope, "block", "is nested more than 8 deep; a block cannot contain itself");
    for (int copy = 0; err == 0 && copy < copies; copy++)
        err = add_copy(scope, use, name, copy);
    return err;
}

static int add_entry(struct scope *scope, json_t *entry)
{
    const json_t *when = json_object_get(entry, "if"), *unless = json_object_get(entry, "unless");
    const char *name = json_string_value(json_object_get(entry, "name"));

    if (when != NULL && !json_is_boolean(when))
        return refuse(scope, "if", "must be true or false");
    if (unless != NULL && !json_is_boolean(unless))
        return refuse(scope, "unless", "must be true or false");
    if (json_is_false(when) || json_is_true(unless))
        return 0;
    json_object_del(entry, "if");
    json_object_del(entry, "unless");
    int err = resolve(scope, entry, "from", &scope->last);

    if (err == 0)
        err = json_object_get(entry, "block") ? add_block(scope, entry) : add_layer(scope, entry);
    if (err == 0 && name && json_object_set_new(scope->names, name, json_integer(scope->last)) < 0)
        return no_memory(scope);
    return err;
}

static int expand_list(struct scope *scope, const json_t *list)
{
    int err = 0;

    for (unsigned i = 0; err == 0 && i < json_array_size(list); i++) {
        json_t *entry = json_deep_copy(json_array_get(list, i));

        if (scope->block == NULL) {
            scope->entry = i;
            snprintf(scope->place, sizeof scope->place, "layers[%u]", i);
        } else {
            snprintf(scope->place, sizeof scope->place, "blocks.%.24s.layers[%u]", scope->block, i);
            err = substitute(scope, &entry);
        }
        if (err == 0)
            err = add_entry(scope, entry);
        json_decref(entry);
    }
    return err;
}

static int check_block(struct scope *scope, const char *name, json_t *block)
{
    const size_t count = json_array_size(json_object_get(block, "layers"));
    json_t *params = json_object_get(block, "params"), *value;
    const char *key;

    snprintf(scope->place, sizeof scope->place, "blocks.%.24s", name);
    if (strlen(name) > BLOCK_NAME_MAX)
        return refuse(scope, "", "a block's name must be at most 24 bytes");
    json_object_foreach(block, key, value)
    {
        if (strcmp(key, "layers") != 0 && strcmp(key, "params") != 0)
            return refuse(scope, key, "unknown key; allowed: layers, params");
    }
    if (count < 1 || count > GRAPH_NODES_MAX)
        return refuse(scope, "layers", "must be a list of 1 to 1024 layers");
    if (params != NULL && !json_is_object(params))
        return refuse(scope, "params", "must be an object of defaults, such as {\"stride\": 1}");
    json_object_foreach(params, key, value)
    {
        if (is_use_key(key))
            return refuse(scope, "params",
                          "must not be named block, name, from, repeat, first, if or unless");
    }
    return 0;
}

int blocks_expand(struct expansion *out, json_t *model, struct nn_error *error)
{
    struct scope top = {.out = out,
                        .error = error,
                        .blocks = json_object_get(model, "blocks"),
                        .last = NODE_SAMPLE};
    const char *name;
    json_t *block;

    out->layers = json_array();
    out->uses = json_array();
    if (top.blocks != NULL && !json_is_object(top.blocks))
        return nn_fail(error, NN_EINVAL, "blocks",
                       "must be an object: {NAME: {\"layers\": [...]}}");
    json_object_foreach(top.blocks, name, block)
    {
        if (check_block(&top, name, block) < 0)
            return NN_EINVAL;
    }
    top.names = json_object();
    const int err = expand_list(&top, json_object_get(model, "layers"));

    json_decref(top.names);
    return err;
}

void blocks_locate(const struct expansion *expansion, struct nn_error *error)
{
    static const char list[] = "layers[";
    char key[BLOCKS_PLACE_MAX + sizeof error->key], *rest;

    if (error == NULL || strncmp(error->key, list, sizeof list - 1) != 0)
        return;
    const struct nn_error flat = *error;
    const size_t idx = strtoul(flat.key + sizeof list - 1, &rest, 10);

    snprintf(key, sizeof key, "%.55s%.63s", expansion->places[idx], rest + 1);
    nn_fail(error, NN_EINVAL, key, "%s%s", flat.text,
            json_string_value(json_array_get(expansion->uses, idx)));
}
