/* SPDX-License-Identifier: MIT */
#include "array_file.h"

#include "safetensors.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static size_t smaller(uint64_t a, uint64_t b)
{
    return (size_t)(a < b ? a : b);
}

const struct vector_format *nn_vector_format_of(const char *path)
{
    static const struct vector_format formats[] = {
        {".fvecs", 'f', 4, true},  {".bvecs", 'u', 1, true},   {".ivecs", 'i', 4, true},
        {".fbin", 'f', 4, false},  {".f16bin", 'f', 2, false}, {".u8bin", 'u', 1, false},
        {".i8bin", 'i', 1, false}, {".ibin", 'i', 4, false}};

    for (size_t i = 0; i < sizeof formats / sizeof *formats; i++)
        if (file_has_suffix(path, formats[i].suffix))
            return &formats[i];
    return NULL;
}

/* ---------- listing ---------- */

static int describe_vectors(struct array *out, struct file_in *in, struct nn_error *error)
{
    const struct vector_format *format = nn_vector_format_of(in->path);
    uint32_t rows = 0, cols = 0;

    assert(format);
    int err = format->has_row_lengths ? NN_OK : file_read(in, &rows, sizeof rows, "header", error);

    if (!err)
        err = file_read(in, &cols, sizeof cols, "header", error);
    if (err)
        return err;
    if (cols == 0)
        return file_fail(error, NN_EFORMAT, in->path,
                         "its vectors have length 0; expected at least 1");
    *out = (struct array){
        .type = format->type, .item = format->item, .rank = 2, .shape = {rows, cols}};
    if (!format->has_row_lengths) {
        out->at = in->at;
        return array_check_len(out, in->len, in->path, error);
    }
    const uint64_t row_len = sizeof cols + (uint64_t)cols * format->item;
    out->shape[0] = in->len / row_len;
    if (in->len % row_len == 0)
        return NN_OK;
    return file_fail(error, NN_EFORMAT, in->path,
                     "truncated, or not a %s file: with vectors of length %u, it ends within row "
                     "%zu, counting from 0",
                     format->suffix, cols, out->shape[0]);
}

static int list_single(struct array_file *file, struct nn_error *error)
{
    struct file_in *in = &file->in;
    uint8_t head[ARRAY_NPY_HEAD_MAX];

    file->arrays = calloc(1, sizeof *file->arrays);
    if (!file->arrays || nn_names_add(&file->names, "") != 0)
        return file_no_memory(error, in->path);
    if (file->format != NN_RECORDS_NPY)
        return describe_vectors(&file->arrays->array, in, error);
    const int err = file_read(in, head, smaller(in->len, sizeof head), "header", error);
    return err ? err : array_parse_npy_head(&file->arrays->array, head, in->len, in->path, error);
}

static int describe_member(struct array_file *file, size_t idx, struct nn_error *error)
{
    struct listed_array *listed = &file->arrays[idx];
    uint8_t head[ARRAY_NPY_HEAD_MAX];
    struct npz_member member;
    struct nn_error problem;
    int err = nn_npz_member_open(&member, &file->npz, idx, error);

    if (!err)
        err = nn_npz_member_read(&member, head, smaller(member.len, sizeof head), error);
    if (!err && array_parse_npy_head(&listed->array, head, member.len, "", &problem)) {
        listed->array = (struct array){.rank = 0};
        snprintf(listed->problem, sizeof listed->problem, "%.159s", problem.text + strlen(": "));
    }
    nn_npz_member_close(&member);
    return err;
}

static int list_members(struct array_file *file, struct nn_error *error)
{
    const struct names *members = &file->npz.members;
    int err = nn_npz_open(&file->npz, file->in.path, error);

    if (err)
        return err;
    file->arrays = calloc(members->count + 1, sizeof *file->arrays);
    for (size_t i = 0; !err && i < members->count; i++) {
        if (!file->arrays || nn_names_add(&file->names, nn_names_at(members, i)) != i)
            return file_no_memory(error, file->in.path);
        err = describe_member(file, i, error);
    }
    return err;
}

static void describe_tensor(struct listed_array *out, const struct entry *entry, uint64_t data_at)
{
    static const struct {
        const char *name;
        char type;
        uint8_t item;
    } types[] = {{"F16", 'f', 2}, {"BF16", 'f', 2}, {"F32", 'f', 4}, {"F64", 'f', 8},
                 {"I8", 'i', 1},  {"I16", 'i', 2},  {"I32", 'i', 4}, {"I64", 'i', 8},
                 {"U8", 'u', 1},  {"U16", 'u', 2},  {"U32", 'u', 4}, {"U64", 'u', 8},
                 {"BOOL", 'b', 1}};
    struct array array = {.rank = entry->tensor.rank, .at = data_at + entry->from};

    for (size_t i = 0; i < sizeof types / sizeof *types; i++) {
        if (strcmp(types[i].name, entry->dtype) == 0) {
            array.type = types[i].type;
            array.item = types[i].item;
        }
    }
    for (uint32_t i = 0; i < array.rank; i++)
        array.shape[i] = entry->tensor.shape[i];
    if (array.item == 0) {
        snprintf(out->problem, sizeof out->problem,
                 "dtype %s is not supported (allowed: BF16, F16, F32, F64, integers and BOOL)",
                 entry->dtype);
    } else if (entry->rank < 1 || entry->rank > 2) {
        snprintf(out->problem, sizeof out->problem,
                 "%zu dimensions: one or two dimensions are allowed", entry->rank);
    } else if (array_check_len(&array, array.at + entry->len, "", NULL)) {
        snprintf(out->problem, sizeof out->problem,
                 "data_offsets do not span the bytes of the shape");
    } else {
        *out = (struct listed_array){array, .is_bfloat16 = entry->as == STORED_BF16};
    }
}

static int list_tensors(struct array_file *file, struct nn_error *error)
{
    struct table index = {0};
    char position[24];
    int err = safetensors_read_index(&index, &file->in, error);

    file->arrays = calloc(index.count + 1, sizeof *file->arrays);
    for (size_t i = 0; !err && i < index.count; i++) {
        /* Long names are cut, and may then be equal. */
        snprintf(position, sizeof position, "#%zu", i + 1);
        if (!file->arrays)
            err = file_no_memory(error, file->in.path);
        else if (nn_names_add(&file->names, index.entries[i].long_name) != i &&
                 nn_names_add(&file->names, position) != i)
            err = file_fail(error, NN_EFORMAT, file->in.path, "tensor %s has an invalid name",
                            position);
        else
            describe_tensor(&file->arrays[i], &index.entries[i], file->in.at);
    }
    table_fini(&index);
    return err;
}

int nn_array_file_open(struct array_file *file, const char *path, enum nn_record_format format,
                       struct nn_error *error)
{
    *file = (struct array_file){.format = format, .in.fd = -1};
    const int err = file_open(&file->in, path, error);

    if (err)
        return err;
    if (format == NN_RECORDS_NPZ)
        return list_members(file, error);
    return format == NN_RECORDS_SAFETENSORS ? list_tensors(file, error) : list_single(file, error);
}

void nn_array_file_close(struct array_file *file)
{
    free(file->arrays);
    nn_names_close(&file->names);
    nn_npz_close(&file->npz);
    if (file->in.fd >= 0)
        file_close(&file->in);
}

/* ---------- reading ---------- */

static int refill(struct array_cursor *cursor, struct nn_error *error)
{
    struct array_file *file = cursor->file;
    const struct array *array = &file->arrays[cursor->idx].array;
    const bool is_member = file->format == NN_RECORDS_NPZ;

    if (is_member && !cursor->member.file) {
        int err = nn_npz_member_open(&cursor->member, &file->npz, cursor->idx, error);

        if (!err)
            err = nn_npz_member_read(&cursor->member, cursor->buffer, array->at, error);
        if (err)
            return err;
    }
    const uint64_t from = array->at + cursor->fetched,
                   end = is_member ? cursor->member.len : file->in.len;
    cursor->at = 0;
    cursor->len = smaller(end - from, sizeof cursor->buffer);
    cursor->fetched += cursor->len;
    if (cursor->len == 0)
        return file_fail(error, NN_EFORMAT, file->in.path, "has no more elements");
    if (is_member)
        return nn_npz_member_read(&cursor->member, cursor->buffer, cursor->len, error);
    file->in.at = from;
    return file_read(&file->in, cursor->buffer, cursor->len, "elements", error);
}

static int take(struct array_cursor *cursor, void *out, size_t len, struct nn_error *error)
{
    for (size_t done = 0; done < len;) {
        const int err = cursor->at == cursor->len ? refill(cursor, error) : NN_OK;
        const size_t part = smaller(len - done, cursor->len - cursor->at);

        if (err)
            return err;
        memcpy((uint8_t *)out + done, cursor->buffer + cursor->at, part);
        cursor->at += part;
        done += part;
    }
    return NN_OK;
}

static int take_row_length(struct array_cursor *cursor, struct nn_error *error)
{
    const struct array *array = &cursor->file->arrays->array;
    uint32_t cols = 0;
    const int err = take(cursor, &cols, sizeof cols, error);

    if (err || cols == array->shape[1])
        return err;
    return file_fail(error, NN_EFORMAT, cursor->file->in.path,
                     "row %" PRIu64
                     ", counting from 0, has length %u; expected %zu, as in the first row",
                     cursor->done / array->item / array->shape[1], cols, array->shape[1]);
}

int nn_array_cursor_read(struct array_cursor *cursor, void *out, size_t len, struct nn_error *error)
{
    if (cursor->file->format != NN_RECORDS_VECS)
        return take(cursor, out, len, error);
    const struct array *array = &cursor->file->arrays->array;
    const size_t row_len = array->shape[1] * array->item;
    int err = NN_OK;

    for (size_t done = 0; !err && done < len;) {
        const size_t in_row = cursor->done % row_len, part = smaller(len - done, row_len - in_row);

        err = in_row == 0 ? take_row_length(cursor, error) : NN_OK;
        if (!err)
            err = take(cursor, (uint8_t *)out + done, part, error);
        cursor->done += part;
        done += part;
    }
    return err;
}

void nn_array_cursor_close(struct array_cursor *cursor)
{
    nn_npz_member_close(&cursor->member);
}
