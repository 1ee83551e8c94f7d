/* SPDX-License-Identifier: MIT */
#include "oracle.h"

#include <cluster/secagg/fixed.h>

#include <stdlib.h>

static void train_epoch(const struct federation_config *config, const struct nn_dataset *data,
                        uint32_t epoch, const float *start, float *weights)
{
    const float pull = (float)(config->settings.proximal * STUDY_BATCH);
    _Alignas(64) float x[STUDY_INPUTS * STUDY_BATCH], grad[STUDY_PARAMETERS],
        unused[STUDY_PARAMETERS];
    uint32_t labels[STUDY_BATCH];
    uint64_t ids[STUDY_BATCH];
    struct nn_scratch *scratch;
    struct nn_result result;

    if (nn_scratch_open(&scratch, config->run.model, STUDY_BATCH) < 0)
        abort();
    for (uint64_t at = 0; at < nn_dataset_count(data); at += STUDY_BATCH) {
        for (size_t i = 0; i < STUDY_BATCH; i++)
            ids[i] = nn_order(0, epoch, nn_dataset_count(data), at + i);
        nn_dataset_gather(data, &(struct nn_normalize){1, 0, 1}, ids, STUDY_BATCH, x, labels);
        nn_gradient(scratch, weights,
                    &(struct nn_batch){.x = x, .labels = labels, .count = STUDY_BATCH}, grad,
                    &result);
        for (size_t i = 0; i < STUDY_PARAMETERS; i++)
            grad[i] += pull * (weights[i] - start[i]);
        nn_optim_apply(&(struct nn_optim){.lr = study_lr}, config->run.model, 1, STUDY_BATCH,
                       weights, grad, unused);
    }
    nn_scratch_free(scratch);
}

void oracle_train(struct oracle_state *state, const struct federation_config *config,
                  struct oracle_round round)
{
    const uint32_t epochs = config->settings.local_epochs;
    const uint32_t first = (round.round + round.reshuffles * STUDY_ROUNDS) * epochs;
    struct secagg_params params = {.value_count = STUDY_PARAMETERS, .clip = config->clip};
    struct secagg_totals totals = {.weight = 0};
    struct nn_dataset *data[STUDY_SITES];
    _Alignas(64) float sum[STUDY_PARAMETERS] = {0};
    uint32_t fixed[STUDY_PARAMETERS] = {0}, word;

    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        data[site] = study_samples(site, config->schema);
        params.weight_limit += (round.chosen >> site & 1) * nn_dataset_count(data[site]) * epochs;
    }
    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        const uint64_t weight = nn_dataset_count(data[site]) * epochs;
        struct oracle_state local = *state;

        for (uint32_t epoch = first; epoch < first + epochs; epoch++)
            train_epoch(config, data[site], epoch, state->weights, local.weights);
        nn_dataset_free(data[site]);
        if (!(round.answered >> site & 1))
            continue;
        totals.weight += weight;
        for (size_t i = 0; i < STUDY_PARAMETERS; i++) {
            const float weighted = (float)weight * (state->weights[i] - local.weights[i]);

            fixed_encode(&params, weight, &(float){weighted / (float)weight}, 1, &word, &totals);
            fixed[i] += word;
            sum[i] += weighted;
        }
    }
    if (config->settings.threshold > 0) {
        fixed_mean(&params, totals.weight, fixed, sum);
        for (size_t i = 0; i < STUDY_PARAMETERS; i++)
            sum[i] *= (float)totals.weight;
    }
    nn_optim_apply(&config->run.optim, config->run.model, round.round + 1, totals.weight,
                   state->weights, sum, state->momentum);
}
