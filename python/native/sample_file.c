/* SPDX-License-Identifier: MIT */
#include <python/native/sample_file.h>

#include <cluster/util/cache_directory.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/serve/guarded_map.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/setup/messages.h>
#include <coordinator/setup/table_parts.h>
#include <nn/internal/file_guard.h>
#include <python/native/model.h>

#include <stdlib.h>
#include <string.h>

struct loading {
    struct compute_file *file;
    const struct setup *setup;
    char cache[PATH_MAX]; /* the folder of decoded images; "": none */
    uint64_t cache_limit;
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

static void set_options(struct nn_data_options *options, const struct loading *loading)
{
    options->accepts_unusable |= !loading->file->checks_values;
    options->images.cache = loading->cache;
    options->images.cache_bytes_max = loading->cache_limit;
    options->images.on_bad = loading->file->on_bad_image;
    options->images.on_progress = NULL;
}

static int check_map(const struct loading *loading, const char *path,
                     char report[COMPUTE_REPORT_MAX])
{
    if (!loading->has_arrays || !loading->file->map || !loading->file->map->is_lost)
        return EXIT_DONE;
    text_format(report, COMPUTE_REPORT_MAX,
                "%s: was truncated or became unreadable while it was being read", path);
    return EXIT_USAGE;
}

static int load_unlabelled(struct loading *loading, char report[COMPUTE_REPORT_MAX])
{
    const char *path = loading->file->path;
    struct nn_notes notes = {.count = 0};
    struct nn_error error = {.key = ""};
    struct nn_data_options options;
    const struct nn_source source = datasets_new_samples(loading->setup, path, &options);

    loading->has_arrays = source.format == NN_ARRAYS;
    set_options(&options, loading);
    const int err =
        nn_data_load(&loading->data, loading->setup->schema, &source, &options, &notes, &error);

    if (err < 0 && !table_parts_explain(path, report))
        text_format(report, COMPUTE_REPORT_MAX, "%s", error.text);
    if (check_map(loading, path, report) != EXIT_DONE)
        return EXIT_USAGE;
    if (err < 0)
        return err == NN_ENOMEM ? EXIT_OTHER : EXIT_USAGE;
    return compute_report_notes(&notes, report);
}

/* Makes `setup` a copy of the model's with the test set's keys.  It owns nothing. */
static int describe_test(struct setup *setup, const struct loading *loading)
{
    const struct compute_test *test = loading->file->test;
    struct config_files *files = &setup->config.data.test;
    struct config given;

    *setup = *loading->setup;
    setup->path = test->config;
    setup->notes.count = 0;
    if (test->contents_count == COMPUTE_CONTENTS_MAX) {
        const bool has_targets = config_has_targets(&setup->config.data.train);

        text_format(files->images, CONFIG_PATH_MAX, "%s", test->contents[0].path);
        text_format(has_targets ? files->targets : files->labels, CONFIG_PATH_MAX, "%s",
                    test->contents[1].path);
        return EXIT_DONE;
    }
    if (config_read(&given, test->config, NULL, 0, test->needed, setup->why) < 0)
        return EXIT_USAGE;
    *files = given.data.test;
    setup->config.data.csv = given.data.csv;
    config_free(&given);
    return EXIT_DONE;
}

static int read_test(struct setup *setup, struct loading *loading)
{
    struct nn_data_options options = datasets_model_options(setup);
    struct nn_error error = {.key = ""};

    loading->has_arrays = datasets_source(&setup->config.data, true).format == NN_ARRAYS;
    set_options(&options, loading);
    const int err = datasets_load_test(setup, options, &error);

    loading->data.samples = setup->test;
    return err < 0 ? setup_fail(setup, error.key, error.text) : datasets_check_test_size(setup);
}

static int load_test(struct loading *loading, char report[COMPUTE_REPORT_MAX])
{
    struct setup *setup = malloc(sizeof *setup);

    if (!setup)
        return compute_fail(EXIT_OTHER, "not enough memory to evaluate", report);
    int code = describe_test(setup, loading);

    if (code == EXIT_DONE)
        code = read_test(setup, loading);
    if (code == EXIT_DONE) {
        compute_report_notes(&setup->notes, report);
    } else {
        table_parts_explain_setup(setup, setup_can_reread(setup));
        compute_fail(code, setup->why, report);
    }
    if (check_map(loading, config_samples(&setup->config.data.test), report) != EXIT_DONE)
        code = EXIT_USAGE;
    free(setup);
    return code;
}

static int load(void *context, char report[COMPUTE_REPORT_MAX])
{
    struct loading *loading = context;
    const struct compute_test *test = loading->file->test;
    struct nn_contents contents[COMPUTE_CONTENTS_MAX];
    const struct nn_file_guard guard = {map_file, loading, contents,
                                        test ? test->contents_count : 0};

    assert(guard.contents_count <= COMPUTE_CONTENTS_MAX);
    for (size_t i = 0; i < guard.contents_count; i++) {
        const struct compute_contents *given = &test->contents[i];

        contents[i] = (struct nn_contents){.name = given->path,
                                           .bytes = given->bytes,
                                           .len = given->len,
                                           .checks_pixel_order = true,
                                           .elements = given->elements,
                                           .elements_len = given->elements_len,
                                           .is_read_by_rows = true};
    }
    if (!cache_limit(&loading->cache_limit, report, COMPUTE_REPORT_MAX))
        return EXIT_USAGE;
    if (loading->cache_limit > 0)
        cache_directory("images", loading->cache);
    nn_set_file_guard(&guard);
    table_converter_use(loading->file->convert);
    const int code = test ? load_test(loading, report) : load_unlabelled(loading, report);

    table_converter_release();
    table_converter_use(NULL);
    nn_set_file_guard(NULL);
    return code;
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
