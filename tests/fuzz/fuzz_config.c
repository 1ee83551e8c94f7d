/* SPDX-License-Identifier: MIT */
/*
 * A run's configuration, a file and perhaps one --set.  The first line of the input, when it begins
 * with '!', is the --set.  An error is one line that names the place; what is accepted can be
 * printed, and reads as the same again.
 */
#include "fuzz.h"

#include <cluster/config/config.h>
#include <nn/nn.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static void expect_sane(const struct config *config)
{
    assert(config->train.epochs >= 1 && config->train.batch >= 1 && config->train.leaf >= 1);
    assert(config->cluster.min_nodes >= 1);
    assert(config_samples(&config->data.train)[0] == '/');
    assert((config_answers(&config->data.train)[0] == '/') !=
           (config_columns(&config->data.train)[0] != '\0'));
    assert(strlen(config->model) == config->model_len);
}

static void expect_same(const struct config *config)
{
    struct config again = {0};
    char why[CONFIG_WHY_MAX] = "";
    char *printed = config_print(config);
    const char *path;
    char *twice;
    int err;

    assert(printed);
    path = fuzz_file(1, (const uint8_t *)printed, strlen(printed));
    err = config_read(&again, path, NULL, 0, "data.", why);
    assert(err == 0);
    twice = config_print(&again);
    assert(twice);
    assert(strcmp(printed, twice) == 0);
    config_free(&again);
    free(printed);
    free(twice);
}

/* The model's section is read by nn. */
static void try_model(const struct config *config)
{
    struct nn_model *model;
    struct nn_error error = {.key = ""};

    if (nn_model_open(&model, config->model, config->model_len, &error) == NN_OK) {
        assert(nn_model_parameters(model) > 0 && nn_model_outputs(model) > 0);
        nn_model_free(model);
    } else {
        assert(error.text[0] != '\0');
        assert(memchr(error.text, '\0', sizeof error.text) && !strchr(error.text, '\n'));
        assert(memchr(error.key, '\0', sizeof error.key));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    const uint8_t *line = len > 0 && bytes[0] == '!' ? memchr(bytes, '\n', len) : NULL;
    const size_t skip = line ? (size_t)(line - bytes) + 1 : 0;
    char *set = skip > 0 ? (char *)fuzz_copy(bytes + 1, skip - 1) : NULL;
    const char *const sets[1] = {set};
    const char *path = fuzz_file(0, bytes + skip, len - skip);
    struct config config = {0};
    char why[CONFIG_WHY_MAX] = "";

    if (set)
        set[skip - 2] = '\0';
    if (config_read(&config, path, sets, set != NULL, "data.", why) == 0) {
        expect_sane(&config);
        expect_same(&config);
        try_model(&config);
        config_free(&config);
    } else {
        assert(why[0] != '\0');
        assert(memchr(why, '\0', sizeof why) && !strchr(why, '\n'));
    }
    config_line(path, "model.layers[1].dense");
    free(set);
    return 0;
}
