/* SPDX-License-Identifier: MIT */
/* The readers that take numbers as they are.  They link without the image and archive libraries. */
#include "source.h"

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

    if (outputs == 0 && source->answers_path)
        return file_fail(error, NN_EINVAL, source->path,
                         "the model has 0 outputs; expected 1 or more");
    struct nn_dataset *data = dataset_new();
    if (!data)
        return load_no_memory(&load);
    nn_load_begin(&load);
    int err = read_arrays(data, &load);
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
