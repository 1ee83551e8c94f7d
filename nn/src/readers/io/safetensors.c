/* SPDX-License-Identifier: MIT */
/*
 * safetensors: u64 LE length of the header, the header (JSON, padded with spaces to 8 bytes), the
 * tensors.  Ours are f32 little-endian in the order of the model's table, so the data is the
 * model's vector as it lies in memory.
 */
#include "safetensors.h"

#include "../../model/model.h"
#include "array.h"
#include "foreign.h"
#include "nn/tuning.h"
#include "table.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

enum {
    LENGTH_BYTES = 8,
    DOUBLES_AT_ONCE = 2048,
    SIZE_TEXT = 14,        /* " x 4294967295" */
    HEADER_MAX = 100000000 /* the format's limit */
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

/* PyTorch's LayerNorm(n) has the shape (n), not (n, 1, 1).  No other tensor has rank 3. */
static uint32_t stored_rank(const struct nn_tensor *tensor)
{
    return tensor->rank == 3 && tensor->count == tensor->shape[0] ? 1 : tensor->rank;
}

static bool is_position(const struct nn_model *model, const char *name)
{
    for (uint32_t i = 0; i < model->tensor_count; i++) {
        if (strcmp(model->tensors[i].name, name) == 0)
            return true;
    }
    return false;
}

/* Weights are saved under layer names if every layer that has weights is named.  Names that only
 * permute the positions are ignored: the file would look like one saved by position. */
static bool is_named(const struct nn_model *model)
{
    bool distinct = false;

    for (uint32_t i = 0; i < model->tensor_count; i++) {
        if (!model->aliases[i])
            return false;
        distinct = distinct || !is_position(model, model->aliases[i]);
    }
    return distinct;
}

static json_t *entry_of(const struct nn_tensor *tensor)
{
    const size_t from = tensor->offset * sizeof(float);
    const size_t end = from + tensor->count * sizeof(float);
    json_t *shape = json_array();

    for (uint32_t i = 0; i < stored_rank(tensor); i++)
        json_array_append_new(shape, json_integer(tensor->shape[i]));
    return json_pack("{s:s, s:o, s:[I,I]}", "dtype", "F32", "shape", shape, "data_offsets",
                     (json_int_t)from, (json_int_t)end);
}

static json_t *header_of(const struct nn_model *model, const struct vectors *vectors,
                         const char *const *metadata)
{
    const bool named = vectors == &weights_alone && is_named(model);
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

            json_object_set_new(header, named ? model->aliases[i] : tensor.name, entry_of(&tensor));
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
               : file_fail(error, NN_ENOMEM, path, "not enough memory for the header");
    free(text);
    json_decref(header);
    return err;
}

static int write_tuned(const char *path, const struct nn_model *model, const float *vector,
                       const char *const *metadata, struct nn_error *error)
{
    float *whole = nn_floats(model->whole->parameters);

    if (!whole)
        return file_no_memory(error, path);
    nn_model_join(model, vector, whole);
    const int err = write_file(path, model->whole, &weights_alone, whole, metadata, error);

    nn_floats_free(whole);
    return err;
}

int nn_safetensors_write(const char *path, const struct nn_model *model, const float *vector,
                         const char *const *metadata, struct nn_error *error)
{
    if (model->whole)
        return write_tuned(path, model, vector, metadata, error);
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

/* What to do with a file that has no valid header, or NULL. */
static const char *foreign_advice(struct file_in *file)
{
    uint8_t head[FOREIGN_HEAD_BYTES];
    const size_t len = file->len < sizeof head ? (size_t)file->len : sizeof head;

    file->at = 0;
    return file_read(file, head, len, "header", NULL) ? NULL
                                                      : nn_foreign_binary(head, len, file->path);
}

/* Reads length and header, which the caller frees: the file then stands at the data. */
static int read_header(char **out, size_t *out_len, struct file_in *file, struct nn_error *error)
{
    uint64_t len;
    char *json;
    int err = file_read(file, &len, LENGTH_BYTES, "header's length", error);

    if (err)
        return err;
    const char *advice = len > HEADER_MAX || len > file->len ? foreign_advice(file) : NULL;
    if (advice)
        return file_fail(error, NN_EFORMAT, file->path, "%s", advice);
    if (len > HEADER_MAX)
        return file_fail(error, NN_EFORMAT, file->path,
                         "a header of %" PRIu64 " bytes: not safetensors, or above the limit of %d",
                         len, HEADER_MAX);
    if (file->len < LENGTH_BYTES || len > file->len - LENGTH_BYTES)
        return file_fail(error, NN_EFORMAT, file->path, "truncated: ends within the header");
    json = malloc((size_t)len + 1); /* one more: of no bytes malloc may give NULL */
    if (!json)
        return file_fail(error, NN_ENOMEM, file->path, "not enough memory for the header");
    err = file_read(file, json, (size_t)len, "header", error);
    if (err) {
        free(json);
        return err;
    }
    *out = json;
    *out_len = (size_t)len;
    return NN_OK;
}

int safetensors_read_index(struct table *out, struct file_in *file, struct nn_error *error)
{
    size_t len = 0;
    char *json = NULL;
    int err = read_header(&json, &len, file, error);

    if (!err)
        err = table_parse(out, json, len, file->len - file->at, file->path, error);
    free(json);
    return err;
}

/* F16 has 5 bits of exponent and 10 of fraction (IEEE 754); BF16 is the upper half of a float. */
static float widen(uint16_t bits, enum stored as)
{
    const uint32_t wide = (uint32_t)bits << 16;
    float value;

    memcpy(&value, &wide, sizeof value);
    return as == STORED_F16 ? array_half(bits) : value;
}

static int read_doubles(struct file_in *file, size_t count, float *out, struct nn_error *error)
{
    double wide[DOUBLES_AT_ONCE];

    for (size_t done = 0; done < count; done += DOUBLES_AT_ONCE) {
        const size_t now = count - done < DOUBLES_AT_ONCE ? count - done : DOUBLES_AT_ONCE;
        const int err = file_read(file, wide, now * sizeof *wide, "data", error);

        if (err)
            return err;
        for (size_t i = 0; i < now; i++)
            out[done + i] = (float)wide[i];
    }
    return NN_OK;
}

/* The floats of a tensor; the file stands behind its bytes then. */
static int read_floats(struct file_in *file, const struct entry *entry, float *out,
                       struct nn_error *error)
{
    const size_t count = entry->tensor.count;
    uint16_t bits;
    int err;

    if (entry->as == STORED_F64)
        return read_doubles(file, count, out, error);
    if (entry->as == STORED_OTHER) {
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

/* On success the caller also owns `index`. */
static int read_all(struct nn_safetensors *out, struct table *index, struct file_in *file,
                    struct nn_error *error)
{
    struct table table = {0};
    int err = safetensors_read_index(&table, file, error);

    if (err)
        return err;
    struct nn_safetensors all = {.tensors = table.count,
                                 .table = calloc(table.count + 1, sizeof *all.table),
                                 .vector = nn_floats(table.floats),
                                 .count = table.floats};
    const bool has_room = all.table && all.vector;
    if (!has_room)
        err = file_fail(error, NN_ENOMEM, file->path, "not enough memory for %zu floats",
                        table.floats);
    for (uint32_t i = 0; has_room && !err && i < table.count; i++) {
        all.table[i] = table.entries[i].tensor;
        err = read_floats(file, &table.entries[i], all.vector + all.table[i].offset, error);
    }
    if (err) {
        table_fini(&table);
        nn_safetensors_close(&all);
        return err;
    }
    *out = all;
    *index = table;
    return NN_OK;
}

static int open_indexed(struct nn_safetensors *out, struct table *index, const char *path,
                        struct nn_error *error)
{
    struct file_in file;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_all(out, index, &file, error);
    file_close(&file);
    return err;
}

int nn_safetensors_open(struct nn_safetensors *out, const char *path, struct nn_error *error)
{
    struct table index = {0};
    const int err = open_indexed(out, &index, path, error);

    table_fini(&index);
    return err;
}

void nn_safetensors_close(struct nn_safetensors *file)
{
    free(file->table);
    nn_floats_free(file->vector);
    *file = (struct nn_safetensors){0};
}

int safetensors_metadata(char **out, const char *path, const char *key, struct nn_error *error)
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
    *out = text ? strdup(text) : NULL;
    if (!text)
        err = file_fail(error, NN_EMISSING, path, "has no metadata key %s", key);
    else if (!*out)
        err = file_no_memory(error, path);
    json_decref(header);
    free(json);
    return err;
}

int nn_safetensors_metadata(const char *path, const char *key, char *out, size_t size,
                            struct nn_error *error)
{
    char *text = NULL;
    int err = safetensors_metadata(&text, path, key, error);

    if (text && strlen(text) >= size)
        err = file_fail(error, NN_EINVAL, path, "the metadata value of %s takes %zu bytes", key,
                        strlen(text) + 1);
    else if (text)
        memcpy(out, text, strlen(text) + 1);
    free(text);
    return err;
}

/* A file's tensors, matched against those of a model. */
struct matching {
    struct table index;
    const struct nn_model *model;
    const struct vectors *vectors;
    uint32_t count; /* tensors wanted */
    bool named;     /* the file uses layer names */
    const char *path;
    struct nn_error *error;
};

/* NULL when there is none of that name. */
static const struct entry *find(const struct table *index, const char *name)
{
    const uint64_t hash = nn_hash64(name, strlen(name));

    for (uint32_t i = 0; i < index->count; i++) {
        if (index->entries[i].name_hash == hash)
            return &index->entries[i];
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

/* Layer names apply if they find at least as many tensors as positions do. */
static bool uses_names(const struct matching *m)
{
    const bool named = is_named(m->model);
    int lead = 0;

    for (uint32_t i = 0; i < m->model->tensor_count; i++) {
        const char *alias = m->model->aliases[i];

        /* A number as the name of only some layers could be another layer's position. */
        if (alias && alias[strspn(alias, "0123456789")] == '.' && !named)
            return false;
        if (alias)
            lead += (find(&m->index, alias) != NULL) -
                    (find(&m->index, m->model->tensors[i].name) != NULL);
    }
    return m->vectors == &weights_alone && lead >= 0;
}

/* Layer norms may omit dimensions of size 1. */
static bool same_shape(const struct nn_tensor *have, const struct nn_tensor *want)
{
    uint32_t k = 0;

    for (uint32_t i = 0; i < want->rank; i++) {
        if (k < have->rank && have->shape[k] == want->shape[i])
            k++;
        else if (want->rank != 3 || want->shape[i] != 1)
            return false;
    }
    return k == have->rank;
}

static void report_missing(const struct matching *m, const char *name)
{
    enum { LISTED = 6 };
    char list[LISTED * (NN_NAME_MAX + 2)] = "none";
    int at = 0;

    for (uint32_t i = 0; i < m->index.count && i < LISTED; i++)
        at += snprintf(list + at, NN_NAME_MAX + 2, "%s%s", i > 0 ? ", " : "",
                       m->index.entries[i].tensor.name);
    file_fail(m->error, NN_EFORMAT, m->path,
              "tensor %s of the model is missing; the file has: %s%s (a layer's \"name\" selects "
              "its tensors)",
              name, list, m->index.count > LISTED ? ", ..." : "");
}

static void report_unusable(const struct matching *m, const char *name, const struct entry *entry)
{
    file_fail(m->error, NN_EFORMAT, m->path,
              "tensor %s has the dtype %s and %zu dimension%s (allowed: F16, BF16, F32 or F64, and "
              "up to %d)",
              name, entry->dtype, entry->rank, entry->rank == 1 ? "" : "s", NN_RANK_MAX);
}

/* Sets *want to the idx-th wanted tensor and returns the file's; NULL: the error is set. */
static const struct nn_tensor *match(const struct matching *m, uint32_t idx, struct nn_tensor *want)
{
    const uint32_t each = m->model->tensor_count;
    char has[NN_RANK_MAX * SIZE_TEXT], wants[NN_RANK_MAX * SIZE_TEXT];

    assert(each > 0);
    *want = tensor_of(m->model, m->vectors, idx / each, idx % each);
    const char *name = m->named && m->model->aliases[idx] ? m->model->aliases[idx] : want->name;
    const struct entry *entry = find(&m->index, name);
    const struct nn_tensor *have = entry ? &entry->tensor : NULL;
    if (!have)
        report_missing(m, name);
    else if (entry->as == STORED_OTHER)
        report_unusable(m, name, entry);
    else if (!same_shape(have, want))
        file_fail(m->error, NN_EFORMAT, m->path, "tensor %s is %s, but the model needs %s", name,
                  shape_text(have, has), shape_text(want, wants));
    else
        return have;
    return NULL;
}

/* Weights may come with extra tensors, such as PyTorch's num_batches_tracked.  A state with extra
 * tensors belongs to a different optimizer. */
static int match_all(const struct matching *m)
{
    struct nn_tensor want;

    for (uint32_t i = 0; i < m->count; i++) {
        if (!match(m, i, &want))
            return NN_EFORMAT;
    }
    if (m->index.count != m->count && m->vectors != &weights_alone)
        return file_fail(m->error, NN_EFORMAT, m->path,
                         "%" PRIu32 " tensors, but the model has %" PRIu32, m->index.count,
                         m->count);
    return NN_OK;
}

static const char *first_unused(const struct matching *m)
{
    struct nn_tensor want;

    for (uint32_t i = 0; i < m->index.count; i++) {
        uint32_t k = 0;

        while (k < m->count && match(m, k, &want) != &m->index.entries[i].tensor)
            k++;
        if (k == m->count)
            return m->index.entries[i].tensor.name;
    }
    return "";
}

static int read_vectors(const char *path, const struct nn_model *model,
                        const struct vectors *vectors, float *floats, struct nn_error *error)
{
    struct matching m = {.model = model,
                         .vectors = vectors,
                         .count = vectors->count * model->tensor_count,
                         .path = path,
                         .error = error};
    struct nn_safetensors file = {0};
    int err = open_indexed(&file, &m.index, path, error);

    if (err)
        return err;
    m.named = uses_names(&m);
    err = match_all(&m);
    for (uint32_t i = 0; !err && i < m.count; i++) {
        struct nn_tensor tensor;
        const struct nn_tensor *from = match(&m, i, &tensor);

        assert(from);
        assert(file.vector);
        memcpy(floats + tensor.offset, file.vector + from->offset, tensor.count * sizeof(float));
    }
    if (!err && file.tensors > m.count)
        file_fail(error, NN_OK, path, "left out %s%s, which the model does not have",
                  first_unused(&m), file.tensors - m.count > 1 ? " and others" : "");
    table_fini(&m.index);
    nn_safetensors_close(&file);
    return err;
}

static int read_tuned(const char *path, const struct nn_model *model, float *vector,
                      struct nn_error *error)
{
    float *whole = nn_floats(model->whole->parameters);

    if (!whole)
        return file_no_memory(error, path);
    const int err = read_vectors(path, model->whole, &weights_alone, whole, error);

    if (!err)
        nn_model_split(model, whole, vector, NULL);
    nn_floats_free(whole);
    return err;
}

int nn_safetensors_read(const char *path, const struct nn_model *model, float *vector,
                        struct nn_error *error)
{
    if (error)
        *error = (struct nn_error){.key = ""};
    if (model->whole)
        return read_tuned(path, model, vector, error);
    return read_vectors(path, model, &weights_alone, vector, error);
}

int nn_safetensors_read_body(const char *path, const struct nn_model *model, float *vector,
                             struct nn_error *error)
{
    const uint32_t head = nn_model_head(model);
    struct nn_model *body = malloc(sizeof *body);

    assert(!model->whole);
    if (!body)
        return file_no_memory(error, path);
    *body = *model;
    while (body->tensor_count > 0 && model_layer_of(model, body->tensor_count - 1) == head)
        body->parameters = model->tensors[--body->tensor_count].offset;
    const int err = body->tensor_count > 0
                        ? nn_safetensors_read(path, body, vector, error)
                        : file_fail(error, NN_EINVAL, path,
                                    "nothing to read: only the model's last layer has weights");

    free(body);
    return err;
}

int nn_optim_read(const char *path, const struct nn_model *model, const struct nn_optim *optim,
                  float *state, struct nn_error *error)
{
    struct vectors vectors = vectors_of(optim);

    assert(vectors.count > 0);
    return read_vectors(path, model, &vectors, state, error);
}
