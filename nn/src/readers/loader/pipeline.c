/* SPDX-License-Identifier: MIT */
/* The stages of loading, in order: read and encode, split, fit statistics, impute and standardize.
 */
#include "../data/site_rows.h"
#include "../io/npz.h"
#include "../table/encode.h"
#include "channels.h"
#include "folder.h"
#include "images.h"
#include "nn/internal/site_data.h"
#include "pixel_order.h"
#include "ranges.h"
#include "robust.h"
#include "scaling.h"
#include "source.h"
#include "split.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum nn_format nn_data_format(const char *path)
{
    uint8_t magic[4];

    if (nn_folder_accepts(path))
        return NN_FOLDER;
    if (!file_peek(path, magic, sizeof magic))
        return NN_TABLE;
    if (memcmp(magic, "\x93NUM", 4) == 0 ||
        (memcmp(magic, "\0\0", 2) == 0 && magic[2] >= 0x08 && magic[2] <= 0x0e))
        return NN_ARRAYS;
    return file_has_suffix(path, ".npz") ? NN_ARRAYS : NN_TABLE;
}

bool nn_data_has_test(const char *path)
{
    return nn_npz_has_test(path);
}

static int load_array(struct source *array, const struct load *load, bool answers)
{
    struct npz_request request = {.answers = answers,
                                  .test = load->source->is_test,
                                  .optional = load->source->arrays_optional};
    const char *list = load->source->arrays;
    char names[2][CELL_TEXT_MAX] = {"", ""};
    struct cell item;

    if (nn_load_contents(load, array->path) || !nn_npz_is_archive(array->path))
        return nn_load_bytes(load, array->path, &array->contents);
    for (size_t i = 0; i < 2 && nn_cell_next(&list, &item); i++)
        nn_cell_text(item, names[i]);
    request.name = names[answers][0] ? names[answers] : NULL;
    request.other = names[!answers][0] ? names[!answers] : NULL;
    const int err = nn_npz_load(&array->contents, array->path, &request, load->notes, load->error);
    return err == NN_ENOMEM && !answers ? nn_load_fail_copy(load, "out of a .npz archive") : err;
}

static int read_arrays(struct nn_dataset *data, const struct load *load)
{
    const char *other = load->source->answers_path;
    struct source samples = {.path = load->path}, answers = {.path = NULL};
    int err = load_array(&samples, load, false);

    if (!err && load->source->answers != NN_UNLABELLED) {
        answers.path = other && *other ? other : load->path;
        if (answers.path == other || nn_npz_is_archive(answers.path))
            err = load_array(&answers, load, true);
        else
            err = nn_load_fail(load, "holds one array; the labels or targets need a second file");
    }
    if (!err)
        err = nn_source_read(data, load, &samples, &answers);
    file_unload(&samples.contents);
    file_unload(&answers.contents);
    return err ? err : nn_channels_arrange(load, data);
}

/* An array can stand in for a table of numbers: it has a value for each column, not each input. */
static int read_as_columns(struct nn_dataset *data, const struct load *load)
{
    struct nn_data_options options = *load->options;
    struct load columns = *load;
    struct nn_feature feature;

    for (size_t at = 0; nn_schema_next_feature(load->schema, &at, &feature);) {
        if (feature.is_category)
            return nn_load_fail(load,
                                "is not a table, but the model's column '%.60s' is not numeric",
                                feature.name);
    }
    if (load->source->format != NN_ARRAYS)
        return nn_load_fail(load, "holds images, but the model was trained on a table");
    options.input = (struct nn_shape){(uint32_t)schema_feature_columns(load->schema), 1, 1};
    columns.options = &options;
    return read_arrays(data, &columns);
}

static int read_table(struct nn_dataset *data, const struct load *load)
{
    const int err = nn_encode_table(data, load);

    return err || load->schema->is_robust ? err : nn_pixel_order_check(load, data, false);
}

static int read_source(struct nn_dataset *data, const struct load *load)
{
    if (load->schema->is_robust && load->source->format != NN_TABLE)
        return read_as_columns(data, load);
    switch (load->source->format) {
    case NN_TABLE:
        return read_table(data, load);
    case NN_ARRAYS:
        return read_arrays(data, load);
    case NN_FOLDER:
        break;
    }
    return nn_images_read(data, load);
}

/* Many numeric classes that are rare, or have gaps between them, are usually amounts. */
static void warn_of_amounts(const struct load *load, const struct nn_dataset *data)
{
    enum { CLASSES_FEW = 20, SAMPLES_EACH = 10 };
    const struct names *classes = &load->schema->classes;
    double first, last;

    /* Numbers are sorted by value, and before any text. */
    if (classes->count <= CLASSES_FEW || load->source->format == NN_FOLDER ||
        !nn_cell_number(nn_cell_of(nn_names_at(classes, 0)), '.', &first) ||
        !nn_cell_number(nn_cell_of(nn_names_at(classes, classes->count - 1)), '.', &last))
        return;
    if (data->count < SAMPLES_EACH * classes->count || last - first >= (double)classes->count) {
        nn_note_warning(load->notes, load->path,
                        "the labels are %zu different numbers from %g to %g, each a class of its "
                        "own; to predict an amount, use init --target instead of --label",
                        classes->count, first, last);
    }
}

/* A class of one sample is usually a typing error, or a header that was read as data. */
static int warn_of_labels(const struct load *load, const struct nn_dataset *data)
{
    const struct names *classes = &load->schema->classes;
    const uint32_t *labels = dataset_labels(data);
    uint64_t *counts = calloc(classes->count + 1, sizeof *counts);
    bool varies = data->count == 1;
    size_t rare = 0;

    if (!counts)
        return load_no_memory(load);
    for (uint64_t id = 0; id < data->count; id++) {
        varies |= labels[id] != labels[0];
        counts[classes->count > 0 ? labels[id] : 0]++;
    }
    while (rare < classes->count && counts[rare] != 1)
        rare++;
    free(counts);
    warn_of_amounts(load, data);
    if (!varies)
        nn_note_warning(load->notes, load->path, "every training sample has the same label");
    if (rare < classes->count)
        nn_note_warning(load->notes, load->path, "class '%s' has only one sample",
                        nn_names_at(classes, rare));
    return NN_OK;
}

static int finish(const struct load *load, struct nn_dataset *data)
{
    const int err = nn_scaling_apply(load, data);

    if (err || !load->options->binary || load->source->answers != NN_LABELS)
        return err;
    for (uint64_t id = 0; id < data->count; id++) {
        const float target = (float)dataset_labels(data)[id];

        memcpy(data->answers + id * sizeof target, &target, sizeof target);
    }
    data->targets = 1;
    return NN_OK;
}

static int run_stages(struct nn_data *data, const struct load *load)
{
    int err = read_source(data->samples, load);
    const bool bytes = data->samples->element == NN_U8;

    if (!err && load->site_rows && load->source->format != NN_TABLE)
        err = nn_site_rows_of_samples(load, data->samples);
    if (!err && load->fit) {
        load->fit->inputs =
            load->fit->is_robust ? nn_schema_table_inputs(load->fit) : data->samples->inputs;
    }
    if (!err && load->schema->is_robust)
        err = nn_robust_prepare(load, data->samples);
    if (!err && load->fit && load->source->answers == NN_LABELS)
        err = warn_of_labels(load, data->samples);
    if (!err && data->held_out)
        err = nn_split_samples(load, data->samples, data->held_out);
    if (err || load->mismatch) /* nn_data_read ends here */
        return err;
    if (load->fit) {
        load->fit->bytes = bytes;
        load->fit->split = load->options->split;
        err = nn_ranges_fit(load, data->samples);
        if (!err)
            err = nn_scaling_fit(load, data->samples);
    } else if (load->schema->inputs > 0 && load->schema->bytes != bytes) {
        err = nn_ranges_check_type(load, data->samples, bytes);
    }
    if (!err && !load->fit)
        err = nn_ranges_check(load, data->samples);
    if (!err)
        err = finish(load, data->samples);
    return err || !data->held_out ? err : finish(load, data->held_out);
}

/* Takes over load.fit. */
static int run(struct nn_data *out, struct load load)
{
    struct nn_data_options options = *load.options;
    const bool splits = options.split.fraction > 0;
    struct nn_data data = {dataset_new(), splits ? dataset_new() : NULL, load.fit};

    assert(options.split.fraction < 1);
    options.input.height += options.input.height == 0;
    options.input.width += options.input.width == 0;
    load.options = &options;
    nn_load_begin(&load);
    int err = data.samples && (data.held_out || !splits) ? run_stages(&data, &load)
                                                         : load_no_memory(&load);
    if (!err && data.held_out && data.held_out->count == 0) { /* a site without two blocks */
        nn_dataset_free(data.held_out);
        data.held_out = NULL;
    }
    if (!err && data.held_out)
        err = nn_load_seal(&load, data.held_out);
    if (!err)
        err = nn_load_end(&load, data.samples);
    if (err)
        nn_data_free(&data);
    else
        *out = data;
    return err;
}

static int fit(struct nn_data *out, struct load load)
{
    load.schema = load.fit = calloc(1, sizeof *load.fit);
    return load.fit ? run(out, load) : load_no_memory(&load);
}

int nn_data_fit(struct nn_data *out, const struct nn_source *source,
                const struct nn_data_options *options, struct nn_notes *notes,
                struct nn_error *error)
{
    struct load load = nn_load_plain(source, options, error);

    load.notes = notes;
    const int err = fit(out, load);
    if (err != NN_EFORMAT || !options->accepts_renamed || source->format != NN_TABLE)
        return err;
    /* The model of a run that has begun may have the inputs that an earlier release gave it. */
    load.reads_as_before = true;
    load.error = NULL;
    return fit(out, load) == NN_OK ? NN_OK : err;
}

int nn_data_load(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 struct nn_notes *notes, struct nn_error *error)
{
    const struct nn_contents *contents = file_in_memory(source->path);
    struct load load = nn_load_plain(source, options, error);

    load.contents = contents && contents->elements ? contents : NULL;
    load.notes = notes;
    if (schema)
        load.schema = schema;
    return run(out, load);
}

static struct load site_load(const struct nn_schema *schema, const struct nn_source *source,
                             const struct nn_data_options *options, const struct nn_report *report)
{
    struct load load = nn_load_plain(source, options, report->error);

    assert(report->mismatch);
    load.schema = schema;
    load.notes = report->notes;
    load.mismatch = report->mismatch;
    return load;
}

int nn_data_read(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 const struct nn_report *report)
{
    return run(out, site_load(schema, source, options, report));
}

int nn_site_read(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 const struct nn_report *report, struct nn_site_identity *identity)
{
    struct site_rows rows = {.holds_out_blocks = identity->holds_out_blocks};
    struct load load = site_load(schema, source, options, report);

    load.site_rows = &rows;
    const int err = run(out, load);
    const uint64_t count = err ? 0 : nn_site_count(out);

    for (uint64_t id = 0; id < count; id++) {
        identity->rows[0] += rows.hashes[id];
        identity->rows[1] += site_mix(rows.hashes[id]);
        identity->order = site_mix(identity->order ^ rows.hashes[id]);
    }
    identity->held_out = rows.held_out;
    free(rows.hashes);
    free(rows.keys);
    return err;
}

uint64_t nn_site_count(const struct nn_data *data)
{
    return data->samples->count + (data->held_out ? data->held_out->count : 0);
}

size_t nn_site_row_width(const struct nn_dataset *data)
{
    return data->inputs + dataset_answers(data);
}

bool nn_site_row(const struct nn_dataset *data, uint64_t id, float *out)
{
    if (data->targets > 0)
        nn_dataset_gather_targets(data, &id, 1, out + data->inputs);
    else
        out[data->inputs] = (float)dataset_labels(data)[id];
    return dataset_read_floats(data, id, out);
}

/* For samples that have been sealed already. */
static int finish_and_seal(const struct load *load, struct nn_dataset *data)
{
    const bool has_fields = load->schema->is_robust && data->element == NN_PACKED;
    int err = has_fields ? nn_robust_take_logs(load, data) : NN_OK;

    if (!err)
        err = finish(load, data);
    return err || !data->view.means ? err : nn_load_seal(load, data);
}

int nn_data_finish(struct nn_data *data, const struct nn_schema *schema,
                   const struct nn_source *source, const struct nn_data_options *options,
                   struct nn_error *error)
{
    struct load load = nn_load_plain(source, options, error);

    load.schema = schema;
    const int err = finish_and_seal(&load, data->samples);
    return err || !data->held_out ? err : finish_and_seal(&load, data->held_out);
}

int nn_data_parse(struct nn_data *out, const struct nn_schema *schema,
                  const struct nn_contents *contents, const struct nn_data_options *options,
                  struct nn_notes *notes, struct nn_error *error)
{
    const struct nn_source source = {.format = contents->format,
                                     .path = contents->name,
                                     .limit = contents->limit,
                                     .layout =
                                         contents->numbers ? NN_LAYOUT_EXACT : NN_LAYOUT_BASIC};
    struct load load = nn_load_plain(&source, options, error);

    assert(contents->len > 0);
    load.contents = contents;
    load.notes = notes;
    if (schema)
        load.schema = schema;
    return run(out, load);
}

void nn_data_free(struct nn_data *data)
{
    nn_dataset_free(data->samples);
    nn_dataset_free(data->held_out);
    nn_schema_free(data->schema);
    *data = (struct nn_data){.samples = NULL};
}
