/* SPDX-License-Identifier: MIT */
#include "host.h"

#include "must.h"

/* The arrays of a batch. */
enum { IDS, X, LABELS, TARGETS, ARRAYS };

static struct leaves leaves_open(size_t count)
{
    return (struct leaves){.batches = must_calloc(count, sizeof(struct nn_batch)),
                           .count = count,
                           .memory = must_calloc(count * ARRAYS, sizeof(void *))};
}

/* Takes arrays[IDS], and fills the others. */
static struct nn_batch gather(const struct workload *workload, const struct nn_dataset *data,
                              size_t count, void **arrays)
{
    const uint32_t targets = nn_dataset_targets(data);

    arrays[X] = must_floats(nn_model_inputs(workload->model) * count);
    if (targets > 0) {
        arrays[TARGETS] = must_floats(targets * count);
        nn_dataset_gather_targets(data, arrays[IDS], count, arrays[TARGETS]);
    } else {
        arrays[LABELS] = must_calloc(count, sizeof(uint32_t));
    }
    must(nn_dataset_gather(data, &workload->config.normalize, arrays[IDS], count, arrays[X],
                           arrays[LABELS]));
    return (struct nn_batch){.x = arrays[X],
                             .labels = arrays[LABELS],
                             .targets = arrays[TARGETS],
                             .count = count,
                             .ids = arrays[IDS],
                             .seed = workload->config.seed};
}

static size_t leaf_samples(uint64_t samples, uint32_t leaf, size_t idx)
{
    const uint64_t left = samples - idx * leaf;

    return left < leaf ? (size_t)left : leaf;
}

/* In the order of the epoch, and augmented. */
static struct leaves leaves_of_share(const struct workload *workload, const struct nn_share *share)
{
    const struct nn_executor_config *config = &workload->config;
    struct leaves leaves = leaves_open(leaves_in(share->count, config->leaf));

    for (size_t leaf = 0; leaf < leaves.count; leaf++) {
        const size_t count = leaf_samples(share->count, config->leaf, leaf);
        void **arrays = leaves.memory + leaf * ARRAYS;
        uint64_t *ids = arrays[IDS] = must_calloc(count, sizeof *ids);

        for (size_t i = 0; i < count; i++)
            ids[i] = nn_order(config->seed, share->epoch, config->epoch_samples,
                              share->position + leaf * config->leaf + i);
        leaves.batches[leaf] = gather(workload, workload->train, count, arrays);
        leaves.batches[leaf].step = share->step;
        if (config->augment.channels > 0)
            nn_augment(&config->augment, &config->normalize, share->epoch, ids, count, arrays[X]);
    }
    return leaves;
}

static struct leaves leaves_of_test(const struct workload *workload)
{
    const uint32_t size = workload->config.test_leaf;
    struct leaves leaves = leaves_open(leaves_in(workload->test_count, size));

    for (size_t leaf = 0; leaf < leaves.count; leaf++) {
        const size_t count = leaf_samples(workload->test_count, size, leaf);
        void **arrays = leaves.memory + leaf * ARRAYS;
        uint64_t *ids = arrays[IDS] = must_calloc(count, sizeof *ids);

        for (size_t i = 0; i < count; i++)
            ids[i] = workload->test_first + leaf * size + i;
        leaves.batches[leaf] = gather(workload, workload->test, count, arrays);
    }
    return leaves;
}

static void leaves_free(struct leaves *leaves)
{
    for (size_t leaf = 0; leaf < leaves->count; leaf++) {
        void **arrays = leaves->memory + leaf * ARRAYS;

        free(arrays[IDS]);
        nn_floats_free(arrays[X]);
        free(arrays[LABELS]);
        nn_floats_free(arrays[TARGETS]);
    }
    free(leaves->memory);
    free(leaves->batches);
}

/* The first result is not finite if the sum is not. */
static void sum_share(struct runner *runner, const struct nn_share *share, const float *weights,
                      float *grad, struct nn_result *results)
{
    struct leaves leaves = leaves_of_share(runner->workload, share);

    runner->backend->engine->sum(runner, weights, &leaves, grad, results);
    results[0].finite &= nn_all_finite(grad, nn_model_parameters(runner->workload->model));
    leaves_free(&leaves);
}

bool host_gradient(struct runner *runner, const float *weights, float *grad,
                   struct nn_result *results)
{
    sum_share(runner, &runner->workload->share, weights, grad, results);
    return true;
}

bool host_evaluate(struct runner *runner, struct nn_result *results, float *outputs)
{
    const struct workload *w = runner->workload;
    const size_t width = nn_model_outputs(w->model);
    struct leaves leaves = leaves_of_test(w);
    float *side_by_side = must_floats(width * w->config.test_leaf);

    for (size_t leaf = 0; leaf < leaves.count; leaf++) {
        const struct nn_batch *batch = &leaves.batches[leaf];

        results[leaf] = runner->backend->engine->evaluate_leaf(runner, batch, side_by_side);
        for (size_t i = 0; i < batch->count * width; i++)
            *outputs++ = side_by_side[i % width * batch->count + i / width];
    }
    nn_floats_free(side_by_side);
    leaves_free(&leaves);
    return true;
}

/* Returns whether the losses, the gradient and the new weights are finite. */
static bool take_step(struct runner *runner, const struct nn_step *step, struct training *training,
                      float *grad)
{
    const size_t parameters = nn_model_parameters(runner->workload->model);

    sum_share(runner, &step->share, training->weights, grad, step->results);
    for (size_t i = 0; i < leaves_in(step->share.count, runner->workload->config.leaf); i++) {
        if (!step->results[i].finite)
            return false;
    }
    runner->backend->engine->update(runner, step, grad, training);
    if (step->hash != NULL)
        *step->hash = nn_hash64(training->weights, parameters * sizeof(float));
    return nn_all_finite(training->weights, parameters);
}

bool host_train(struct runner *runner, struct training *training)
{
    float *grad = must_floats(nn_model_parameters(runner->workload->model));

    training->finite = 0;
    while (training->finite < training->count &&
           take_step(runner, &training->steps[training->finite], training, grad))
        training->finite++;
    nn_floats_free(grad);
    return true;
}
