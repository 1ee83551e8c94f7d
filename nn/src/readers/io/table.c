/* SPDX-License-Identifier: MIT */
/*
 * A safetensors header is
 *   {"__metadata__": {"key": "text", ...}, "name": {"dtype": "F32", "shape": [2, 3],
 *    "data_offsets": [0, 24]}, ...}
 *
 * DESIGN: the data must be covered without gap or overlap: then the sorted offsets are running
 * sums, and one comparison a tensor proves it.
 */
#include "table.h"
#include "file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum {
    TENSORS_MAX = 4096,
    SHOWN = 40 /* of a name in an error */
};

struct reading {
    const char *path;
    struct nn_error *error;
};

static bool refuse(const struct reading *r, const char *name, const char *reason)
{
    file_fail(r->error, NN_EFORMAT, r->path, "header, tensor %.*s: %s", SHOWN, name, reason);
    return false;
}

/* A name is printed in messages and compared with the model's, none of which is so long that it
 * would be cut. */
static bool take_name(const struct reading *r, const char *name, struct nn_tensor *tensor)
{
    for (const char *c = name; *c != '\0'; c++) {
        if ((unsigned char)*c < ' ' || *c == 0x7f)
            return refuse(r, "?", "a control character in its name");
    }
    snprintf(tensor->name, sizeof tensor->name, "%s", name);
    return true;
}

static enum stored stored_as(const char *dtype)
{
    static const char *const names[] = {
        [STORED_F32] = "F32", [STORED_F16] = "F16", [STORED_BF16] = "BF16", [STORED_F64] = "F64"};
    int as = STORED_F32;

    while (as < STORED_OTHER && strcmp(names[as], dtype) != 0)
        as++;
    return (enum stored)as;
}

/* Keeps the first NN_RANK_MAX sizes. */
static bool take_shape(const struct reading *r, const json_t *shape, struct nn_tensor *tensor)
{
    const size_t rank = json_array_size(shape);

    if (!json_is_array(shape))
        return refuse(r, tensor->name, "shape: expected a list");
    tensor->rank = rank < NN_RANK_MAX ? (uint32_t)rank : NN_RANK_MAX;
    tensor->count = 1;
    for (size_t i = 0; i < rank; i++) {
        const json_t *side = json_array_get(shape, i);
        const json_int_t size = json_integer_value(side);

        if (!json_is_integer(side) || size < 0)
            return refuse(r, tensor->name, "shape: expected non-negative integers");
        if (size > UINT32_MAX ||
            (size > 0 && tensor->count > SIZE_MAX / sizeof(double) / (size_t)size))
            return refuse(r, tensor->name, "shape too large");
        if (i < NN_RANK_MAX)
            tensor->shape[i] = (uint32_t)size;
        tensor->count *= (size_t)size;
    }
    return true;
}

static bool take_offsets(const struct reading *r, const json_t *offsets, struct entry *entry)
{
    const json_t *from = json_array_get(offsets, 0), *to = json_array_get(offsets, 1);
    const json_int_t first = json_integer_value(from), end = json_integer_value(to);
    const size_t width = stored_width(entry->as);

    if (json_array_size(offsets) != 2 || !json_is_integer(from) || !json_is_integer(to))
        return refuse(r, entry->tensor.name, "data_offsets: two numbers expected");
    if (first < 0 || end < first ||
        (entry->as != STORED_OTHER && (size_t)(end - first) != entry->tensor.count * width))
        return refuse(r, entry->tensor.name, "data_offsets do not span the bytes of the shape");
    entry->from = (uint64_t)first;
    entry->len = (uint64_t)(end - first);
    if (entry->rank > NN_RANK_MAX)
        entry->as = STORED_OTHER;
    if (entry->as == STORED_OTHER)
        entry->tensor.count = 0;
    return true;
}

static bool take_tensor(const struct reading *r, const char *name, const json_t *value,
                        struct entry *entry)
{
    const char *dtype = json_string_value(json_object_get(value, "dtype"));

    if (!take_name(r, name, &entry->tensor))
        return false;
    if (json_object_size(value) != 3 || !dtype || !*dtype)
        return refuse(r, name, "dtype, shape and data_offsets expected, and nothing else");
    entry->name_hash = nn_hash64(name, strlen(name));
    snprintf(entry->long_name, sizeof entry->long_name, "%s", name);
    entry->as = stored_as(dtype);
    snprintf(entry->dtype, sizeof entry->dtype, "%s", dtype);
    entry->rank = json_array_size(json_object_get(value, "shape"));
    return take_shape(r, json_object_get(value, "shape"), &entry->tensor) &&
           take_offsets(r, json_object_get(value, "data_offsets"), entry);
}

static bool check_metadata(const struct reading *r, json_t *metadata)
{
    const char *key;
    json_t *text;
    bool good = json_is_object(metadata) || json_is_null(metadata);

    json_object_foreach(metadata, key, text)
    {
        good = good && (json_is_string(text) || json_is_null(text));
    }
    return good || refuse(r, "__metadata__", "expected an object of strings");
}

static bool take_all(const struct reading *r, json_t *root, struct table *table)
{
    const char *name;
    json_t *value;

    if (!json_is_object(root) || json_object_size(root) > TENSORS_MAX)
        return refuse(r, "?", "an object of up to 4096 tensors expected");
    table->entries = calloc(json_object_size(root) + 1, sizeof *table->entries);
    if (!table->entries)
        return refuse(r, "?", "out of memory");
    json_object_foreach(root, name, value)
    {
        const bool is_metadata = strcmp(name, "__metadata__") == 0;

        if (is_metadata ? !check_metadata(r, value)
                        : !take_tensor(r, name, value, &table->entries[table->count]))
            return false;
        table->count += !is_metadata;
    }
    return true;
}

static int by_place(const void *left, const void *right)
{
    const struct entry *a = left;
    const struct entry *b = right;

    if (a->from != b->from)
        return a->from < b->from ? -1 : 1;
    /* Empty tensors stand before the one that begins at the same place. */
    return (a->len > b->len) - (a->len < b->len);
}

static bool is_covering(const struct reading *r, struct table *table, uint64_t data_len)
{
    uint64_t end = 0;

    if (table->count > 0)
        qsort(table->entries, table->count, sizeof *table->entries, by_place);
    for (uint32_t i = 0; i < table->count; i++) {
        struct entry *entry = &table->entries[i];

        if (entry->from != end) {
            file_fail(r->error, NN_EFORMAT, r->path, "tensor %.*s %s", SHOWN, entry->tensor.name,
                      entry->from < end ? "overlaps the one before it" : "leaves a gap before it");
            return false;
        }
        end += entry->len;
        entry->tensor.offset = table->floats;
        table->floats += entry->tensor.count;
    }
    if (end == data_len)
        return true;
    file_fail(r->error, NN_EFORMAT, r->path,
              "the header describes %llu bytes of data, the file holds %llu",
              (unsigned long long)end, (unsigned long long)data_len);
    return false;
}

int table_parse(struct table *out, const char *json, size_t len, uint64_t data_len,
                const char *path, struct nn_error *error)
{
    const struct reading r = {.path = path, .error = error};
    struct table table = {0};
    json_error_t syntax;
    json_t *root = json_loadb(json, len, JSON_REJECT_DUPLICATES, &syntax);
    bool good = false;

    if (!root)
        file_fail(error, NN_EFORMAT, path, "header, byte %d: invalid JSON or a duplicate name",
                  syntax.position);
    else
        good = take_all(&r, root, &table) && is_covering(&r, &table, data_len);
    json_decref(root);
    if (!good) {
        table_fini(&table);
        return NN_EFORMAT;
    }
    *out = table;
    return NN_OK;
}

void table_fini(struct table *table)
{
    free(table->entries);
    *table = (struct table){0};
}
