/* SPDX-License-Identifier: MIT */
#include <python/native/sample_file.h>

#include <cluster/util/cache_directory.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/serve/guarded_map.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/setup/table_parts.h>
#include <nn/internal/file_guard.h>
#include <python/native/model.h>

#include <string.h>

struct loading {
    struct compute_file *file;
    const struct setup *setup;
    char cache[PATH_MAX]; /* the folder of decoded images; "": none */
    bool has_arrays;
    struct nn_data data;
};

static bool is_cached(const struct loading *loading, const char *path)
{
    const size_t len = strlen(loading->cache);

    return len > 0 && strncmp(path, loading->cache, len) == 0 && path[len] == '/';
}

/* A load has one file at most that is worth mapping: its array, or its cache of images. */
static int map_file(void *context, const char *path, int fd, size_t len, const void **bytes)
{
    const struct loading *loading = context;
    struct compute_file *file = loading->file;

    if (file->is_abandoned)
        return NN_ENOMEM;
    if (!file->map && (loading->has_arrays || is_cached(loading, path))) {
        file->map = guarded_map_open(fd, len);
        *bytes = file->map ? file->map->bytes : NULL;
    }
    return NN_OK;
}

static int load_source(struct loading *loading, uint64_t cache_limit, struct nn_notes *notes,
                       struct nn_error *error)
{
    const struct compute_file *file = loading->file;
    struct nn_data_options options;
    const struct nn_source source = datasets_new_samples(loading->setup, file->path, &options);

    loading->has_arrays = source.format == NN_ARRAYS;
    options.accepts_unusable |= !file->checks_values;
    options.images.cache = loading->cache;
    options.images.cache_bytes_max = cache_limit;
    options.images.on_bad = file->on_bad_image;
    options.images.on_progress = NULL;
    return nn_data_load(&loading->data, loading->setup->schema, &source, &options, notes, error);
}

static int load(void *context, char report[COMPUTE_REPORT_MAX])
{
    struct loading *loading = context;
    const struct compute_file *file = loading->file;
    const struct nn_file_guard guard = {map_file, loading};
    struct nn_notes notes = {.count = 0};
    struct nn_error error = {.key = ""};
    uint64_t limit;

    if (!cache_limit(&limit, report, COMPUTE_REPORT_MAX))
        return EXIT_USAGE;
    if (limit > 0)
        cache_directory("images", loading->cache);
    nn_set_file_guard(&guard);
    table_converter_use(file->convert);
    const int err = load_source(loading, limit, &notes, &error);

    if (err < 0 && !table_parts_explain(file->path, report))
        text_format(report, COMPUTE_REPORT_MAX, "%s", error.text);
    table_converter_release();
    table_converter_use(NULL);
    nn_set_file_guard(NULL);
    if (loading->has_arrays && file->map && file->map->is_lost) {
        text_format(report, COMPUTE_REPORT_MAX,
                    "%s: was truncated or became unreadable while it was being read", file->path);
        return EXIT_USAGE;
    }
    if (err < 0)
        return err == NN_ENOMEM ? EXIT_OTHER : EXIT_USAGE;
    return compute_report_notes(&notes, report);
}

int gradwire_compute_file_open(struct compute_file *file, struct compute_samples *samples,
                               const struct compute_model *model, char report[COMPUTE_REPORT_MAX])
{
    static_assert((int)SETUP_WHY_MAX <= COMPUTE_REPORT_MAX,
                  "table_parts_explain writes the report");
    struct loading loading = {.file = file, .setup = &model->loaded.setup};
    int code = compute_as_command(model, load, &loading, report);

    if (code == EXIT_DONE)
        code = compute_take_samples(samples, model, loading.data.samples, report);
    else
        nn_data_free(&loading.data);
    samples->renew_guard = guarded_map_renew;
    return code;
}

void gradwire_compute_file_close(struct compute_file *file)
{
    if (file->map)
        guarded_map_close(file->map);
    file->map = NULL;
}
