/* SPDX-License-Identifier: MIT */
/* Matrices in .npy, numpy's file of one array. */
#include "array.h"
#include "nn/matrix_files.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The header of a matrix; one dimension is a row. */
static int read_header(struct array *array, struct nn_matrix *shape, struct file_in *file,
                       struct nn_error *error)
{
    int err = array_read_npy(array, file, error);

    if (err)
        return err;
    if (array_is_text(array))
        return file_fail(error, NN_EFORMAT, file->path, "has a string dtype; expected numbers");
    if (array->rank > 2)
        return file_fail(error, NN_EFORMAT, file->path,
                         "%u dimensions: one or two dimensions are allowed", array->rank);
    shape->rows = array->rank == 1 ? 1 : array->shape[0];
    shape->cols = array->shape[array->rank - 1];
    return NN_OK;
}

static int read_elements(const struct array *array, struct file_in *file, float *data,
                         struct nn_error *error)
{
    size_t bytes = array->shape[0] * array_rest(array) * array->item;
    uint8_t *raw;
    int err;

    if (array->type == 'f' && array_is_native(array))
        return file_read(file, data, bytes, "elements", error);
    assert(bytes > 0);
    raw = malloc(bytes);
    if (!raw)
        return file_fail(error, NN_ENOMEM, file->path, "not enough memory for %zu bytes", bytes);
    err = file_read(file, raw, bytes, "elements", error);
    if (!err)
        err = array_convert(array, raw, data, NN_F32, file->path, error);
    free(raw);
    return err;
}

static int read_file(struct nn_matrix *out, struct file_in *file, struct nn_error *error)
{
    struct array array;
    struct nn_matrix matrix = {.data = NULL};
    int err = read_header(&array, &matrix, file, error);

    if (err)
        return err;
    matrix.data = nn_floats(matrix.rows * matrix.cols);
    if (!matrix.data)
        return file_fail(error, NN_ENOMEM, file->path, "not enough memory for %zu x %zu floats",
                         matrix.rows, matrix.cols);
    err = read_elements(&array, file, matrix.data, error);
    if (err)
        nn_matrix_free(&matrix);
    else
        *out = matrix;
    return err;
}

int nn_npy_read_layout(struct nn_npy_layout *out, const char *path, struct nn_error *error)
{
    struct array array;
    struct nn_matrix shape = {.data = NULL};
    struct file_in file;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_header(&array, &shape, &file, error);
    file_close(&file);
    if (err)
        return err;
    *out = (struct nn_npy_layout){.rows = shape.rows,
                                  .cols = shape.cols,
                                  .rank = array.rank,
                                  .kind = array.type,
                                  .item = array.item,
                                  .big_endian = array.swapped,
                                  .fortran = array.fortran,
                                  .offset = array.at};
    return NN_OK;
}

int nn_npy_read(struct nn_matrix *out, const char *path, struct nn_error *error)
{
    struct file_in file;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_file(out, &file, error);
    file_close(&file);
    return err;
}

int nn_npy_write(const char *path, const struct nn_matrix *matrix, struct nn_error *error)
{
    return nn_npy_write_rank(path, matrix, 2, error);
}

void nn_npy_format_header(const struct nn_npy_layout *layout, char out[NN_NPY_HEADER_LEN])
{
    enum { START_LEN = 10, TEXT_LEN = NN_NPY_HEADER_LEN - START_LEN };
    static const char start[START_LEN] = {'\x93', 'N', 'U', 'M', 'P', 'Y', 1, 0, TEXT_LEN, 0};
    char shape[48] = "";

    assert(layout->rank > 0 || layout->rows * layout->cols == 1);
    if (layout->rank == 1)
        snprintf(shape, sizeof shape, "%zu,", layout->rows * layout->cols);
    else if (layout->rank > 1)
        snprintf(shape, sizeof shape, "%zu, %zu", layout->rows, layout->cols);
    memcpy(out, start, START_LEN);
    const int used = snprintf(out + START_LEN, TEXT_LEN,
                              "{'descr': '%c%c%zu', 'fortran_order': %s, 'shape': (%s), }",
                              layout->big_endian ? '>' : '<', layout->kind,
                              layout->kind == 'U' ? layout->item / sizeof(uint32_t) : layout->item,
                              layout->fortran ? "True" : "False", shape);
    assert(used > 0 && used < TEXT_LEN);
    memset(out + START_LEN + used, ' ', (size_t)(TEXT_LEN - used));
    out[NN_NPY_HEADER_LEN - 1] = '\n';
}

int nn_npy_write_rank(const char *path, const struct nn_matrix *matrix, uint32_t rank,
                      struct nn_error *error)
{
    const struct nn_npy_layout layout = {.rows = matrix->rows,
                                         .cols = matrix->cols,
                                         .rank = rank,
                                         .kind = 'f',
                                         .item = sizeof(float)};
    char header[NN_NPY_HEADER_LEN];

    nn_npy_format_header(&layout, header);
    const struct file_span spans[] = {{header, sizeof header},
                                      {matrix->data, matrix->rows * matrix->cols * sizeof(float)}};
    return file_replace(path, spans, 2, error);
}

void nn_matrix_free(struct nn_matrix *matrix)
{
    nn_floats_free(matrix->data);
    *matrix = (struct nn_matrix){0};
}
