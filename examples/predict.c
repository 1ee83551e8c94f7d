/* SPDX-License-Identifier: MIT */
/*
 * predict RUN SAMPLES: a model that was trained on a cluster, in a program of yours.  RUN is the
 * directory of the run, SAMPLES a table, array or image folder; prints the class of each.
 */
#include <jansson.h>
#include <nn/data.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TOGETHER = 64 }; /* samples */

static struct nn_error error = {.text = "invalid or unavailable"};

static void must(int err, const char *what)
{
    if (err == 0)
        return;
    fprintf(stderr, "%s: %s\n", what, error.text);
    exit(1);
}

/* config.json tells of the layers, and how the inputs were normalized in training. */
static struct nn_model *open_model(const char *path, struct nn_normalize *normalize)
{
    json_t *config = json_load_file(path, 0, NULL), *layers;
    struct nn_model *model;

    must(json_unpack(config, "{s:o, s:{s:{s:F, s:F, s:F}}}", "model", &layers, "data", "normalize",
                     "scale", &normalize->scale, "mean", &normalize->mean, "deviation",
                     &normalize->deviation),
         path);
    char *text = json_dumps(layers, 0);
    must(nn_model_open(&model, text, strlen(text), &error), path);
    free(text);
    json_decref(config);
    return model;
}

/* The weights carry the preprocessing that was fitted in training. */
static struct nn_data load_samples(const char *path, const char *trained,
                                   const struct nn_model *model)
{
    const struct nn_source source = {.format = nn_data_format(path), .path = path, .is_test = true};
    const struct nn_data_options options = {.input = nn_model_shape(model)};
    struct nn_notes notes = {.count = 0};
    struct nn_schema *schema = NULL;
    struct nn_data data;
    const int err = nn_schema_of_weights(&schema, trained, &error);

    must(err == NN_EMISSING ? 0 : err, trained);
    must(nn_data_load(&data, schema, &source, &options, &notes, &error), path);
    for (size_t i = 0; i < notes.count; i++)
        fprintf(stderr, "%s\n", notes.lines[i].text);
    data.schema = schema;
    return data;
}

int main(int argc, char **argv)
{
    char config[NN_PATH_MAX], trained[NN_PATH_MAX];
    struct nn_normalize normalize;
    struct nn_scratch *scratch;

    if (argc != 3) {
        fprintf(stderr, "usage: predict RUN SAMPLES\n");
        return 2;
    }
    snprintf(config, sizeof config, "%s/config.json", argv[1]);
    snprintf(trained, sizeof trained, "%s/model.safetensors", argv[1]);
    nn_thread_init();

    struct nn_model *model = open_model(config, &normalize);
    const size_t inputs = nn_model_inputs(model), classes = nn_model_outputs(model);
    float *weights = nn_floats(nn_model_parameters(model)), *x = nn_floats(inputs * TOGETHER);

    must(nn_safetensors_read(trained, model, weights, &error), trained);
    struct nn_data data = load_samples(argv[2], trained, model);
    const struct nn_dataset *samples = data.samples;
    must(nn_scratch_open_inference(&scratch, model, TOGETHER), "working memory");

    for (uint64_t first = 0; first < nn_dataset_count(samples); first += TOGETHER) {
        struct nn_batch batch = {.x = x};
        uint64_t ids[TOGETHER];

        while (batch.count < TOGETHER && first + batch.count < nn_dataset_count(samples)) {
            ids[batch.count] = first + batch.count;
            batch.count++;
        }
        must(nn_dataset_gather(samples, &normalize, ids, batch.count, x, NULL), argv[2]);
        const float *y = nn_infer(scratch, weights, &batch); /* (classes, count) */
        for (size_t i = 0; i < batch.count; i++) {
            size_t best = 0;

            for (size_t k = 1; k < classes; k++)
                best = y[k * batch.count + i] > y[best * batch.count + i] ? k : best;
            if (nn_schema_class(data.schema, best))
                puts(nn_schema_class(data.schema, best));
            else
                printf("%zu\n", best);
        }
    }
    nn_scratch_free(scratch);
    nn_data_free(&data);
    nn_floats_free(x);
    nn_floats_free(weights);
    nn_model_free(model);
    return 0;
}
