/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/prediction.h>

#include <coordinator/inference/probabilities.h>

#include <string.h>

enum { NAME_BYTES = 1100 };

enum prediction_task prediction_task(const struct setup *setup)
{
    const bool bce = nn_model_loss(setup->model) == NN_BCE;

    if (bce && nn_model_outputs(setup->model) == 1)
        return PREDICT_BINARY;
    if (!config_has_targets(&setup->config.data.train))
        return PREDICT_CLASSES;
    return bce ? PREDICT_MULTILABEL : PREDICT_REGRESSION;
}

bool prediction_has_classes(const struct setup *setup)
{
    return prediction_task(setup) <= PREDICT_BINARY;
}

bool prediction_has_probabilities(const struct setup *setup)
{
    return nn_model_loss(setup->model) == NN_CROSS_ENTROPY || nn_model_loss(setup->model) == NN_BCE;
}

size_t prediction_width(const struct setup *setup)
{
    return prediction_task(setup) == PREDICT_BINARY ? 2 : nn_model_outputs(setup->model);
}

static size_t first_largest(const float *values, size_t count)
{
    float largest = values[0];
    size_t best = 0;

    for (size_t i = 1; i < count; i++) {
        if (values[i] > largest) {
            largest = values[i];
            best = i;
        }
    }
    return best;
}

struct logits {
    const float *values;
    size_t count;
};

/* The logits of the classes.  `both` is space for those of a binary model. */
static struct logits logits_of(const struct setup *setup, const float *outputs, float both[2])
{
    if (prediction_task(setup) != PREDICT_BINARY)
        return (struct logits){outputs, nn_model_outputs(setup->model)};
    both[0] = -outputs[0];
    both[1] = outputs[0];
    return (struct logits){both, 2};
}

size_t prediction_scores(const struct setup *setup, const float *outputs, float *scores)
{
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    float both[2];
    const struct logits logits = logits_of(setup, outputs, both);
    const bool needs_best = prediction_has_classes(setup) || loss == NN_CROSS_ENTROPY;
    const size_t best = needs_best ? first_largest(logits.values, logits.count) : 0;

    if (loss == NN_CROSS_ENTROPY)
        probabilities_softmax(logits.values, logits.count, logits.values[best], scores);
    else if (loss == NN_BCE)
        probabilities_sigmoid(logits.values, logits.count, scores);
    else
        memcpy(scores, logits.values, logits.count * sizeof *scores);
    return best;
}

size_t prediction_answer_count(const struct setup *setup)
{
    return prediction_has_classes(setup) ? 1 : prediction_width(setup);
}

void prediction_answers(const struct setup *setup, const float *outputs, float *answers)
{
    const enum prediction_task task = prediction_task(setup);
    const size_t count = prediction_width(setup);
    float both[2];

    if (task == PREDICT_REGRESSION) {
        memcpy(answers, outputs, count * sizeof *answers);
    } else if (task == PREDICT_MULTILABEL) {
        for (size_t i = 0; i < count; i++)
            answers[i] = outputs[i] > 0 ? 1.0f : 0.0f;
    } else {
        const struct logits logits = logits_of(setup, outputs, both);

        answers[0] = (float)first_largest(logits.values, logits.count);
    }
}

size_t prediction_columns(const struct setup *setup)
{
    const bool has_scores = prediction_task(setup) != PREDICT_REGRESSION;

    return prediction_answer_count(setup) + (has_scores ? prediction_width(setup) : 0);
}

void prediction_numbers(const struct setup *setup, const float *outputs, float *row)
{
    if (prediction_has_classes(setup)) { /* this finds the best class only once */
        row[0] = (float)prediction_scores(setup, outputs, row + 1);
        return;
    }
    prediction_answers(setup, outputs, row);
    if (prediction_task(setup) == PREDICT_MULTILABEL)
        prediction_scores(setup, outputs, row + prediction_answer_count(setup));
}

static void write_name(struct csv_writer *csv, const char *prefix, const char *name, size_t idx)
{
    char text[NAME_BYTES];

    if (name)
        snprintf(text, sizeof text, "%s%s", prefix, name);
    else
        snprintf(text, sizeof text, "%s%zu", prefix, idx);
    csv_writer_text(csv, text);
}

void prediction_write_header(struct csv_writer *csv, const struct setup *setup, bool has_files)
{
    const enum prediction_task task = prediction_task(setup);
    const size_t count = prediction_width(setup);
    const bool classes = prediction_has_classes(setup);
    const char *prefix = prediction_has_probabilities(setup) ? "probability_" : "score_";

    if (classes || count == 1)
        csv_writer_text(csv, "prediction");
    for (size_t i = 0; !classes && count > 1 && i < count; i++)
        write_name(csv, "prediction_", nn_schema_target(setup->schema, i), i);
    for (size_t i = 0; task != PREDICT_REGRESSION && i < count; i++)
        write_name(csv, prefix, (classes ? nn_schema_class : nn_schema_target)(setup->schema, i),
                   i);
    if (has_files)
        csv_writer_text(csv, "file");
    csv_writer_end_row(csv);
}

void prediction_write_row(struct csv_writer *csv, const struct setup *setup, const float *outputs,
                          float *scores, const char *file)
{
    const size_t count = prediction_width(setup), best = prediction_scores(setup, outputs, scores);

    if (prediction_has_classes(setup))
        write_name(csv, "", nn_schema_class(setup->schema, best), best);
    for (size_t i = 0; prediction_task(setup) == PREDICT_MULTILABEL && i < count; i++)
        csv_writer_text(csv, outputs[i] > 0 ? "1" : "0");
    csv_writer_numbers(csv, scores, count);
    if (file)
        csv_writer_text(csv, file);
    csv_writer_end_row(csv);
}
