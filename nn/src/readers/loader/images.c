/* SPDX-License-Identifier: MIT */
#include "images.h"

#include "../data/classes.h"
#include "folder.h"
#include "image_cache.h"
#include "image_survey.h"
#include "image_table.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct reading {
    const struct load *load;
    struct nn_dataset *data;
    struct nn_shape shape;
    struct nn_pixels pixels;
    struct image_list list;
    struct image_cache cache;
    struct image_survey survey;
    size_t *sources; /* (samples): the place of each in the list */
    bool *is_bad;    /* (files of the list) */
    size_t *classes; /* (labels of the list); NAMES_NONE: it has only bad images */
};

/* ---------- settings ---------- */

static int take_settings(struct reading *reading)
{
    const struct load *load = reading->load;
    const struct nn_pixels *given = &load->options->images.pixels;
    const struct nn_shape shape = load->options->input;

    if (!nn_pixels_are_valid(given))
        return nn_load_fail(load, "data.image.white is %g; it must be above data.image.black, %g",
                            given->white, given->black);
    if (load->fit)
        load->fit->pixels = *given;
    reading->pixels = load->schema->pixels;
    if (given->white > given->black) {
        reading->pixels.black = given->black;
        reading->pixels.white = given->white;
    }
    if (given->background != NN_BACKGROUND_WHITE)
        reading->pixels.background = given->background;
    if (load->schema->inputs == 0) /* no training has settled it */
        reading->pixels.scales_jpeg = given->scales_jpeg;
    reading->shape = shape;
    if (shape.channels == 1 || shape.channels == 3 || (shape.channels == 0 && !load->contents))
        return NN_OK;
    if (shape.channels > 3 && shape.height > 1 && (shape.width == 1 || shape.width == 3)) {
        return nn_load_fail(load,
                            "model.input [%u, %u, %u] has its channels last, but they come first: "
                            "write [%u, %u, %u]",
                            shape.channels, shape.height, shape.width, shape.width, shape.channels,
                            shape.height);
    }
    return nn_load_fail(load,
                        "images need a model.input of [1, height, width] or [3, height, width], "
                        "not [%u, %u, %u]",
                        shape.channels, shape.height, shape.width);
}

static int allocate(struct reading *reading, size_t count)
{
    const struct nn_shape shape = reading->shape;
    struct nn_dataset *data = reading->data;

    data->count = count;
    data->element = NN_U8;
    data->inputs = (size_t)shape.channels * shape.height * shape.width;
    data->targets = reading->list.targets;
    data->rank = 3;
    memcpy(data->shape, (size_t[]){shape.channels, shape.height, shape.width}, 3 * sizeof(size_t));
    const int err = nn_load_check_size(reading->load, data);
    if (err)
        return err;
    return dataset_take_memory(data) ? load_no_memory(reading->load) : NN_OK;
}

/* ---------- pixels ---------- */

static int decode(const struct reading *reading, struct image_request request, uint8_t *sample,
                  struct image_traits *traits)
{
    struct image image;

    request.options = &reading->load->options->images;
    request.pixels = reading->pixels;
    request.pixels_max = NN_PIXELS_MAX;
    request.wanted = reading->shape;
    int err = nn_image_decode(&image, &request);
    if (err)
        return err;
    *traits = image.traits;
    err = nn_image_resize(&image, reading->shape, sample);
    nn_image_close(&image);
    return err ? file_no_memory(request.error, request.path) : NN_OK;
}

static int read_file(struct reading *reading, size_t idx, uint8_t *sample, struct nn_error *why)
{
    char path[IMAGE_PATH_MAX];
    struct image_traits traits;
    struct file_bytes file;

    nn_image_list_path(&reading->list, idx, path);
    int err = file_load_path(&file, path, why);
    if (err)
        return err;
    const struct nn_digest digest = nn_hash128(file.at, file.len);
    if (!nn_image_cache_find(&reading->cache, digest, sample, &traits))
        err = decode(reading, (struct image_request){path, file.at, file.len, .error = why}, sample,
                     &traits);
    file_unload(&file);
    if (err)
        return err;
    nn_image_cache_add(&reading->cache, digest, sample, &traits);
    nn_image_survey_add(&reading->survey, &traits, sample, reading->data->inputs);
    return NN_OK;
}

/* Appends an image to the dataset, or rejects it.  Fails only for lack of memory. */
static int add_sample(struct reading *reading, size_t idx)
{
    struct nn_dataset *data = reading->data;
    struct nn_error why;
    const int err = read_file(reading, idx, data->values + data->count * data->inputs, &why);

    if (err == NN_ENOMEM)
        return load_no_memory(reading->load);
    if (err) {
        reading->is_bad[idx] = true;
        nn_image_list_reject(&reading->list, &why);
        return NN_OK;
    }
    reading->sources[data->count++] = idx;
    return dataset_add_file(data, nn_names_at(&reading->list.files, idx))
               ? NN_OK
               : load_no_memory(reading->load);
}

/* A limit takes evenly spaced images, because the first ones are all of one class. */
static int add_samples(struct reading *reading, size_t count)
{
    const struct nn_image_options *options = &reading->load->options->images;
    int err = NN_OK;

    nn_image_cache_open(&reading->cache, reading->load, reading->shape, &reading->pixels, count);
    reading->data->count = 0;
    for (size_t i = 0; !err && i < count; i++) {
        if (options->on_progress)
            options->on_progress(i, count, options->arg);
        err = add_sample(reading, i * reading->list.files.count / count);
    }
    if (options->on_progress)
        options->on_progress(count, count, options->arg);
    if (!err) /* also before a refusal, so that the next attempt is quick */
        nn_image_cache_save(&reading->cache, reading->data->values);
    nn_image_cache_close(&reading->cache);
    return err ? err : nn_image_list_settle(&reading->list, (size_t)reading->data->count);
}

/* ---------- answers ---------- */

static size_t label_of(const struct reading *reading, size_t idx)
{
    return (size_t)reading->list.answers[idx];
}

/* Skipping a file gives the classes that deleting it would. */
static int map_classes(struct reading *reading)
{
    const struct load *load = reading->load;
    const struct image_list *list = &reading->list;
    struct class_map map = {.bad = NAMES_NONE};
    struct names found = {.count = 0};
    int err = NN_OK;

    for (size_t i = 0; !err && i < list->files.count; i++) {
        if (!reading->is_bad[i] &&
            nn_names_add(&found, nn_names_at(&list->labels, label_of(reading, i))) == NAMES_NONE)
            err = load_no_memory(load);
    }
    if (!err && load->fit && found.count == 1)
        err = nn_load_fail(load,
                           "has usable images of only one class, '%.60s'; expected at least two",
                           nn_names_at(&found, 0));
    if (!err)
        err = nn_classes_map(&map, load, &found, list->files.count, false);
    if (map.bad != NAMES_NONE)
        nn_load_fail(load, "the %s '%.60s' %s", load->source->image_column ? "label" : "subfolder",
                     nn_names_at(&found, map.bad), map.problem);
    for (size_t i = 0; !err && i < list->labels.count; i++) {
        const size_t idx = nn_names_find_exact(&found, nn_names_at(&list->labels, i));

        reading->classes[i] = idx == NAMES_NONE ? NAMES_NONE : map.classes[idx];
    }
    free(map.classes);
    nn_names_close(&found);
    return err;
}

static void note_absent(const struct load *load, const struct names *wanted,
                        const struct names *present, bool is_warning, const char *text)
{
    struct names absent = {.count = 0};

    for (size_t i = 0; i < wanted->count; i++) {
        if (nn_names_find(present, nn_names_at(wanted, i)) == NAMES_NONE)
            nn_names_add(&absent, nn_names_at(wanted, i));
    }
    nn_note_names(load->notes, load->path, is_warning, text, &absent);
    nn_names_close(&absent);
}

static void take_labels(const struct reading *reading)
{
    const struct load *load = reading->load;
    const struct names *labels = &reading->list.labels;
    struct names loaded = {.count = 0};

    for (size_t id = 0; id < reading->data->count; id++) {
        const size_t label = label_of(reading, reading->sources[id]);

        assert(reading->classes[label] != NAMES_NONE);
        dataset_labels(reading->data)[id] = (uint32_t)reading->classes[label];
        nn_names_add(&loaded, nn_names_at(labels, label));
    }
    note_absent(load, labels, &loaded, true,
                load->source->limit > 0 ? "classes with no usable image within the limit on samples"
                                        : "classes with no image that can be read");
    note_absent(load, &load->schema->classes, labels, false, "has no images of these classes");
    nn_names_close(&loaded);
}

static void take_targets(const struct reading *reading)
{
    const size_t width = reading->list.targets;

    for (size_t id = 0; width > 0 && id < reading->data->count; id++) {
        memcpy(dataset_targets(reading->data) + id * width,
               reading->list.answers + reading->sources[id] * width, width * sizeof(float));
    }
}

/* ---------- the whole ---------- */

static int list_images(struct image_list *list)
{
    const int err =
        list->load->source->image_column ? nn_image_table_list(list) : nn_folder_list(list);

    return err || list->files.count > 0 ? err : nn_image_list_settle(list, 0);
}

static int read_listed(struct reading *reading)
{
    const struct load *load = reading->load;
    const size_t total = reading->list.files.count;
    const uint64_t limit = load->source->limit;
    const size_t count = limit > 0 && limit < total ? (size_t)limit : total;
    const bool has_labels = load->source->answers == NN_LABELS;
    /* Decoding takes long, so wrong classes are refused first, unless they depend on it. */
    const bool maps_first = !load->options->images.skip_bad;

    assert(total > 0);
    reading->sources = calloc(count, sizeof *reading->sources);
    reading->is_bad = calloc(total, sizeof *reading->is_bad);
    reading->classes = calloc(reading->list.labels.count + 1, sizeof *reading->classes);
    if (!reading->sources || !reading->is_bad || !reading->classes)
        return load_no_memory(load);
    if (reading->shape.channels == 0)
        reading->shape = nn_image_survey_shape(&reading->list);
    int err = allocate(reading, count);
    if (!err && has_labels && maps_first)
        err = map_classes(reading);
    if (!err)
        err = add_samples(reading, count);
    if (!err && has_labels && !maps_first)
        err = map_classes(reading);
    if (!err)
        (has_labels ? take_labels : take_targets)(reading);
    return err;
}

static int read_contents(struct reading *reading)
{
    const struct load *load = reading->load;
    const struct image_request request = {load->path, load->contents->bytes, load->contents->len,
                                          .error = load->error};
    struct nn_dataset *data = reading->data;
    struct image_traits traits;
    int err = allocate(reading, 1);

    if (!err)
        err = decode(reading, request, data->values, &traits);
    if (!err)
        nn_image_survey_add(&reading->survey, &traits, data->values, data->inputs);
    return err;
}

int nn_images_read(struct nn_dataset *data, const struct load *load)
{
    struct reading reading = {.load = load, .data = data, .list = {.load = load}};
    int err = nn_image_check_support(load->path, load->error);

    if (!err)
        err = take_settings(&reading);
    if (!err && !load->contents)
        err = list_images(&reading.list);
    if (!err)
        err = load->contents ? read_contents(&reading) : read_listed(&reading);
    if (!err)
        err = nn_image_survey_report(&reading.survey, load, &reading.pixels, data);
    nn_image_list_close(&reading.list);
    free(reading.sources);
    free(reading.is_bad);
    free(reading.classes);
    return err;
}

int nn_images_survey(struct nn_pixels *out, const struct load *load)
{
    struct image_list list = {.load = load};
    int err = nn_image_check_support(load->path, load->error);

    if (!err)
        err = list_images(&list);
    if (!err)
        *out = nn_image_survey_pixels(&list);
    nn_image_list_close(&list);
    return err;
}
