/* SPDX-License-Identifier: MIT */
/* Datasets from two files, one of samples and one of labels or targets, each an array. */
#include "../io/array.h"
#include "dataset.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

struct source {
    const char *path; /* borrowed */
    struct array array;
    struct file_bytes contents;
};

static int source_open(struct source *source, struct nn_error *error)
{
    struct file_in file;
    int err = file_open(&file, source->path, error);

    if (err)
        return err;
    err = file_load(&source->contents, &file, error);
    if (!err && source->contents.mapped && source->contents.at[0] == 0x93)
        err = array_read_npy(&source->array, &file, "uif", error);
    else if (!err)
        err = array_read_idx(&source->array, &source->contents, source->path, error);
    file_close(&file);
    return err;
}

static int check_shapes(const struct nn_dataset *data, const struct source *samples,
                        const struct source *answers, struct nn_error *error)
{
    const struct array *array = &samples->array;
    const char *name = data->targets > 0 ? "targets" : "labels";
    const size_t each = array_rest(&answers->array);

    if (array->rank < 2 || (data->targets == 0 && each != 1))
        return file_fail(error, NN_EFORMAT, samples->path,
                         "samples of %u dimensions and %s of %u: were they swapped?", array->rank,
                         name, answers->array.rank);
    if (data->targets > 0 && (each != data->targets || answers->array.rank > 2)) {
        return file_fail(error, NN_EFORMAT, answers->path,
                         "%zu targets for each sample in %u dimensions: only (samples, %u) is "
                         "allowed, as many as the model has outputs",
                         each, answers->array.rank, data->targets);
    }
    if (array->type != 'f' && (array->type != 'u' || array->item != 1))
        return file_fail(error, NN_EFORMAT, samples->path,
                         "samples of type %c%zu: only u1, f4 and f8 are allowed", array->type,
                         array->item);
    if (array->shape[0] != answers->array.shape[0])
        return file_fail(error, NN_EFORMAT, samples->path, "%zu samples, but %zu %s in %s",
                         array->shape[0], answers->array.shape[0], name, answers->path);
    return NN_OK;
}

/* Where the elements are what nn computes with they stay in the file. */
static int take_values(struct nn_dataset *data, struct source *samples, struct nn_error *error)
{
    const struct array *array = &samples->array;
    int err;

    if (!array->fortran && array->item == dataset_item(data->element)) {
        data->contents = samples->contents;
        data->values = data->contents.at + array->at;
        samples->contents = (struct file_bytes){.at = NULL};
        err = dataset_take_answers(data);
    } else {
        err = dataset_take_memory(data);
    }
    if (err)
        return file_fail(error, err, samples->path, "no memory for %zu samples", array->shape[0]);
    if (!samples->contents.at)
        return NN_OK;
    return array_convert(array, samples->contents.at + array->at, data->values, samples->path,
                         error);
}

static int check_finite(const struct nn_dataset *data, const char *path, struct nn_error *error)
{
    size_t count = (size_t)data->count * data->inputs;
    float value;

    for (size_t i = 0; data->element == NN_F32 && i < count; i++) {
        memcpy(&value, data->values + i * sizeof value, sizeof value);
        if (!isfinite(value))
            return file_fail(error, NN_EFORMAT, path, "value %zu of sample %zu is %g",
                             i % data->inputs, i / data->inputs, (double)value);
    }
    return NN_OK;
}

static int take_answers(struct nn_dataset *data, const struct source *answers,
                        struct nn_error *error)
{
    const struct array *array = &answers->array;
    const uint8_t *elements = answers->contents.at + array->at;
    const uint32_t each = dataset_answers(data);
    int err = NN_OK;

    for (uint64_t id = 0; !err && id < data->count; id++) {
        for (uint32_t i = 0; !err && i < each; i++) {
            size_t at = array->fortran ? i * array->shape[0] + id : id * each + i;

            err = dataset_answer(data, id, i, array_element(array, elements, at), answers->path,
                                 error);
        }
    }
    return err;
}

static int fill(struct nn_dataset *data, struct source *samples, const struct source *answers,
                uint64_t limit, struct nn_error *error)
{
    int err;

    data->count = samples->array.shape[0];
    data->inputs = array_rest(&samples->array);
    data->rank = samples->array.rank - 1;
    memcpy(data->shape, samples->array.shape + 1, data->rank * sizeof *data->shape);
    data->element = samples->array.type == 'f' ? NN_F32 : NN_U8;
    err = take_values(data, samples, error);
    if (limit > 0 && limit < data->count)
        data->count = limit;
    if (!err)
        err = check_finite(data, samples->path, error);
    return err || !answers->path ? err : take_answers(data, answers, error);
}

/* Fills a dataset that knows what its answers are, or frees it. */
static int read_files(struct nn_dataset **out, struct nn_dataset *data, const char *const paths[2],
                      uint64_t limit, struct nn_error *error)
{
    struct source samples = {.path = paths[0]};
    struct source answers = {.path = paths[1]};
    int err = data ? source_open(&samples, error) : NN_ENOMEM;

    if (!err && !answers.path)
        answers.array = (struct array){.rank = 1, .shape = {samples.array.shape[0]}};
    else if (!err)
        err = source_open(&answers, error);
    if (!err)
        err = check_shapes(data, &samples, &answers, error);
    if (!err)
        err = fill(data, &samples, &answers, limit, error);
    file_unload(&samples.contents);
    file_unload(&answers.contents);
    if (err)
        nn_dataset_free(data);
    else
        *out = data;
    return err;
}

int nn_dataset_read(struct nn_dataset **out, const char *samples, const char *labels,
                    uint64_t limit, uint32_t classes, struct nn_error *error)
{
    return read_files(out, dataset_new(classes, 0), (const char *[]){samples, labels}, limit,
                      error);
}

int nn_dataset_read_targets(struct nn_dataset **out, const char *samples, const char *targets,
                            uint64_t limit, uint32_t outputs, struct nn_error *error)
{
    return read_files(out, dataset_new(0, outputs), (const char *[]){samples, targets}, limit,
                      error);
}
