/* SPDX-License-Identifier: MIT */
#include "record_arrays.h"

#include "../io/array_file.h"
#include "../io/foreign.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { GUESSED_ITEM_MAX = 1024 }; /* longer strings are more likely documents */

struct record_arrays {
    struct array_file file;
    struct array_cursor vectors, ids; /* ids.idx is NAMES_NONE without ids */
    size_t ids_done;
};

static size_t rows_of(const struct array *array)
{
    return array->rank == 1 ? array->shape[0] > 0 : array->shape[0];
}

/* ---------- choosing the arrays ---------- */

/* How likely it holds the vectors; 0: it cannot.  An unreadable array with their usual name wins,
 * so that it is reported instead of passed over. */
static int vectors_score(const struct array_file *file, size_t idx)
{
    const struct array *array = &file->arrays[idx].array;
    const char *name = nn_names_at(&file->names, idx);

    if (nn_record_is_vector_name(name))
        return 3;
    if (nn_record_is_id_name(name) || array_is_text(array))
        return 0;
    return array->rank == 1 || (array->rank == 2 && array->shape[1] == 1) ? 1
           : array->rank > 1                                              ? 2
                                                                          : 0;
}

/* An array such as "text_embeddings" that is no matrix must not give way to boxes or prices. */
static size_t find_unreadable_vectors(const struct array_file *file, size_t likely)
{
    const struct array *array = &file->arrays[likely].array;
    const bool is_wide = array->rank == 2 && array->shape[1] >= RECORD_EMBEDDING_LEN;

    if (nn_record_ends_in_vector_name(nn_cell_of(nn_names_at(&file->names, likely))))
        return NAMES_NONE;
    for (size_t i = 0; i < file->names.count; i++) {
        const struct listed_array *other = &file->arrays[i];

        if (!nn_record_ends_in_vector_name(nn_cell_of(nn_names_at(&file->names, i))))
            continue;
        if (other->problem[0] || (!is_wide && other->array.rank > 0))
            return i;
    }
    return NAMES_NONE;
}

static int choose_vectors(size_t *out, const struct array_file *file,
                          const struct record_request *request)
{
    const struct nn_records_options *options = &request->options;
    const struct names *names = &file->names;
    char shown[NAMES_SHOWN_MAX], word[RECORD_WORD_MAX];
    size_t ties = 0;

    if (names->count == 0)
        return file_fail(request->error, NN_EFORMAT, request->path, "has no arrays");
    if (options->vectors) {
        *out = nn_record_find(names, options->vectors);
        return *out != NAMES_NONE ? NN_OK
                                  : nn_record_fail_unknown(request, names, options->vectors_option,
                                                           options->vectors);
    }
    if (nn_names_find(names, "format") != NAMES_NONE &&
        nn_names_find(names, "shape") != NAMES_NONE && nn_names_find(names, "data") != NAMES_NONE)
        return file_fail(request->error, NN_EFORMAT, request->path, "%s", nn_foreign_sparse_matrix);
    *out = 0;
    for (size_t i = 1; i < names->count; i++) {
        const int lead = vectors_score(file, i) - vectors_score(file, *out);

        ties = lead > 0 ? 0 : ties + (lead == 0);
        *out = lead > 0 ? i : *out;
    }
    /* Without a matrix, the vectors are most likely what cannot be read. */
    for (size_t i = 0; vectors_score(file, *out) < 2 && i < names->count; i++) {
        if (file->arrays[i].problem[0] && !nn_record_is_id_name(nn_names_at(names, i))) {
            *out = i;
            return NN_OK;
        }
    }
    const size_t rival = ties == 0 ? find_unreadable_vectors(file, *out) : NAMES_NONE;
    if (rival != NAMES_NONE) {
        return file_fail(
            request->error, NN_EFORMAT, request->path,
            "array '%.60s' seems to hold the vectors, but is no matrix of numbers; save "
            "it as one, or to take '%.60s' instead, add %s %s",
            nn_names_at(names, rival), nn_names_at(names, *out), options->vectors_option,
            nn_record_word(names, *out, word));
    }
    if (ties == 0)
        return NN_OK;
    return file_fail(request->error, NN_EFORMAT, request->path,
                     "has several arrays (%s); to choose the vectors, add for example %s %s",
                     nn_names_show(names, shown), options->vectors_option,
                     nn_record_word(names, *out, word));
}

static int check_vectors(const struct array_file *file, size_t idx, struct nn_error *error)
{
    const struct listed_array *listed = &file->arrays[idx];
    const struct array *array = &listed->array;
    const char *name = nn_names_at(&file->names, idx), *path = file->in.path;
    char place[80] = "";

    if (name[0])
        snprintf(place, sizeof place, "array '%.60s': ", name);
    if (listed->problem[0])
        return file_fail(error, NN_EFORMAT, path, "%s%s", place, listed->problem);
    if (array_is_text(array))
        return file_fail(error, NN_EFORMAT, path, "%shas a string dtype; expected numbers", place);
    if (array->rank > 2)
        return file_fail(error, NN_EFORMAT, path,
                         "%s%u dimensions: one or two dimensions are allowed", place, array->rank);
    if (rows_of(array) > 0 && array_rest(array) == 0)
        return file_fail(error, NN_EFORMAT, path,
                         "%shas no columns; empty arrays are not supported", place);
    return NN_OK;
}

static bool has_objects(const struct listed_array *listed)
{
    return strstr(listed->problem, "'|O'") != NULL;
}

/* NULL: it can be the ids of this many rows. */
static const char *ids_problem(const struct array *array, size_t rows)
{
    if (!array_is_text(array) && array->type != 'i' && array->type != 'u')
        return "does not hold a plain integer or string for each vector; save it as "
               "numpy.array(ids, int) or numpy.array(ids, str)";
    return array->shape[0] == rows && array_rest(array) == 1
               ? NULL
               : "does not have one value for each vector";
}

static int choose_ids(struct record_arrays *arrays, const struct record_request *request)
{
    const struct nn_records_options *options = &request->options;
    const struct array_file *file = &arrays->file;
    const size_t rows = rows_of(&file->arrays[arrays->vectors.idx].array);
    size_t text = NAMES_NONE;

    if (options->id) {
        arrays->ids.idx = nn_record_find(&file->names, options->id);
        if (arrays->ids.idx == NAMES_NONE)
            return nn_record_fail_unknown(request, &file->names, options->id_option, options->id);
        return NN_OK;
    }
    for (size_t i = 0; i < file->names.count; i++) {
        const char *name = nn_names_at(&file->names, i);
        const bool is_named = i != arrays->vectors.idx && nn_record_is_id_name(name);
        const struct array *array = &file->arrays[i].array;
        const bool is_pickled = has_objects(&file->arrays[i]);
        const char *problem = is_pickled ? NULL : ids_problem(array, rows);
        const bool may_be_labels =
            is_pickled || (!problem && array_is_text(array) && array->item <= GUESSED_ITEM_MAX);

        if (is_named && problem) {
            nn_note_warning(request->notes, request->path,
                            "array '%.60s' is not used as ids, because it %s", name, problem);
        } else if (is_named && arrays->ids.idx != NAMES_NONE) {
            nn_note_warning(
                request->notes, request->path,
                "array '%.60s' could also be the ids, but none were taken; choose them with %s",
                name, options->id_option);
            arrays->ids.idx = NAMES_NONE;
            return NN_OK;
        } else if (is_named) {
            arrays->ids.idx = i;
        } else if (may_be_labels && text == NAMES_NONE) {
            text = i;
        }
    }
    if (arrays->ids.idx == NAMES_NONE)
        arrays->ids.idx = text;
    return NN_OK;
}

static int open_ids(struct record_arrays *arrays, enum nn_id_type *type,
                    const struct record_request *request)
{
    const struct array_file *file = &arrays->file;
    const struct array *array = &file->arrays[arrays->ids.idx].array;

    if (has_objects(&file->arrays[arrays->ids.idx])) {
        *type = NN_IDS_PICKLED;
        return NN_OK;
    }
    const char *problem = ids_problem(array, rows_of(&file->arrays[arrays->vectors.idx].array));
    if (problem)
        return file_fail(request->error, NN_EFORMAT, request->path, "array '%.60s' %s",
                         nn_names_at(&file->names, arrays->ids.idx), problem);
    *type = array_is_text(array) ? NN_IDS_TEXT : NN_IDS_UNTYPED;
    return NN_OK;
}

static int choose_arrays(struct record_arrays *arrays, enum nn_id_type *id_type,
                         const struct record_request *request)
{
    const struct array_file *file = &arrays->file;
    int err = choose_vectors(&arrays->vectors.idx, file, request);

    if (!err)
        err = check_vectors(file, arrays->vectors.idx, request->error);
    if (err || rows_of(&file->arrays[arrays->vectors.idx].array) == 0)
        return err;
    if (!nn_record_declines_ids(request))
        err = choose_ids(arrays, request);
    if (!err && arrays->ids.idx != NAMES_NONE)
        err = open_ids(arrays, id_type, request);
    if (err)
        return err;
    const char *vectors = nn_names_at(&file->names, arrays->vectors.idx);
    if (arrays->ids.idx == NAMES_NONE || *id_type == NN_IDS_PICKLED)
        nn_note(request->notes, request->path, "vectors from array '%.60s'", vectors);
    else
        nn_note(request->notes, request->path, "vectors from array '%.60s', ids from array '%.60s'",
                vectors, nn_names_at(&file->names, arrays->ids.idx));
    return NN_OK;
}

int nn_record_arrays_open(struct record_arrays **out, struct nn_records_info *info,
                          const struct record_request *request)
{
    const bool has_names = info->format == NN_RECORDS_NPZ || info->format == NN_RECORDS_SAFETENSORS;
    struct record_arrays *arrays = *out = calloc(1, sizeof *arrays);

    if (!arrays)
        return file_no_memory(request->error, request->path);
    struct array_file *file = arrays->vectors.file = arrays->ids.file = &arrays->file;
    arrays->ids.idx = NAMES_NONE;
    int err = nn_array_file_open(file, request->path, info->format, request->error);
    if (!err)
        err = has_names ? choose_arrays(arrays, &info->ids, request)
                        : check_vectors(file, 0, request->error);
    if (err)
        return err;

    const struct listed_array *listed = &file->arrays[arrays->vectors.idx];
    const struct array *array = &listed->array;
    info->is_in_place =
        !listed->is_bfloat16 && info->format != NN_RECORDS_NPZ && info->format != NN_RECORDS_VECS;
    info->layout = (struct nn_npy_layout){.rows = rows_of(array),
                                          .cols = array->shape[array->rank - 1],
                                          .rank = array->rank,
                                          .kind = array->type,
                                          .item = listed->is_bfloat16 ? sizeof(float) : array->item,
                                          .big_endian = array->swapped,
                                          .fortran = array->fortran,
                                          .offset = info->is_in_place ? array->at : 0};
    /* The same bytes are different numbers under a different suffix. */
    const uint64_t choice[] = {arrays->vectors.idx, (uint64_t)array->type, array->item};
    info->selection = info->format == NN_RECORDS_NPY ? 0 : nn_hash64(choice, sizeof choice);
    return NN_OK;
}

void nn_record_arrays_free(struct record_arrays *arrays)
{
    if (!arrays)
        return;
    nn_array_cursor_close(&arrays->ids);
    nn_array_cursor_close(&arrays->vectors);
    nn_array_file_close(&arrays->file);
    free(arrays);
}

/* ---------- reading ---------- */

int nn_record_arrays_read(struct record_arrays *arrays, void *out, size_t count,
                          struct nn_error *error)
{
    const struct listed_array *listed = &arrays->file.arrays[arrays->vectors.idx];
    const int err = nn_array_cursor_read(&arrays->vectors, out, count * listed->array.item, error);
    uint8_t *bytes = out;

    if (err || !listed->is_bfloat16)
        return err;
    /* Going backwards overwrites no element before it is widened. */
    for (size_t i = count; i-- > 0;) {
        uint16_t narrow;

        memcpy(&narrow, bytes + i * sizeof narrow, sizeof narrow);
        const uint32_t wide = (uint32_t)narrow << 16;
        memcpy(bytes + i * sizeof wide, &wide, sizeof wide);
    }
    return NN_OK;
}

/* Reads an integer or a character of the ids. */
static int read_unit(struct record_arrays *arrays, size_t len, uint64_t *out,
                     struct nn_error *error)
{
    const struct array *array = &arrays->file.arrays[arrays->ids.idx].array;
    uint8_t bytes[sizeof *out] = {0};
    const int err = nn_array_cursor_read(&arrays->ids, bytes, len, error);
    const bool is_negative = array->type == 'i' && bytes[array->swapped ? 0 : len - 1] >= 0x80;

    *out = is_negative ? UINT64_MAX : 0;
    for (size_t i = 0; i < len; i++)
        *out = *out << 8 | bytes[array->swapped ? i : len - 1 - i];
    return err;
}

static size_t utf8_len(uint64_t code)
{
    return code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
}

/* NumPy pads a string with zeros. */
static int read_text(struct record_arrays *arrays, uint8_t *out, struct nn_error *error)
{
    static const uint8_t first_bits[] = {0, 0, 0xc0, 0xe0, 0xf0};
    const struct array *array = &arrays->file.arrays[arrays->ids.idx].array;
    const size_t unit = array->type == 'U' ? sizeof(uint32_t) : 1;
    bool has_ended = false;
    size_t len = 0;

    for (size_t done = 0; done < array->item; done += unit) {
        uint64_t code;
        const int err = read_unit(arrays, unit, &code, error);
        const size_t code_len = unit == 1 ? 1 : utf8_len(code);

        if (err)
            return err;
        has_ended |= code == 0;
        if (code == 0)
            continue;
        if (has_ended || code > 0x10ffff || len + code_len > NN_ID_LEN_MAX) {
            return file_fail(error, NN_EFORMAT, arrays->file.in.path,
                             "the id of row %zu, counting from 0, is invalid (allowed: text of up "
                             "to %d bytes, without NUL)",
                             arrays->ids_done, NN_ID_LEN_MAX);
        }
        for (size_t i = code_len - 1; i > 0; i--, code >>= 6)
            out[len + i] = (uint8_t)(0x80 | (code & 0x3f));
        out[len] = (uint8_t)(first_bits[code_len] | code);
        len += code_len;
    }
    out[len] = '\0';
    arrays->ids_done++;
    return NN_OK;
}

int nn_record_arrays_read_id(struct record_arrays *arrays, char out[NN_ID_LEN_MAX + 1],
                             struct nn_error *error)
{
    assert(arrays->ids.idx != NAMES_NONE);

    const struct array *array = &arrays->file.arrays[arrays->ids.idx].array;
    uint64_t value;

    assert(array->rank > 0);
    if (array_is_text(array))
        return read_text(arrays, (uint8_t *)out, error);
    const int err = read_unit(arrays, array->item, &value, error);
    if (array->type == 'i')
        snprintf(out, NN_ID_LEN_MAX, "%" PRId64, (int64_t)value);
    else
        snprintf(out, NN_ID_LEN_MAX, "%" PRIu64, value);
    return err;
}
