/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/template.h>

#include <cluster/proto/federated.h>
#include <cluster/util/text.h>
#include <coordinator/setup/data_defaults.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/setup/messages.h>

#include <stdio.h>
#include <stdlib.h>

bool template_leaves_standardizing(const struct setup *setup)
{
    return setup->config.open.standardize && !setup->config.data.standardize;
}

struct nn_digest template_digest(const struct setup *setup)
{
    const char *json = setup->schema_json ? setup->schema_json : "";

    return nn_hash128(json, strlen(json));
}

/* The line that the run wrote, since this release may spell the same schema differently.  NULL: it
 * cannot be read. */
static char *read_stored_json(const struct setup *setup)
{
    char path[DATASETS_PATH_MAX], *line = NULL;
    size_t capacity = 0;
    FILE *file = fopen(datasets_path_beside(setup->path, "preprocessing.json", path), "re");

    if (!file)
        return NULL;
    const bool has_line = getline(&line, &capacity, file) > 0;
    fclose(file);
    if (!has_line) {
        free(line);
        return NULL;
    }
    line[strcspn(line, "\r\n")] = '\0';
    return line;
}

static int reopen(struct setup *setup, const struct checkpoint_state *saved, struct nn_error *error)
{
    if (datasets_read_schema(&setup->schema, setup->path, "preprocessing.json", error) < 0)
        return -1;
    setup->schema_json = read_stored_json(setup);
    const struct nn_digest digest = template_digest(setup);

    if (memcmp(digest.bytes, saved->train.bytes, sizeof digest.bytes) != 0)
        return datasets_fail(error, "",
                             "preprocessing.json was changed after the checkpoint was written");
    return 0;
}

static int declare(struct setup *setup, struct nn_error *error)
{
    const struct nn_source source = datasets_source(&setup->config.data, false);
    struct nn_data_options options = datasets_model_options(setup);
    struct nn_data data;

    options.split.fraction = 0;
    options.ignores_distant = !setup->config.data.csv.check;
    if (template_leaves_standardizing(setup)) {
        options.standardize_features = true;
        options.standardize_targets = nn_model_loss(setup->model) != NN_BCE;
    }
    options.standardize_targets &= config_has_targets(&setup->config.data.train);
    if (!source.path[0]) {
        if (nn_schema_declare(&setup->schema, &options, setup->config.train.federated.classes,
                              error) < 0)
            return datasets_fail(error, "train.federated.classes", NULL);
        return 0;
    }
    if (nn_data_fit(&data, &source, &options, NULL, error) < 0)
        return datasets_fail(error, "data.train", NULL);
    setup->schema = data.schema;
    data.schema = NULL;
    nn_data_free(&data);
    setup_note(setup,
               "data.train is only a template: it names the columns, categories and classes");
    return 0;
}

static bool has_same_classes(const struct nn_schema *a, const struct nn_schema *b)
{
    bool same = nn_schema_classes(a) == nn_schema_classes(b);

    for (uint32_t i = 0; same && i < nn_schema_classes(a); i++)
        same = strcmp(nn_schema_class(a, i), nn_schema_class(b, i)) == 0;
    return same;
}

/* Trained weights expect their inputs and classes to be encoded as they were.  Takes over `saved`.
 */
static int inherit(struct setup *setup, struct nn_schema *saved, struct nn_error *error)
{
    const struct config *config = &setup->config;
    const bool has_template = config_samples(&config->data.train)[0];

    if (!has_template)
        nn_schema_set_bytes(setup->schema, nn_schema_has_bytes(saved));
    if ((has_template || config->train.federated.classes[0]) &&
        !(nn_schema_compatible(saved, setup->schema) && has_same_classes(saved, setup->schema))) {
        nn_schema_free(saved);
        return datasets_report_different_init(setup, error);
    }
    nn_schema_set_split(saved, nn_schema_split(setup->schema));
    nn_schema_free(setup->schema);
    setup->schema = saved;
    setup->schema_inherited = true;
    setup_note(setup, "using the preprocessing saved with train.init");
    return 0;
}

static int open_schema(struct setup *setup, struct nn_error *error)
{
    const char *init = setup->config.train.init;
    struct nn_schema *saved = NULL;

    if (init[0]) {
        nn_schema_of_weights(&saved, init, NULL);
        data_defaults_follow_weights(&setup->config, init, saved);
    }
    const int err = declare(setup, error);

    if (!err && saved && datasets_may_inherit(setup))
        return inherit(setup, saved, error);
    nn_schema_free(saved);
    return err;
}

/* Pooled rows would give a different vocabulary, and sites do not share their words. */
static int check_vocabulary(const struct setup *setup, struct nn_error *error)
{
    const char *column = nn_schema_vocabulary_column(setup->schema);

    if (!column || setup->schema_inherited)
        return 0;
    text_format(error->text, sizeof error->text,
                "column '%.60s' needs the most frequent words or categories of all rows, which "
                "sites do not share; add it to data.columns.drop, or start from a model that "
                "has its vocabulary with train.init",
                column);
    return datasets_fail(error, "data.columns", NULL);
}

int template_open(struct setup *setup, const struct checkpoint_state *saved, struct nn_error *error)
{
    enum { SUM_TEXT_MAX = 17 }; /* what a sum may add to the JSON */

    if (config_samples(&setup->config.data.test)[0])
        setup_note(setup,
                   "data.test is for the eval command: the nodes evaluate on their own samples");
    if (saved)
        return reopen(setup, saved, error);
    if (open_schema(setup, error) < 0 || check_vocabulary(setup, error) < 0)
        return -1;
    char *json = nn_schema_json(setup->schema);
    const bool fits = json && strlen(json) + nn_schema_sum_count(setup->schema) * SUM_TEXT_MAX <=
                                  FEDERATED_SCHEMA_MAX;

    if (setup->schema_inherited)
        setup->schema_json = json;
    else
        free(json);
    return fits
               ? 0
               : datasets_fail(error, "data",
                               "the preprocessing is too large to send to nodes (allowed: 16 MiB)");
}
