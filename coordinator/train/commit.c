/* SPDX-License-Identifier: MIT */
#include <coordinator/train/commit.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

struct committer {
    const struct nn_model *model;
    size_t parameters;
    struct nn_optim optim;
    float *grad;
    float *state;
};

int committer_open(struct committer **out, const struct nn_model *model,
                   const struct nn_optim *optim)
{
    struct committer *committer = calloc(1, sizeof *committer);
    const size_t parameters = nn_model_parameters(model);

    if (!committer)
        return NN_ENOMEM;
    committer->model = model;
    committer->parameters = parameters;
    committer->optim = *optim;
    committer->grad = nn_floats(parameters);
    committer->state = nn_floats(parameters * nn_optim_vectors(optim) + 1);
    if (!committer->grad || !committer->state) {
        committer_free(committer);
        return NN_ENOMEM;
    }
    *out = committer;
    return 0;
}

void committer_free(struct committer *committer)
{
    if (!committer)
        return;
    nn_floats_free(committer->grad);
    nn_floats_free(committer->state);
    free(committer);
}

float *committer_state(struct committer *committer)
{
    return committer->state;
}

void commit_complain(const struct complaint *complaint, char *out, size_t cap)
{
    const uint32_t layer = (uint32_t)(complaint->bad >> 32);

    text_format(out, cap, "step %" PRIu64 ": loss or gradient is not finite (%s, %s %" PRIu32,
                complaint->step, complaint->by, complaint->piece, (uint32_t)complaint->bad);
    if (layer > 0)
        text_append(out, cap, ", layers[%" PRIu32 "]", layer - 1);
    text_append(out, cap, "): lower train.optimizer.lr, look at the data");
}

static const struct partial *first_bad(const struct committer *committer,
                                       const struct commit *commit)
{
    for (size_t i = 0; i < commit->partials_count; i++)
        if (!nn_all_finite(commit->partials[i].floats, committer->parameters))
            return &commit->partials[i];
    return NULL;
}

static void name_bad(const struct committer *committer, struct commit *commit)
{
    for (uint32_t i = 0; i < nn_model_tensors(committer->model) && !commit->bad[0]; i++) {
        const struct nn_tensor tensor = nn_model_tensor(committer->model, i);

        if (!nn_all_finite(commit->next + tensor.offset, tensor.count))
            memcpy(commit->bad, tensor.name, sizeof commit->bad);
    }
}

static const float *gradient_of(struct committer *committer, const struct commit *commit)
{
    /* One node computed the whole tree: its sum is the sum. */
    if (commit->partials_count == 1)
        return commit->partials[0].floats;
    tree_sum(commit->leaves, commit->partials, commit->partials_count, 0, committer->parameters,
             committer->grad);
    return committer->grad;
}

void commit_run(struct committer *committer, struct commit *commit)
{
    size_t count = committer->parameters;
    const float *grad;

    assert(tree_covered(commit->leaves, commit->partials, commit->partials_count));
    assert(commit->next != commit->weights);
    nn_thread_init();
    commit->loss = tree_sum_loss(commit->leaves, commit->partials, commit->partials_count) /
                   (double)commit->samples;
    grad = gradient_of(committer, commit);
    memcpy(commit->next, commit->weights, count * sizeof *commit->next);
    nn_optim_apply(&committer->optim, committer->model, commit->step + 1, commit->samples,
                   commit->next, grad, committer->state);
    commit->finite = isfinite(commit->loss) && nn_all_finite(commit->next, count);
    commit->culprit = NULL;
    commit->bad[0] = '\0';
    if (!commit->finite) {
        commit->culprit = first_bad(committer, commit);
        name_bad(committer, commit);
    }
    nn_weights_hash(commit->next, count, commit->hash);
}

void commit_say_not_finite(const struct commit *commit, char *out, size_t cap)
{
    text_format(out, cap, "step %" PRIu64 ": the new weights are not finite (", commit->step);
    if (commit->bad[0])
        text_append(out, cap, "%s, ", commit->bad);
    text_append(out, cap, "loss %g)", commit->loss);
}
