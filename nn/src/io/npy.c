/* SPDX-License-Identifier: MIT */
/* Matrices in .npy, numpy's file of one array. */
#include "array.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ALIGNMENT = 64 }; /* of the first element in the file, as numpy does it */

static const char magic[] = {'\x93', 'N', 'U', 'M', 'P', 'Y'};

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

int array_open_operand(struct nn_operand *out, const char *path, struct nn_error *error)
{
    struct array array;
    struct nn_matrix shape = {.data = NULL};
    struct file_in file;
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = read_header(&array, &shape, &file, error);
    file_close(&file);
    if (!err)
        *out = (struct nn_operand){shape, array.rank, .is_integer = array.type != 'f'};
    return err;
}

int nn_npy_shape(struct nn_matrix *out, const char *path, struct nn_error *error)
{
    struct nn_operand operand;
    const int err = array_open_operand(&operand, path, error);

    if (!err)
        *out = operand.matrix;
    return err;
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

int nn_npy_write_rank(const char *path, const struct nn_matrix *matrix, uint32_t rank,
                      struct nn_error *error)
{
    char shape[48] = "";
    char header[4 * ALIGNMENT]; /* 2 * 20 digits and about 60 characters: fits in three */
    struct file_span spans[2];
    int used;
    size_t len;

    assert(rank > 0 || matrix->rows * matrix->cols == 1);
    if (rank == 1)
        snprintf(shape, sizeof shape, "%zu,", matrix->rows * matrix->cols);
    else if (rank > 1)
        snprintf(shape, sizeof shape, "%zu, %zu", matrix->rows, matrix->cols);
    memset(header, ' ', sizeof header);
    memcpy(header, magic, sizeof magic);
    header[6] = 1;
    header[7] = 0;
    used = snprintf(header + 10, sizeof header - 10,
                    "{'descr': '<f4', 'fortran_order': False, 'shape': (%s), }", shape);
    assert(used > 0);
    header[10 + used] = ' ';
    /* A newline ends the header, the elements begin at a multiple of the alignment. */
    len = (10 + (size_t)used + 1 + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    assert(len <= sizeof header);
    header[len - 1] = '\n';
    header[8] = (char)((len - 10) & 0xff);
    header[9] = (char)((len - 10) >> 8);
    spans[0] = (struct file_span){header, len};
    spans[1] = (struct file_span){matrix->data, matrix->rows * matrix->cols * sizeof(float)};
    return file_replace(path, spans, 2, error);
}

void nn_matrix_free(struct nn_matrix *matrix)
{
    nn_floats_free(matrix->data);
    *matrix = (struct nn_matrix){0};
}
