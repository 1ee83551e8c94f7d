/* SPDX-License-Identifier: MIT */
#include <node/federated/norm_shift.h>

#include <math.h>
#include <string.h>

/* Statistics have the scale of the data, so they are sent in a unit that fits a sum of weights. */
enum { UNIT = 4096 };

/* The squared distance between the statistics that a site accepts, in its own variances.  Random
 * weights dilute a difference in one column with all other columns. */
static const double shift_max = 0.25, initial_shift_max = 0.03;
/* Chance alone gives n samples a distance of about 1.5 / n. */
static const double chance_max = 12;
/* Rounding in the sum hides smaller variances. */
static const double variance_min = 0.01;

static float sent_value(float statistic, const struct federated_plan *plan)
{
    const double most = local_round_mean_max(plan);

    return (float)fmin(fmax((double)statistic / UNIT, -most), most);
}

/* The gradient of a running statistic is its distance from the batch's, for each sample. */
static void add_statistics(struct local_round *local, const struct local_round_work *work,
                           uint32_t samples)
{
    const struct nn_model *model = replica_settings(local->replica)->model;
    const float count = (float)samples, total = (float)work->pass.slice.count;

    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = tensor.offset; tensor.moving && i < tensor.offset + tensor.count; i++)
            local->mean_gradient[i] += (count * work->weights[i] - local->gradient[i]) / total;
    }
}

int norm_shift_measure(struct local_round *local, const struct local_round_work *work,
                       float *values, struct leaves_sum *sum)
{
    const size_t count = nn_model_parameters(replica_settings(local->replica)->model);

    memset(local->mean_gradient, 0, count * sizeof(float));
    *sum = (struct leaves_sum){.finite = true};
    for (uint32_t idx = 0; idx < work->pass.steps && sum->finite && !*work->cancelled; idx++) {
        const struct leaves_work batch = {
            .weights = work->weights, .step = idx, .batch = schedule_local(&work->pass, idx)};

        if (replica_batch_gradient(local->replica, batch, local->gradient, sum) < 0)
            return NN_ENOMEM;
        add_statistics(local, work, batch.batch.count);
    }
    for (size_t i = 0; i < count; i++) {
        values[i] = 0;
        values[count + i] = (float)sum->samples * sent_value(local->mean_gradient[i], &work->plan);
    }
    return 0;
}

/* The squared Wasserstein distance of two normal distributions, summed over a layer's channels and
 * divided by the sum of the site's variances.  The variances follow the means. */
static double layer_shift(const float *own, const float *pooled, size_t channels,
                          const struct federated_plan *plan)
{
    double distance = 0, variance = 0;

    for (size_t i = 0; i < channels; i++) {
        const size_t k = channels + i;
        const double of_means = UNIT * (double)(sent_value(own[i], plan) - pooled[i]);
        const double of_deviations = sqrt(fmax(UNIT * (double)sent_value(own[k], plan), 0)) -
                                     sqrt(fmax(UNIT * (double)pooled[k], 0));

        distance += of_means * of_means + of_deviations * of_deviations;
        variance += fmax((double)own[k], variance_min);
    }
    return distance / variance;
}

bool norm_shift_is_large(const struct local_round *local, const struct federated_plan *plan,
                         const float *pooled, bool is_initial)
{
    const struct leaves_config *config = replica_settings(local->replica);
    const double most = (is_initial ? initial_shift_max : shift_max) +
                        chance_max / (double)config->schedule.samples;

    for (uint32_t idx = 0; idx < nn_model_tensors(config->model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(config->model, idx);
        const size_t at = tensor.offset;

        if (!tensor.moving || strcmp(strrchr(tensor.name, '.'), ".running_mean") != 0)
            continue;
        if (layer_shift(local->mean_gradient + at, pooled + at, tensor.count, plan) > most)
            return true;
    }
    return false;
}
