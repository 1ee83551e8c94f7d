/* SPDX-License-Identifier: MIT */
#include <train/local_steps.h>

#include <train/round_rule.h>
#include <train/update.h>

#include <assert.h>

/* FedProx (Li et al. 2020).  Running statistics are not learned, so they are left out. */
static void add_proximal(const struct local_steps *steps, float factor)
{
    const struct nn_model *model = leaves_config(steps->leaves)->model;

    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = tensor.offset; !tensor.moving && i < tensor.offset + tensor.count; i++)
            steps->gradient[i] += factor * (steps->weights[i] - steps->anchor[i]);
    }
}

static void update(struct local_steps *steps, const struct leaves_work *work)
{
    const struct nn_optim *configured = &leaves_config(steps->leaves)->optim;
    struct nn_optim optim = *configured;

    if (steps->proximal > 0)
        add_proximal(steps, (float)(steps->proximal * work->batch.count));
    optim.lr = nn_optim_rate(&optim, work->step + 1);
    optim.rate = NN_RATE_CONSTANT;
    optim.warmup = 0;
    if (steps->mode)
        round_rule_adapt(steps->mode, configured, work->step, &optim);
    update_apply(steps->leaves, &optim,
                 (struct nn_update){.step = ++steps->age,
                                    .samples = work->batch.count,
                                    .weights = steps->weights,
                                    .grad_sum = steps->gradient,
                                    .state = steps->state});
}

int local_steps_run(struct local_steps *steps, uint64_t samples)
{
    assert(steps->per_steps > 0);
    for (uint64_t used = 0; used < samples && steps->taken < steps->work.steps; steps->taken++) {
        const struct leaves_work work = {.weights = steps->weights,
                                         .step = steps->work.first +
                                                 steps->taken * steps->batches / steps->per_steps,
                                         .epoch = steps->epoch,
                                         .batch = schedule_local(&steps->work, steps->taken)};

        if (!steps->sum.finite || (steps->cancelled && *steps->cancelled))
            break;
        if (leaves_gradient(steps->leaves, work, steps->gradient, &steps->sum) < 0)
            return NN_ENOMEM;
        update(steps, &work);
        used += work.batch.count;
    }
    return 0;
}
