/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/prediction.h>

#include <math.h>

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

size_t prediction_scores(const struct setup *setup, const float *outputs, float *scores)
{
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    const bool is_binary = prediction_task(setup) == PREDICT_BINARY;
    const float both[] = {-outputs[0], outputs[0]}, *logits = is_binary ? both : outputs;
    const size_t count = is_binary ? 2 : nn_model_outputs(setup->model);
    size_t best = 0;
    double sum = 0;

    for (size_t i = 1; i < count; i++)
        best = logits[i] > logits[best] ? i : best;
    for (size_t i = 0; i < count && loss == NN_CROSS_ENTROPY; i++)
        sum += exp((double)logits[i] - (double)logits[best]);
    for (size_t i = 0; i < count; i++) {
        if (loss == NN_CROSS_ENTROPY)
            scores[i] = (float)(exp((double)logits[i] - (double)logits[best]) / sum);
        else
            scores[i] = loss == NN_BCE ? (float)(1 / (1 + exp(-(double)logits[i]))) : logits[i];
    }
    return best;
}
