/* SPDX-License-Identifier: MIT */
/*
 * safetensors: u64 LE length of the header, the header (JSON, padded with spaces to 8 bytes), the
 * tensors.  Ours are f32 little-endian in the order of the model's table, so the data is the
 * model's vector as it lies in memory.
 */
#include "file.h"
#include "table.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum {
    LENGTH_BYTES = 8,
    SIZE_TEXT = 14,      /* " x 4294967295" */
    HEADER_MAX = 1 << 20 /* of foreign files; the format itself allows 100 MB */
};

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "floats are written as they lie");
static_assert(sizeof(float) == 4, "F32");

/* Vectors of the model's shape, one after the other.  Their tensors are told apart by these words
 * before the names of the model's. */
struct vectors {
    uint32_t count;
    const char *words[2];
};

static const struct vectors weights_alone = {1, {""}};

/* Tensor `idx` of the vector `at`: its name and place in a file of several vectors. */
static struct nn_tensor tensor_of(const struct nn_model *model, const struct vectors *vectors,
                                  uint32_t at, uint32_t idx)
{
    struct nn_tensor tensor = nn_model_tensor(model, idx);
    char name[NN_NAME_MAX];
    int len = snprintf(name, sizeof name, "%s%s", vectors->words[at], tensor.name);

    assert(len > 0 && (size_t)len < sizeof name);
    memcpy(tensor.name, name, (size_t)len + 1);
    tensor.offset += at * nn_model_parameters(model);
    return tensor;
}

static json_t *entry_of(const struct nn_tensor *tensor)
{
    const size_t from = tensor->offset * sizeof(float);
    const size_t end = from + tensor->count * sizeof(float);
    json_t *shape = json_array();

    for (uint32_t i = 0; i < tensor->rank; i++)
        json_array_append_new(shape, json_integer(tensor->shape[i]));
    return json_pack("{s:s, s:o, s:[I,I]}", "dtype", "F32", "shape", shape, "data_offsets",
                     (json_int_t)from, (json_int_t)end);
}

static json_t *header_of(const struct nn_model *model, const struct vectors *vectors,
                         const char *const *metadata)
{
    json_t *header = json_object();

    if (metadata && metadata[0]) {
        json_t *pairs = json_object();

        for (size_t i = 0; metadata[i]; i += 2)
            json_object_set_new(pairs, metadata[i], json_string(metadata[i + 1]));
        json_object_set_new(header, "__metadata__", pairs);
    }
    for (uint32_t at = 0; at < vectors->count; at++) {
        for (uint32_t i = 0; i < nn_model_tensors(model); i++) {
            const struct nn_tensor tensor = tensor_of(model, vectors, at, i);

            json_object_set_new(header, tensor.name, entry_of(&tensor));
        }
    }
    return header;
}

/* The header's length and the header, padded with spaces to 8 bytes; NULL: no memory. */
static char *header_text(json_t *header, size_t *len)
{
    const size_t json = json_dumpb(header, NULL, 0, JSON_COMPACT);
    const uint64_t padded = (json + 7) / 8 * 8;
    char *text = json == 0 ? NULL : malloc(LENGTH_BYTES + padded);

    if (text == NULL)
        return NULL;
    memcpy(text, &padded, LENGTH_BYTES);
    memset(text + LENGTH_BYTES, ' ', padded);
    json_dumpb(header, text + LENGTH_BYTES, json, JSON_COMPACT);
    *len = LENGTH_BYTES + padded;
    return text;
}

static int write_file(const char *path, const struct nn_model *model, const struct vectors *vectors,
                      const float *floats, const char *const *metadata, struct nn_error *error)
{
    json_t *header = header_of(model, vectors, metadata);
    struct file_span spans[2] = {
        {NULL, 0}, {floats, vectors->count * nn_model_parameters(model) * sizeof(float)}};
    char *text = header_text(header, &spans[0].len);
    int err;

    spans[0].bytes = text;
    err = text ? file_replace(path, spans, 2, error)
               : file_fail(error, NN_ENOMEM, path, "no memory for the header");
    free(text);
    json_decref(header);
    return err;
}

int nn_safetensors_write(const char *path, const struct nn_model *model, const float *vector,
                         const char *const *metadata, struct nn_error *error)
{
    return write_file(path, model, &weights_alone, vector, metadata, error);
}

static struct vectors vectors_of(const struct nn_optim *optim)
{
    switch (optim->kind) {
    case NN_SGD:
        break;
    case NN_MOMENTUM:
    case NN_NESTEROV:
        return (struct vectors){1, {"momentum."}};
    case NN_RMSPROP:
        return (struct vectors){1, {"second."}};
    case NN_ADAM:
    case NN_ADAMW:
        return (struct vectors){2, {"first.", "second."}};
    }
    return (struct vectors){0, {NULL}};
}

int nn_optim_write(const char *path, const struct nn_model *model, const struct nn_optim *optim,
                   const float *state, struct nn_error *error)
{
    struct vectors vectors = vectors_of(optim);

    assert(vectors.count == nn_optim_vectors(optim));
    assert(vectors.count > 0);
    return write_file(path, model, &vectors, state, NULL, error);
}

/* Reads length and header, which the caller frees: the file then stands at the data. */
static int read_header(char **out, size_t *out_len, struct file_in *file, struct nn_error *error)
{
    uint64_t len;
    char *json;
    int err = file_read(file, &len, LENGTH_BYTES, "header's length", error);

    if (err)
        return err;
    if (len > HEADER_MAX)
        return file_fail(error, NN_EFORMAT, file->path,
                         "a header of %" PRIu64 " bytes: not safetensors, or above the %d allowed",
                         len, HEADER_MAX);
    if (file->len < LENGTH_BYTES || len > file->len - LENGTH_BYTES)
        return file_fail(error, NN_EFORMAT, file->path, "truncated: ends within the header");
    json = malloc((size_t)len + 1); /* one more: of no bytes malloc may give NULL */
    if (!json)
        return file_fail(error, NN_ENOMEM, file->path, "no memory for the header");
    err = file_read(file, json, (size_t)len, "header", error);
    if (err) {
        free(json);
        return err;
    }
    *out = json;
    *out_len = (size_t)len;
    return NN_OK;
}

/* F16 has 5 bits of exponent and 10 of fraction (IEEE 754); BF16 is the upper half of a float. */
static float widen(uint16_t bits, enum stored as)
{
    const uint32_t exponent = bits >> 10 & 31, fraction = bits & 1023;
    uint32_t wide = (uint32_t)bits << 16;
    float value = (float)fraction * 0x1p-24f; /* below the smallest exponent */

    if (as == STORED_F16 && exponent == 0)
        return bits >> 15 ? -value : value;
    if (as == STORED_F16)
        wide = (wide & 1u << 31) | (exponent == 31 ? 255 : exponent + 112) << 23 | fraction << 13;
    memcpy(&value, &wide, sizeof value);
    return value;
}

/* The floats of a tensor; the file stands behind its bytes then. */
static int read_floats(struct file_in *file, const struct entry *entry, float *out,
                       struct nn_error *error)
{
    const size_t count = entry->tensor.count;
    uint16_t bits;
    int err;

    if (entry->as == STORED_WHOLE) {
        file->at += entry->len;
        return NN_OK;
    }
    /* Those of 16 bits come to lie in the upper half, which the widened ones reach last. */
    char *bytes = (char *)(out + count) - entry->len;
    err = file_read(file, bytes, (size_t)entry->len, "data", error);
    for (size_t i = 0; !err && entry->as != STORED_F32 && i < count; i++) {
        memcpy(&bits, bytes + i * sizeof bits, sizeof bits);
        out[i] = widen(bits, entry->as);
    }
    return err;
}

static int read_all(struct nn_safetensors *out, struct file_in *file, struct nn_error *error)
{
    struct table table = {0};
    size_t len = 0;
    char *json = NULL;
    int err = read_header(&json, &len, file, error);

    if (err)
        return err;
    err = table_parse(&table, json, len, file->len - file->at, file->path, error);
    free(json);
    if (err)
        return err;
    struct nn_safetensors all = {.tensors = table.count,
                                 .table = calloc(table.count + 1, sizeof *all.table),
                                 .vector = nn_floats(table.floats),
                                 .count = table.floats};
    const bool has_room = all.table && all.vector;
    if (!has_room)
        err = file_fail(error, NN_ENOMEM, file->path, "no memory for %zu floats", table.floats);
    for (uint32_t i = 0; has_room && !err && i < table.count; i++) {
        all.table[i] = table.entries[i].tensor;
        err = read_floats(file, &table.entries[i], all.vector + all.table[i].offset, error);
    }
    table_fini(&table);
    if (err)
        nn_safetensors_close(&all);
    else
        *out = all;
    return err;
}

int nn_safetensors_open(struct nn_safetensors *out, const char *path, struct nn_error *error)
{
    struct file_in file;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_all(out, &file, error);
    file_close(&file);
    return err;
}

void nn_safetensors_close(struct nn_safetensors *file)
{
    free(file->table);
    nn_floats_free(file->vector);
    *file = (struct nn_safetensors){0};
}

int nn_safetensors_metadata(const char *path, const char *key, char *out, size_t size,
                            struct nn_error *error)
{
    struct file_in file;
    size_t len = 0;
    char *json = NULL;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_header(&json, &len, &file, error);
    file_close(&file);
    if (err)
        return err;
    json_t *header = json_loadb(json, len, JSON_REJECT_DUPLICATES, NULL);
    const char *text =
        json_string_value(json_object_get(json_object_get(header, "__metadata__"), key));
    if (!text)
        err = file_fail(error, NN_EMISSING, path, "has no text for %s", key);
    else if (strlen(text) >= size)
        err = file_fail(error, NN_EINVAL, path, "the text for %s takes %zu bytes", key,
                        strlen(text) + 1);
    else
        memcpy(out, text, strlen(text) + 1);
    json_decref(header);
    free(json);
    return err;
}

/* NULL when there is none of that name. */
static const struct nn_tensor *find(const struct nn_safetensors *file, const char *name)
{
    for (uint32_t i = 0; i < file->tensors; i++) {
        if (strcmp(file->table[i].name, name) == 0)
            return &file->table[i];
    }
    return NULL;
}

/* "2 x 3" */
static const char *shape_text(const struct nn_tensor *tensor, char out[NN_RANK_MAX * SIZE_TEXT])
{
    int at = 0;

    out[0] = '\0';
    for (uint32_t i = 0; i < tensor->rank; i++)
        at += snprintf(out + at, SIZE_TEXT, "%s%" PRIu32, i > 0 ? " x " : "", tensor->shape[i]);
    return out;
}

/* The place of a tensor of ours in the file; NULL: error says why not. */
static const struct nn_tensor *match(const struct nn_safetensors *file,
                                     const struct nn_tensor *want, const char *path,
                                     struct nn_error *error)
{
    const struct nn_tensor *have = find(file, want->name);
    char has[NN_RANK_MAX * SIZE_TEXT], wants[NN_RANK_MAX * SIZE_TEXT];

    if (!have)
        file_fail(error, NN_EFORMAT, path, "tensor %s of the model is missing", want->name);
    else if (have->rank != want->rank ||
             memcmp(have->shape, want->shape, want->rank * sizeof want->shape[0]) != 0)
        file_fail(error, NN_EFORMAT, path, "tensor %s is %s, in the model %s", want->name,
                  shape_text(have, has), shape_text(want, wants));
    else if (have->count != want->count)
        file_fail(error, NN_EFORMAT, path, "tensor %s has whole numbers", want->name);
    else
        return have;
    return NULL;
}

/* Is all of ours in the file, in whatever order?  Weights may have company: PyTorch counts the
 * batches of a norm.  A state with more than ours is that of another optimiser. */
static int match_all(const struct nn_safetensors *file, const struct nn_model *model,
                     const struct vectors *vectors, const char *path, struct nn_error *error)
{
    uint32_t count = vectors->count * nn_model_tensors(model);

    for (uint32_t i = 0; i < count; i++) {
        struct nn_tensor want =
            tensor_of(model, vectors, i / nn_model_tensors(model), i % nn_model_tensors(model));

        if (!match(file, &want, path, error))
            return NN_EFORMAT;
    }
    if (file->tensors != count && vectors != &weights_alone)
        return file_fail(error, NN_EFORMAT, path, "%" PRIu32 " tensors, the model has %" PRIu32,
                         file->tensors, count);
    return NN_OK;
}

/* The first tensor that the model does not know; NULL: it knows them all. */
static const char *stranger(const struct nn_safetensors *file, const struct nn_model *model)
{
    for (uint32_t i = 0; i < file->tensors; i++) {
        uint32_t k = 0;

        while (k < nn_model_tensors(model) &&
               strcmp(file->table[i].name, nn_model_tensor(model, k).name) != 0)
            k++;
        if (k == nn_model_tensors(model))
            return file->table[i].name;
    }
    return NULL;
}

static int read_vectors(const char *path, const struct nn_model *model,
                        const struct vectors *vectors, float *floats, struct nn_error *error)
{
    const uint32_t count = vectors->count * nn_model_tensors(model);
    struct nn_safetensors file = {0};
    int err = nn_safetensors_open(&file, path, error);

    if (err)
        return err;
    assert(file.table);
    err = match_all(&file, model, vectors, path, error);
    for (uint32_t i = 0; !err && i < count; i++) {
        struct nn_tensor tensor =
            tensor_of(model, vectors, i / nn_model_tensors(model), i % nn_model_tensors(model));
        const struct nn_tensor *from = find(&file, tensor.name);

        assert(from);
        assert(file.vector);
        memcpy(floats + tensor.offset, file.vector + from->offset, tensor.count * sizeof(float));
    }
    if (!err && file.tensors > count)
        file_fail(error, NN_OK, path, "left out %s%s, which the model does not have",
                  stranger(&file, model), file.tensors - count > 1 ? " and others" : "");
    nn_safetensors_close(&file);
    return err;
}

int nn_safetensors_read(const char *path, const struct nn_model *model, float *vector,
                        struct nn_error *error)
{
    if (error)
        *error = (struct nn_error){.key = ""};
    return read_vectors(path, model, &weights_alone, vector, error);
}

int nn_optim_read(const char *path, const struct nn_model *model, const struct nn_optim *optim,
                  float *state, struct nn_error *error)
{
    struct vectors vectors = vectors_of(optim);

    assert(vectors.count > 0);
    return read_vectors(path, model, &vectors, state, error);
}
