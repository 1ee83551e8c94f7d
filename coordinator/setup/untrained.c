/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/untrained.h>

#include <coordinator/setup/class_weights.h>

#include <math.h>

enum { SAMPLES = 64 };

struct probe {
    const struct setup *setup;
    size_t leaf;
    struct nn_scratch *scratch;
    float *inputs, *targets;  /* (inputs, leaf) and (targets, leaf) */
    float *random, *gradient; /* (parameters) */
};

/* What a sample's loss is roughly proportional to.  A few samples would miss the heavy classes and
 * outlying targets that can make up most of the mean. */
static double scale_of(const struct probe *probe, uint64_t id)
{
    const struct setup *setup = probe->setup;
    const uint32_t targets = nn_dataset_targets(setup->train);
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    double scale = 1;

    if (targets == 0 || loss == NN_BCE)
        return class_weights_of_sample(setup, id);
    nn_dataset_gather_targets(setup->train, &id, 1, probe->targets);
    for (uint32_t i = 0; i < targets; i++) {
        const double size = fabs((double)probe->targets[i]);

        scale += (loss == NN_MSE ? size * size : size) / targets;
    }
    return scale;
}

/* The loss for a scale of 1; 0: unknown.  Only a gradient has the dropout and batch statistics of
 * training. */
static double unit_loss(const struct probe *probe, const float *weights)
{
    const struct setup *setup = probe->setup;
    const bool has_targets = nn_dataset_targets(setup->train) > 0;
    uint64_t ids[SAMPLES];
    uint32_t labels[SAMPLES];
    const struct nn_batch batch = {.x = probe->inputs,
                                   .labels = has_targets ? NULL : labels,
                                   .targets = has_targets ? probe->targets : NULL,
                                   .count = probe->leaf,
                                   .ids = ids};
    double loss = 0, scale = 0;

    for (uint64_t drawn = 0; drawn < SAMPLES;) {
        struct nn_result result;

        for (size_t i = 0; i < batch.count; i++, drawn++) {
            ids[i] = nn_hash64(&drawn, sizeof drawn) % nn_dataset_count(setup->train);
            scale += scale_of(probe, ids[i]);
        }
        if (has_targets)
            nn_dataset_gather_targets(setup->train, ids, batch.count, probe->targets);
        const int err = nn_dataset_gather(setup->train, &setup->normalize, ids, batch.count,
                                          probe->inputs, labels);

        if (err < 0 || nn_gradient(probe->scratch, weights, &batch, probe->gradient, &result) < 0)
            return 0;
        loss += result.loss;
    }
    return scale > 0 && isfinite(loss) ? loss / scale : 0;
}

/* The loss of equal probabilities.  Random weights beat it if they happen to favour a common class.
 */
static double chance_loss(const struct nn_model *model)
{
    if (nn_model_loss(model) == NN_CROSS_ENTROPY)
        return log((double)nn_model_classes(model));
    return nn_model_loss(model) == NN_BCE ? log(2) : 0;
}

static struct untrained_loss estimate(const struct probe *probe, const float *initial)
{
    const struct setup *setup = probe->setup;
    const uint64_t samples = nn_dataset_count(setup->train);
    double sum = 0, largest = 0;

    nn_model_init(setup->model, setup->config.train.seed, probe->random);
    const double measured =
        fmax(unit_loss(probe, probe->random), initial ? unit_loss(probe, initial) : 0);
    const double unit = fmax(measured, chance_loss(setup->model));

    for (uint64_t id = 0; id < samples; id++) {
        const double scale = scale_of(probe, id);

        sum += scale;
        largest = scale > largest ? scale : largest;
    }
    return (struct untrained_loss){.mean = unit * sum / (double)samples, .largest = unit * largest};
}

bool untrained_measure(const struct setup *setup, const float *initial, struct untrained_loss *out)
{
    const size_t leaf = setup->schedule.leaf < SAMPLES ? setup->schedule.leaf : SAMPLES;
    struct probe probe = {.setup = setup,
                          .leaf = leaf,
                          .inputs = nn_floats(nn_model_inputs(setup->model) * leaf),
                          .targets = nn_floats(nn_model_outputs(setup->model) * leaf),
                          .random = nn_floats(nn_model_parameters(setup->model)),
                          .gradient = nn_floats(nn_model_parameters(setup->model))};
    const bool has_memory = probe.inputs && probe.targets && probe.random && probe.gradient &&
                            nn_scratch_open(&probe.scratch, setup->model, leaf) == 0;

    if (has_memory) {
        *out = estimate(&probe, initial);
        nn_scratch_free(probe.scratch);
    }
    nn_floats_free(probe.gradient);
    nn_floats_free(probe.random);
    nn_floats_free(probe.targets);
    nn_floats_free(probe.inputs);
    return has_memory;
}
