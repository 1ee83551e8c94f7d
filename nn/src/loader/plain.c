/* SPDX-License-Identifier: MIT */
/* The readers that take numbers as they are.  They link without the image and archive libraries. */
#include "../table/encode.h"
#include "nn/matrix_files.h"
#include "source.h"

#include <math.h>

static int read_arrays(struct nn_dataset *data, const struct load *load)
{
    struct source samples = {.path = load->path}, answers = {.path = load->source->answers_path};
    int err = file_load_path(&samples.contents, samples.path, load->error);

    if (!err && answers.path)
        err = file_load_path(&answers.contents, answers.path, load->error);
    if (!err)
        err = nn_source_read(data, load, &samples, &answers);
    file_unload(&samples.contents);
    file_unload(&answers.contents);
    return err;
}

static int read_plain(struct nn_dataset **out, const struct nn_source *source, uint32_t outputs,
                      struct nn_error *error)
{
    const struct nn_data_options options = {.outputs = outputs};
    struct load load = nn_load_plain(source, &options, error);

    if (outputs == 0 && (source->columns || source->answers_path))
        return file_fail(error, NN_EINVAL, source->path,
                         "the model has 0 outputs; expected 1 or more");
    struct nn_dataset *data = dataset_new();
    if (!data)
        return load_no_memory(&load);
    nn_load_begin(&load);
    int err = source->format == NN_TABLE ? nn_encode_table(data, &load) : read_arrays(data, &load);
    if (!err)
        err = nn_load_end(&load, data);
    if (err)
        nn_dataset_free(data);
    else
        *out = data;
    return err;
}

int nn_dataset_read(struct nn_dataset **out, const char *samples, const char *labels,
                    uint64_t limit, uint32_t classes, struct nn_error *error)
{
    const struct nn_source source = {NN_ARRAYS, samples, NN_LABELS, .answers_path = labels,
                                     .limit = limit};

    return read_plain(out, &source, classes, error);
}

int nn_dataset_read_targets(struct nn_dataset **out, const char *samples, const char *targets,
                            uint64_t limit, uint32_t outputs, struct nn_error *error)
{
    const struct nn_source source = {NN_ARRAYS, samples, NN_TARGETS, .answers_path = targets,
                                     .limit = limit};

    return read_plain(out, &source, outputs, error);
}

int nn_dataset_read_table(struct nn_dataset **out, const char *path, const char *column,
                          uint64_t limit, uint32_t classes, struct nn_error *error)
{
    const struct nn_source source = {NN_TABLE, path, column ? NN_LABELS : NN_UNLABELLED,
                                     .columns = column, .limit = limit};

    return read_plain(out, &source, classes, error);
}

int nn_dataset_read_table_targets(struct nn_dataset **out, const char *path, const char *columns,
                                  uint64_t limit, uint32_t outputs, struct nn_error *error)
{
    const struct nn_source source = {NN_TABLE, path, columns ? NN_TARGETS : NN_UNLABELLED,
                                     .columns = columns, .limit = limit};
    struct nn_dataset *data = NULL;
    const int err = read_plain(&data, &source, outputs, error);

    if (!data)
        return err;
    data->targets = outputs;
    if (!columns && dataset_take_answers(data)) {
        nn_dataset_free(data);
        return file_no_memory(error, path);
    }
    *out = data;
    return NN_OK;
}

/* One column is a vector, as numpy.savetxt writes it. */
static struct nn_operand operand_of(struct nn_matrix table)
{
    struct nn_operand operand = {.matrix = table, .rank = 2, .is_integer = true};

    for (size_t i = 0; operand.is_integer && i < table.rows * table.cols; i++)
        operand.is_integer = table.data[i] == floorf(table.data[i]);
    if (table.cols == 1) {
        operand.matrix = (struct nn_matrix){1, table.rows, table.data};
        operand.rank = 1;
        operand.is_column = true;
    }
    return operand;
}

static int read_matrix_table(struct nn_operand *out, const char *path, struct nn_notes *notes,
                             struct nn_error *error)
{
    struct nn_matrix_table *table;
    const struct nn_matrix_options options = {.f64 = false};
    int err = nn_matrix_table_open(&table, path, &options, notes, error);

    if (err)
        return err;
    const size_t rows = nn_matrix_table_rows(table), cols = nn_matrix_table_cols(table);
    float *values = nn_floats(rows * cols);
    err = values ? nn_matrix_table_read(table, values, rows * cols, error)
                 : file_no_memory(error, path);
    if (err)
        nn_floats_free(values);
    else
        *out = operand_of((struct nn_matrix){rows, cols, values});
    nn_matrix_table_free(table);
    return err;
}

int nn_operand_open(struct nn_operand *out, const char *path, struct nn_notes *notes,
                    struct nn_error *error)
{
    struct nn_npy_layout layout;

    if (nn_matrix_is_table(path))
        return read_matrix_table(out, path, notes, error);
    const int err = nn_npy_read_layout(&layout, path, error);
    if (!err)
        *out = (struct nn_operand){.matrix = {layout.rows, layout.cols, NULL},
                                   .rank = layout.rank,
                                   .is_integer = layout.kind != 'f'};
    return err;
}
