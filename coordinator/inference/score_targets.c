/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/score_targets.h>

#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/setup/datasets.h>
#include <nn/internal/target_rows.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Means over the samples; the last is of yes and no, the others of any numbers. */
enum { ABSOLUTE, SQUARED, RIGHT, FIGURES };

static const char *const names[FIGURES] = {"absolute_error", "squared_error", "accuracy"};

struct errors {
    double (*figures)[FIGURES]; /* (outputs) */
    size_t outputs;
    uint64_t samples, correct; /* right in every output */
    double loss;
    bool has_accuracy;
};

static void add_sample(struct errors *errors, const float *outputs, const float *targets)
{
    const double share = 1.0 / (double)errors->samples;
    size_t right = 0;

    for (size_t i = 0; i < errors->outputs; i++) {
        const double distance = fabs((double)outputs[i] - (double)targets[i]);
        const bool agrees = (outputs[i] > 0.0f) == (targets[i] > 0.5f); /* before its sigmoid */

        errors->figures[i][ABSOLUTE] += share * distance;
        errors->figures[i][SQUARED] += share * distance * distance;
        errors->figures[i][RIGHT] += agrees ? share : 0.0;
        right += agrees;
    }
    errors->correct += right == errors->outputs;
}

static void write_figure(struct json_writer *json, const struct errors *errors, int figure)
{
    json_write_open(json, names[figure], JSON_AS_ARRAY);
    for (size_t i = 0; i < errors->outputs; i++)
        json_write_real(json, NULL, errors->figures[i][figure], 9);
    json_write_close(json, JSON_AS_ARRAY);
}

static void print_json(const struct errors *errors, FILE *file)
{
    struct json_writer json;

    json_write_begin(&json, file, JSON_LAYOUT_SPACED);
    if (errors->has_accuracy) {
        json_write_fixed(&json, "test_accuracy", (double)errors->correct / (double)errors->samples,
                         6);
        json_write_uint(&json, "correct", errors->correct);
    }
    json_write_real(&json, "test_loss", errors->loss, 9);
    json_write_uint(&json, "samples", errors->samples);
    if (errors->has_accuracy) {
        write_figure(&json, errors, RIGHT);
    } else {
        write_figure(&json, errors, ABSOLUTE);
        write_figure(&json, errors, SQUARED);
    }
    json_write_end(&json);
}

static void print_table(const struct setup *setup, const struct errors *errors)
{
    char number[TEXT_NUMBER_MAX], name[CONFIG_TEXT_MAX];
    int width = (int)strlen("output");

    for (size_t i = 0; i < errors->outputs; i++) {
        const int len = datasets_target_name(setup, i, name);

        width = len > width ? len : width;
    }
    text_number(errors->loss, 9, number);
    if (errors->has_accuracy) {
        printf("test accuracy %.6f  loss %s  (%llu of %llu)\n\n%*s        %s\n",
               (double)errors->correct / (double)errors->samples, number,
               (unsigned long long)errors->correct, (unsigned long long)errors->samples, width,
               "output", names[RIGHT]);
    } else {
        printf("test loss %s%s%s  (%llu samples)\n\n%*s  %s   %s\n", number,
               nn_schema_scales_targets(setup->schema) ? " in standardized units" : "",
               nn_schema_has_log_targets(setup->schema) ? " on a log scale" : "",
               (unsigned long long)errors->samples, width, "output", names[ABSOLUTE],
               names[SQUARED]);
    }
    for (size_t i = 0; i < errors->outputs; i++) {
        const double *figures = errors->figures[i];

        datasets_target_name(setup, i, name);
        if (errors->has_accuracy)
            printf("%*s  %14.6f\n", width, name, figures[RIGHT]);
        else
            printf("%*s  %14.6g  %14.6g\n", width, name, figures[ABSOLUTE], figures[SQUARED]);
    }
}

int score_targets_print(const struct setup *setup, const struct nn_dataset *data,
                        const float *outputs, double loss, FILE *json)
{
    struct errors errors = {.outputs = nn_model_outputs(setup->model),
                            .samples = nn_dataset_count(data),
                            .loss = loss,
                            .has_accuracy = setup->has_accuracy};
    float *targets = nn_floats(errors.outputs);

    errors.figures = calloc(errors.outputs, sizeof *errors.figures);
    if (targets && errors.figures) {
        for (uint64_t id = 0; id < errors.samples; id++) {
            nn_dataset_gather_targets(data, &id, 1, targets);
            nn_schema_restore_truth(setup->schema, targets, errors.outputs);
            add_sample(&errors, outputs + (size_t)id * errors.outputs, targets);
        }
        if (json)
            print_json(&errors, json);
        else
            print_table(setup, &errors);
    }
    const int err = targets && errors.figures ? 0 : -1;
    free(errors.figures);
    nn_floats_free(targets);
    return err;
}
