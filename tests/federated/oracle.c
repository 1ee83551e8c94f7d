/* SPDX-License-Identifier: MIT */
#include "oracle.h"

#include <cluster/secagg/fixed.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { VALUES = 2 * STUDY_PARAMETERS };

struct site_round {
    const struct nn_dataset *data;
    uint32_t attempt, steps;
    const float *start, *correction;
    float *mean;
};

/* By which a mean gradient is multiplied for the sum. */
static float mean_factor(const struct federation_config *config, const struct site_round *site)
{
    const float of_clip = config->settings.threshold > 0 ? fminf(config->clip / 8, 1) : 1;

    return (float)(site->steps * study_lr) / 256 * of_clip;
}

static void limit_step(float grad[STUDY_PARAMETERS])
{
    double squares = 0;

    for (size_t i = 0; i < STUDY_PARAMETERS; i++)
        squares += (double)grad[i] * (double)grad[i];
    const double length = study_lr * sqrt(squares) / STUDY_BATCH;

    for (size_t i = 0; length > 1 && i < STUDY_PARAMETERS; i++)
        grad[i] *= (float)(1 / length);
}

/* `values` gets the change of the weights, and then the scaled mean gradient.  That depends only on
 * what the sum gets of the change, and on the correction. */
static void train_site(const struct federation_config *config, const struct site_round *site,
                       float values[VALUES])
{
    const float pull = (float)(config->settings.proximal * STUDY_BATCH);
    const float clip = config->settings.threshold > 0 ? config->clip : INFINITY;
    const uint32_t samples = (uint32_t)nn_dataset_count(site->data);
    const uint32_t passes = (site->steps * STUDY_BATCH + samples - 1) / samples;
    _Alignas(64) float x[STUDY_INPUTS * STUDY_BATCH], weights[STUDY_PARAMETERS],
        grad[STUDY_PARAMETERS], unused[STUDY_PARAMETERS];
    uint32_t labels[STUDY_BATCH];
    uint64_t ids[STUDY_BATCH];
    struct nn_scratch *scratch;
    struct nn_result result;

    if (nn_scratch_open(&scratch, config->run.model, STUDY_BATCH) < 0)
        abort();
    memcpy(weights, site->start, sizeof weights);
    for (uint32_t at = 0; at < site->steps * STUDY_BATCH; at += STUDY_BATCH) {
        for (size_t i = 0; i < STUDY_BATCH; i++)
            ids[i] = nn_order(0, site->attempt * passes + at / samples, samples, at % samples + i);
        nn_dataset_gather(site->data, &(struct nn_normalize){1, 0, 1}, ids, STUDY_BATCH, x, labels);
        nn_gradient(scratch, weights,
                    &(struct nn_batch){.x = x, .labels = labels, .count = STUDY_BATCH}, grad,
                    &result);
        for (size_t i = 0; i < STUDY_PARAMETERS; i++)
            grad[i] += STUDY_BATCH * site->correction[i] + pull * (weights[i] - site->start[i]);
        if (passes > config->settings.local_epochs)
            limit_step(grad);
        nn_optim_apply(&(struct nn_optim){.lr = study_lr}, config->run.model, 1, STUDY_BATCH,
                       weights, grad, unused);
    }
    for (size_t i = 0; i < STUDY_PARAMETERS; i++) {
        values[i] = site->start[i] - weights[i];
        const float clipped = fminf(fmaxf(values[i], -clip), clip);

        site->mean[i] = clipped / (float)(site->steps * study_lr) - site->correction[i];
        values[STUDY_PARAMETERS + i] = mean_factor(config, site) * site->mean[i];
    }
    nn_scratch_free(scratch);
}

/* Returns the weight of the sum. */
static uint64_t add_up(const struct federation_config *config, struct oracle_round round,
                       const uint64_t weights[STUDY_SITES], float values[STUDY_SITES][VALUES],
                       float sum[VALUES])
{
    struct secagg_params params = {.value_count = VALUES, .clip = config->clip};
    struct secagg_totals totals = {.weight = 0};
    uint32_t fixed[VALUES] = {0}, word;

    for (uint32_t site = 0; site < STUDY_SITES; site++)
        params.weight_limit += (round.chosen >> site & 1) * weights[site];
    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        const uint64_t weight = weights[site];

        if (!(round.answered >> site & 1))
            continue;
        totals.weight += weight;
        for (size_t i = 0; i < VALUES; i++) {
            const float weighted = (float)weight * values[site][i];

            fixed_encode(&params, weight, &(float){weighted / (float)weight}, 1, &word, &totals);
            fixed[i] += word;
            sum[i] += weighted;
        }
    }
    if (config->settings.threshold > 0) {
        fixed_mean(&params, totals.weight, fixed, sum);
        for (size_t i = 0; i < VALUES; i++)
            sum[i] *= (float)totals.weight;
    }
    return totals.weight;
}

void oracle_train(struct oracle_state *state, struct oracle_sites *sites,
                  const struct federation_config *config, struct oracle_round round)
{
    static const float none[STUDY_PARAMETERS];
    const uint32_t batches = (round.plan.samples_max + STUDY_BATCH - 1) / STUDY_BATCH;
    const uint32_t attempted = round.round + round.reshuffles * STUDY_ROUNDS;
    struct site_round work = {.attempt = attempted * round.plan.parts + round.plan.part,
                              .steps = batches * config->settings.local_epochs,
                              .start = state->weights};
    struct nn_dataset *data[STUDY_SITES];
    uint64_t weights[STUDY_SITES];
    _Alignas(64) float sum[VALUES] = {0};
    float values[STUDY_SITES][VALUES] = {{0}}, means[STUDY_SITES][STUDY_PARAMETERS];

    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        data[site] = study_samples(site, config->schema);
        weights[site] = nn_dataset_count(data[site]) * config->settings.local_epochs;
    }
    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        work.data = data[site];
        work.mean = means[site];
        work.correction = round.corrected >> site & 1 ? sites->corrections[site] : none;
        if (round.answered >> site & 1)
            train_site(config, &work, values[site]);
        nn_dataset_free(data[site]);
    }
    const uint64_t samples = add_up(config, round, weights, values, sum);
    const bool are_several = __builtin_popcount(round.answered) > 1;

    for (uint32_t site = 0; site < STUDY_SITES; site++) {
        if (!are_several || !(round.answered >> site & 1))
            continue;
        for (size_t i = 0; i < STUDY_PARAMETERS; i++)
            sites->corrections[site][i] =
                sum[STUDY_PARAMETERS + i] / (float)samples / mean_factor(config, &work) -
                means[site][i];
    }
    if (!round.is_probe)
        nn_optim_apply(&config->run.optim, config->run.model, round.round + 1, samples,
                       state->weights, sum, state->momentum);
}
