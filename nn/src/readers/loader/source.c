/* SPDX-License-Identifier: MIT */
#include "source.h"

#include "../data/classes.h"
#include "../io/encoding.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int parse_header(struct source *source, struct nn_error *error)
{
    if (source->contents.at[0] == 0x93)
        return array_parse_npy(&source->array, &source->contents, source->path, error);
    return array_read_idx(&source->array, &source->contents, source->path, error);
}

/* The source holds only the header at first, and only the elements afterwards. */
static int borrow_elements(struct source *source, const struct nn_contents *contents,
                           struct nn_error *error)
{
    const size_t header_len = source->contents.len;
    const struct file_bytes whole = {.at = source->contents.at,
                                     .len = header_len + contents->elements_len};
    const int err = array_parse_npy(&source->array, &whole, source->path, error);

    if (err)
        return err;
    assert(source->array.at == header_len);
    file_unload(&source->contents);
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): mapped bytes are never written. */
    source->contents = (struct file_bytes){.at = (void *)(uintptr_t)contents->elements,
                                           .len = contents->elements_len,
                                           .mapped = true,
                                           .borrowed = true};
    source->array.at = 0;
    return NN_OK;
}

static int check_shapes(const struct load *load, const struct source *samples,
                        const struct source *answers)
{
    const struct array *x = &samples->array, *y = &answers->array;
    const bool targets = load->source->answers == NN_TARGETS;
    const char *name = targets ? "targets" : "labels";
    const uint32_t outputs = load->options->outputs;
    const size_t each = array_rest(y);

    if (array_is_text(x) || (targets && array_is_text(y)))
        return nn_load_fail(load, "the %s are strings; expected numbers",
                            array_is_text(x) ? "samples" : name);
    if (!answers->path)
        return NN_OK;
    if ((x->rank < 2 && nn_load_inputs(load) != 1 &&
         (nn_load_inputs(load) > 0 || !load->fit || each > 1)) ||
        (!targets && each != 1 && (y->rank > 2 || array_is_text(y))))
        return nn_load_fail(load,
                            "the samples have %u dimensions and the %s %u: were they swapped?",
                            x->rank, name, y->rank);
    if (targets && ((outputs > 0 && each != outputs) || y->rank > 2 || each > UINT32_MAX)) {
        return file_fail(load->error, NN_EFORMAT, answers->path,
                         "%zu targets per sample in %u dimensions; expected the shape (samples, "
                         "%u) to match the model's outputs",
                         each, y->rank, outputs);
    }
    if (x->shape[0] != y->shape[0])
        return nn_load_fail(load, "%zu samples, but %zu %s in %s", x->shape[0], y->shape[0], name,
                            answers->path);
    return NN_OK;
}

static int fail_conversion(const struct load *load, const struct array *array)
{
    const char *type = array->type == 'f' ? "float" : array->type == 'u' ? "uint" : "int";
    char purpose[64] = "from the type bool";

    if (array->fortran || array->swapped)
        snprintf(purpose, sizeof purpose, "from %s order",
                 array->fortran ? "Fortran" : "big-endian");
    else if (array->type != 'b')
        snprintf(purpose, sizeof purpose, "from the type %s%zu", type, 8 * array->item);
    return nn_load_fail_copy(load, purpose);
}

/* Elements that need no conversion stay in the file. */
static int take_values(struct nn_dataset *data, const struct load *load, struct source *samples)
{
    const struct array *array = &samples->array;

    if (array_is_native(array)) {
        data->contents = samples->contents;
        data->values = data->contents.at + array->at;
        samples->contents = (struct file_bytes){.at = NULL};
        if (dataset_take_answers(data))
            return file_fail(load->error, NN_ENOMEM, load->path,
                             "not enough memory for its labels or targets, which are not mapped");
        return NN_OK;
    }
    if (dataset_take_memory(data))
        return fail_conversion(load, array);
    return array_convert(array, samples->contents.at + array->at, data->values, data->element,
                         samples->path, load->error);
}

static int check_finite(const struct nn_dataset *data, const struct load *load)
{
    size_t count = (size_t)data->count * data->inputs;
    float value;

    if (data->element != NN_F32 ||
        (dataset_is_aligned(data) && nn_all_finite(dataset_floats(data), count)))
        return NN_OK;
    for (size_t i = 0; i < count; i++) {
        memcpy(&value, data->values + i * sizeof value, sizeof value);
        if (!isfinite(value))
            return nn_load_fail(load, "value %zu of sample %zu is %g", i % data->inputs,
                                i / data->inputs, (double)value);
    }
    return NN_OK;
}

static double answer_at(const struct source *answers, size_t id, size_t idx)
{
    const struct array *array = &answers->array;

    return array_element(array, answers->contents.at + array->at,
                         array->fortran ? idx * array->shape[0] + id
                                        : id * array_rest(array) + idx);
}

static int take_targets(struct nn_dataset *data, const struct load *load,
                        const struct source *answers)
{
    float *to = dataset_targets(data);

    for (size_t id = 0; id < data->count; id++) {
        for (uint32_t i = 0; i < data->targets; i++, to++) {
            const double value = answer_at(answers, id, i);

            *to = (float)value;
            if (!isfinite(*to))
                return nn_load_fail(load, "target %u of sample %zu is %g%s", i, id, value,
                                    isfinite(value) ? ", outside the float32 range" : "");
        }
    }
    return NN_OK;
}

/* A number, or the position of the 1 in a one-hot row (NaN if the row is not one-hot). */
static double label_at(const struct source *answers, size_t id)
{
    const size_t each = array_rest(&answers->array);
    double label = (double)NAN;

    if (each == 1)
        return answer_at(answers, id, 0);
    for (size_t i = 0; i < each; i++) {
        const double value = answer_at(answers, id, i);

        if (value == 1 && isnan(label))
            label = (double)i;
        else if (value != 0)
            return (double)NAN;
    }
    return label;
}

static int label_text(const struct load *load, const struct source *answers, size_t id,
                      char out[CELL_TEXT_MAX])
{
    const struct array *array = &answers->array;
    size_t len = CELL_TEXT_MAX - 1;

    if (array_is_text(array)) {
        const char *encoding = array->type == 'S' ? "UTF-8"
                               : array->swapped   ? "UTF-32BE"
                                                  : "UTF-32LE";

        if (!nn_encoding_convert(encoding, answers->contents.at + array->at + id * array->item,
                                 array->item, out, &len))
            return nn_load_fail(load, "the label of sample %zu is not valid Unicode", id);
        out[len] = '\0';
        return NN_OK;
    }
    const double label = label_at(answers, id);
    if (isnan(label) && array_rest(array) > 1) {
        return nn_load_fail(
            load,
            "row %zu of the labels is not one-hot; use targets (--target) for other values, and "
            "check that samples and labels were not swapped",
            id);
    }
    if (!isfinite(label))
        return nn_load_fail(load, "label %g of sample %zu is not finite", label, id);
    snprintf(out, CELL_TEXT_MAX, "%.16g", label);
    return NN_OK;
}

/* The usual case needs no names.  false: a label is not the index of an output. */
static bool take_indices(struct nn_dataset *data, const struct load *load,
                         const struct source *answers)
{
    if (array_is_text(&answers->array) || load->schema->classes.count > 0)
        return false;
    for (size_t id = 0; id < data->count; id++) {
        const double label = label_at(answers, id);

        if (!nn_classes_is_index(load, label))
            return false;
        dataset_labels(data)[id] = (uint32_t)label;
    }
    return true;
}

static int take_labels(struct nn_dataset *data, const struct load *load,
                       const struct source *answers)
{
    uint32_t *labels = dataset_labels(data);
    struct class_map map = {.bad = NAMES_NONE};
    struct names found = {.count = 0};
    char text[CELL_TEXT_MAX];
    int err = NN_OK;

    if (take_indices(data, load, answers))
        return NN_OK;
    for (size_t id = 0; !err && id < data->count && found.count <= NN_CLASSES_MAX; id++) {
        err = label_text(load, answers, id, text);
        const size_t code = err ? 0 : nn_names_add(&found, text);

        labels[id] = (uint32_t)code;
        if (code == NAMES_NONE)
            err = load_no_memory(load);
    }
    /* An array holds codes such as 401.9 as text. */
    if (!err)
        err = nn_classes_map(&map, load, &found, array_is_text(&answers->array) ? data->count : 0,
                             false);
    for (size_t id = 0; id < data->count; id++) {
        if (labels[id] == map.bad) {
            nn_load_fail(load, "label %.40s of sample %zu %s", nn_names_at(&found, map.bad), id,
                         map.problem);
            break;
        }
        labels[id] = err ? 0 : (uint32_t)map.classes[labels[id]];
    }
    free(map.classes);
    nn_names_close(&found);
    return err;
}

int nn_source_read(struct nn_dataset *data, const struct load *load, struct source *samples,
                   struct source *answers)
{
    const struct array *array = &samples->array;
    const uint64_t limit = load->source->limit;
    struct load of_answers = *load;
    int err = load->contents && load->contents->elements
                  ? borrow_elements(samples, load->contents, load->error)
                  : parse_header(samples, load->error);

    if (!err && answers->path)
        err = parse_header(answers, load->error);
    if (!err)
        err = check_shapes(load, samples, answers);
    if (err)
        return err;
    data->count = array->shape[0];
    data->inputs = array_rest(array);
    data->rank = array->rank - 1;
    memcpy(data->shape, array->shape + 1, data->rank * sizeof *data->shape);
    data->element = array->type == 'u' && array->item == 1 ? NN_U8 : NN_F32;
    if (load->source->answers == NN_TARGETS)
        data->targets =
            answers->path ? (uint32_t)array_rest(&answers->array) : load->options->outputs;
    err = take_values(data, load, samples);
    if (limit > 0 && limit < data->count)
        data->count = limit;
    if (!err)
        err = check_finite(data, load);
    if (err || !answers->path)
        return err;
    of_answers.path = answers->path;
    return (data->targets > 0 ? take_targets : take_labels)(data, &of_answers, answers);
}
