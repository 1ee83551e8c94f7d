/* SPDX-License-Identifier: MIT */
#include <train/replica.h>

#include <cluster/util/text.h>
#include <train/rounds.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct replica {
    struct replica_config config;
    size_t parameters;
    struct leaves *leaves;
    float *before;
    float *state;
    float *gradients[TREE_PARTS_MAX];
};

int replica_open(struct replica **out, const struct replica_config *config, struct nn_error *error)
{
    const size_t parameters = nn_model_parameters(config->leaves.model);
    const size_t vectors = 1 + (size_t)nn_optim_vectors(&config->update) + config->keeps_best;
    struct replica *replica = calloc(1, sizeof *replica);

    if (!replica)
        goto out;
    replica->config = *config;
    replica->parameters = parameters;
    replica->state = nn_floats(vectors * parameters);
    replica->gradients[0] = nn_floats(parameters);
    replica->before = nn_floats(parameters);
    if (!replica->state || !replica->gradients[0] || !replica->before)
        goto out;
    if (leaves_open(&replica->leaves, &config->leaves, error) < 0)
        goto out;
    *out = replica;
    return 0;
out:
    memset(error, 0, sizeof *error);
    text_format(error->text, sizeof error->text,
                "not enough memory to train %zu parameters with leaves of %u samples in %u threads",
                parameters, config->leaves.schedule.leaf, config->leaves.threads);
    replica_free(replica);
    return NN_ENOMEM;
}

void replica_free(struct replica *replica)
{
    if (!replica)
        return;
    leaves_free(replica->leaves);
    nn_floats_free(replica->before);
    for (size_t part = 0; part < TREE_PARTS_MAX; part++)
        nn_floats_free(replica->gradients[part]);
    nn_floats_free(replica->state);
    free(replica);
}

float *replica_state(struct replica *replica)
{
    return replica->state;
}

uint32_t replica_buckets(const struct replica *replica, struct bucket out[REPLICA_BUCKETS_MAX])
{
    out[0] = (struct bucket){0, replica->parameters};
    return 1;
}

float *replica_gradient(const struct replica *replica, size_t part)
{
    assert(part < TREE_PARTS_MAX);
    return replica->gradients[part];
}

int replica_compute(struct replica *replica, const struct replica_work *work, uint32_t bucket,
                    struct leaves_sum sums[TREE_PARTS_MAX])
{
    const struct schedule_step at = schedule_step(&replica->config.leaves.schedule, work->step);
    struct span parts[TREE_PARTS_MAX];
    const size_t count = tree_parts(at.leaves, work->share, parts);

    assert(bucket == 0);
    nn_thread_init();
    for (size_t i = 0; i < count; i++) {
        if (!replica->gradients[i])
            replica->gradients[i] = nn_floats(replica->parameters);
        if (!replica->gradients[i])
            return NN_ENOMEM;
        leaves_gradient(replica->leaves, replica->state, work->step, parts[i],
                        replica->gradients[i], &sums[i]);
    }
    return 0;
}

bool replica_apply(struct replica *replica, uint64_t step, char bad[NN_NAME_MAX])
{
    const struct leaves_config *config = &replica->config.leaves;

    nn_thread_init();
    memcpy(replica->before, replica->state, replica->parameters * sizeof(float));
    nn_optim_apply(&replica->config.update, config->model, step + 1,
                   schedule_step(&config->schedule, step).slice.count, replica->state,
                   replica->gradients[0], replica->state + replica->parameters);
    for (uint32_t i = 0; i < nn_model_tensors(config->model); i++) {
        const struct nn_tensor tensor = nn_model_tensor(config->model, i);

        if (!nn_all_finite(replica->state + tensor.offset, tensor.count)) {
            memcpy(bad, tensor.name, NN_NAME_MAX);
            memcpy(replica->state, replica->before, replica->parameters * sizeof(float));
            return false;
        }
    }
    return true;
}

void replica_evaluate(struct replica *replica, struct span span, struct nn_result *results)
{
    nn_thread_init();
    leaves_evaluate(replica->leaves, replica->state, span, results);
}

void replica_rehearse(struct replica *replica)
{
    nn_thread_init();
    leaves_rehearse(replica->leaves, replica->state);
}
