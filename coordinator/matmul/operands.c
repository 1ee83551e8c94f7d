/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/operands.h>

#include <cluster/util/text.h>
#include <coordinator/store/csv_writer.h>

#include <math.h>
#include <string.h>

static bool fit_product(struct operands *operands)
{
    struct nn_matrix *a = &operands->a, *b = &operands->b;

    /* A vector on the right is a column.  After a single column it stays a row: an outer product.
     */
    operands->result_rank = operands->files[0].rank;
    if (operands->files[1].rank == 1 && b->cols == a->cols) {
        *b = (struct nn_matrix){.rows = b->cols, .cols = 1};
        operands->result_rank--;
    } else if (operands->files[0].is_column && operands->files[1].rank == 2 && b->rows == 1) {
        *a = (struct nn_matrix){.rows = a->cols, .cols = 1};
        operands->result_rank = 2;
    }
    return a->cols == b->rows;
}

static bool broadcast(size_t *a, size_t *b)
{
    if (*a == 1 || *b == 1)
        *a = *b = *a * *b;
    return *a == *b;
}

static bool fit_elements(struct operands *operands)
{
    struct nn_matrix *a = &operands->a, *b = &operands->b;

    operands->result_rank = operands->files[0].rank == 1 ? operands->files[1].rank : 2;
    return broadcast(&a->rows, &b->rows) && broadcast(&a->cols, &b->cols) &&
           a->rows <= SIZE_MAX / a->cols;
}

int operands_open(struct operands *operands, const char *a, const char *b, bool multiplies,
                  struct nn_error *error)
{
    struct nn_matrix *const taken[] = {&operands->a, &operands->b};
    char shapes[2][48];

    operands->paths[0] = a;
    operands->paths[1] = b;
    for (int i = 0; i < 2; i++) {
        const struct nn_matrix *matrix = &operands->files[i].matrix;
        const int err =
            nn_operand_open(&operands->files[i], operands->paths[i], &operands->notes, error);

        if (err)
            return err;
        *taken[i] = (struct nn_matrix){.rows = matrix->rows, .cols = matrix->cols};
        if (operands->files[i].rank == 1)
            text_format(shapes[i], sizeof shapes[i], "a vector of %zu", matrix->cols);
        else
            text_format(shapes[i], sizeof shapes[i], "%zu x %zu", matrix->rows, matrix->cols);
    }
    if (multiplies ? fit_product(operands) : fit_elements(operands))
        return 0;
    text_format(error->text, sizeof error->text,
                "shapes do not match: %.140s is %s, %.140s is %s%s", a, shapes[0], b, shapes[1],
                multiplies ? "; mul needs as many rows of B as columns of A" : "");
    return NN_EINVAL;
}

void operands_close(struct operands *operands)
{
    nn_matrix_free(&operands->files[0].matrix);
    nn_matrix_free(&operands->files[1].matrix);
    nn_matrix_free(&operands->a);
    nn_matrix_free(&operands->b);
}

static bool has_large_values(const struct nn_matrix *matrix)
{
    for (size_t i = 0; i < matrix->rows * matrix->cols; i++) {
        if (fabsf(matrix->data[i]) >= 0x1p24f)
            return true;
    }
    return false;
}

static int read_one(struct operands *operands, int idx, struct nn_matrix *out,
                    struct nn_error *error)
{
    struct nn_matrix *file = &operands->files[idx].matrix;
    const size_t rows = file->rows, cols = file->cols;
    const int err = file->data ? 0 : nn_npy_read(file, operands->paths[idx], error);

    if (err)
        return err;
    if (file->rows != rows || file->cols != cols) {
        text_format(error->text, sizeof error->text, "%s: changed while it was being read",
                    operands->paths[idx]);
        return NN_EFORMAT;
    }
    operands->rounded |= operands->files[idx].is_integer && has_large_values(file);
    if (out->rows * out->cols == rows * cols) {
        out->data = file->data;
        file->data = NULL;
        return 0;
    }
    out->data = nn_floats(out->rows * out->cols);
    if (!out->data) {
        text_format(error->text, sizeof error->text, "%s: not enough memory to broadcast it",
                    operands->paths[idx]);
        return NN_ENOMEM;
    }
    for (size_t i = 0; i < out->rows; i++) {
        for (size_t j = 0; j < out->cols; j++)
            out->data[i * out->cols + j] =
                file->data[(rows > 1 ? i * cols : 0) + (cols > 1 ? j : 0)];
    }
    return 0;
}

int operands_read(struct operands *operands, struct nn_error *error)
{
    const int err = read_one(operands, 0, &operands->a, error);

    return err ? err : read_one(operands, 1, &operands->b, error);
}

int operands_write_result(const struct operands *operands, const char *path,
                          const struct nn_matrix *c, struct nn_error *error)
{
    const char *suffix = strrchr(path, '.');
    const size_t cols = operands->result_rank == 2 ? c->cols : 1;
    struct csv_writer csv;

    if (!suffix || strcasecmp(suffix, ".csv") != 0)
        return nn_npy_write_rank(path, c, operands->result_rank, error);
    const int err = csv_writer_open(&csv, error);
    if (err)
        return err;
    for (size_t i = 0; i < c->rows * c->cols; i++) {
        csv_writer_number(&csv, c->data[i]);
        if ((i + 1) % cols == 0)
            csv_writer_end_row(&csv);
    }
    return csv_writer_close(&csv, path, error);
}

bool operands_lost_digits(const struct operands *operands, const struct nn_matrix *c)
{
    return operands->rounded ||
           (operands->files[0].is_integer && operands->files[1].is_integer && has_large_values(c));
}
