/* SPDX-License-Identifier: MIT */
#include "load.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct load nn_load_plain(const struct nn_source *source, const struct nn_data_options *options,
                          struct nn_error *error)
{
    static const struct nn_schema empty;

    return (struct load){.path = source->path,
                         .source = source,
                         .options = options,
                         .schema = &empty,
                         .error = error};
}

const struct nn_contents *nn_load_contents(const struct load *load, const char *path)
{
    return load->contents && path == load->path ? load->contents : file_in_memory(path);
}

int nn_load_bytes(const struct load *load, const char *path, struct file_bytes *out)
{
    const struct nn_contents *contents = nn_load_contents(load, path);

    if (!contents)
        return file_load_path(out, path, load->error);
    *out = (struct file_bytes){.at = malloc(contents->len), .len = contents->len};
    if (!out->at)
        return load_no_memory(load);
    memcpy(out->at, contents->bytes, out->len);
    return NN_OK;
}

void nn_load_begin(struct load *load)
{
    if (!load->contents)
        load->stamp = file_stamp(load->path);
    load->answers_stamp = file_stamp(load->source->answers_path);
}

int nn_load_seal(const struct load *load, struct nn_dataset *data)
{
    uint64_t bad = 0;
    const int err = dataset_seal(data, load->path, &bad);

    if (err == NN_EFORMAT)
        return nn_load_fail_standardized(load, bad);
    if (err == NN_EIO)
        return file_fail(load->error, err, load->path, "was modified while it was being read");
    return err ? load_no_memory(load) : NN_OK;
}

int nn_load_end(const struct load *load, struct nn_dataset *data)
{
    int err = load->contents ? NN_OK : nn_load_seal(load, data);

    if (!err && !load->contents)
        err = file_check_stamp(load->path, load->stamp, load->error);
    return err ? err
               : file_check_stamp(load->source->answers_path, load->answers_stamp, load->error);
}

size_t nn_load_inputs(const struct load *load)
{
    const struct nn_shape input = load->options->input;

    return (size_t)input.channels * input.height * input.width;
}

int nn_load_check_size(const struct load *load, const struct nn_dataset *data)
{
    if (data->count <= FILE_EXPANDED_MAX / dataset_item(data->element) / data->inputs)
        return NN_OK;
    return nn_load_fail(load,
                        "%" PRIu64 " samples of %zu values exceed the limit of %" PRIu64 " GiB",
                        data->count, data->inputs, FILE_EXPANDED_MAX >> 30);
}

int nn_load_fail_at(const struct load *load, uint64_t line, size_t offset, const char *format, ...)
{
    char where[NN_PATH_MAX + 48], text[sizeof load->error->text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    snprintf(where, sizeof where, "%s:%" PRIu64 ":%zu", load->path, line, offset);
    return file_fail(load->error, NN_EFORMAT, where, "%s", text);
}

int nn_load_fail(const struct load *load, const char *format, ...)
{
    char text[sizeof load->error->text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return file_fail(load->error, NN_EFORMAT, load->path, "%s", text);
}

int nn_load_report_spoiled(const struct load *load, const char *format, ...)
{
    char text[sizeof load->error->text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (load->options->checks_images && load->source->answers != NN_UNLABELLED)
        return nn_load_fail(load, "%s; if that is intended, set data.image.check to false", text);
    nn_note_warning(load->notes, load->path, "%s", text);
    return NN_OK;
}

int nn_load_fail_standardized(const struct load *load, uint64_t id)
{
    return nn_load_fail(
        load, "sample %" PRIu64 " is outside the float32 range after standardization", id);
}

int nn_load_fail_copy(const struct load *load, const char *purpose)
{
    const char *advice = load->source->format == NN_TABLE
                             ? ""
                             : "; a .npy file of float32 or uint8 in C order is mapped instead";

    return file_fail(load->error, NN_ENOMEM, load->path,
                     "not enough memory to copy the samples %s%s", purpose, advice);
}
