/* SPDX-License-Identifier: MIT */
#include <train/local_steps.h>

#include <train/backends/backends.h>
#include <train/optimizers.h>
#include <train/round_rule.h>

#include <assert.h>

/* The step that follows the next one by `ahead`. */
static struct series_step plan_step(const struct local_steps *steps,
                                    const struct nn_optim *configured, uint32_t ahead)
{
    const uint32_t idx = steps->taken + ahead;
    struct series_step step = {.step = steps->work.first + idx * steps->batches / steps->per_steps,
                               .epoch = steps->epoch,
                               .batch = schedule_local(&steps->work, idx),
                               .optim = *configured,
                               .number = steps->age + ahead + 1};

    if (steps->sharers > 0)
        optimizer_share_batch(&step.optim, steps->sharers);
    step.optim.lr = nn_optim_rate(&step.optim, step.step + 1);
    step.optim.rate = NN_RATE_CONSTANT;
    step.optim.warmup = 0;
    if (steps->mode)
        round_rule_adapt(steps->mode, configured, step.step, &step.optim);
    return step;
}

/* At least one step, and no more once they have so many samples. */
static struct series plan_series(struct local_steps *steps, const struct backends *backends,
                                 uint64_t samples)
{
    const uint32_t most = backends_series_max(backends), left = steps->work.steps - steps->taken;
    struct series series = {.weights = steps->weights,
                            .state = steps->state,
                            .tag = &steps->tag,
                            .gradient = steps->gradient,
                            .steps = backends->steps};
    uint64_t planned = 0;

    do {
        series.steps[series.count] =
            plan_step(steps, &backends_config(backends)->optim, series.count);
        planned += series.steps[series.count++].batch.count;
    } while (series.count < most && series.count < left && planned < samples);
    return series;
}

int local_steps_run(struct local_steps *steps, struct backends *backends, uint64_t samples)
{
    assert(steps->per_steps > 0);
    for (uint64_t used = 0; used < samples && steps->taken < steps->work.steps;) {
        if (!steps->sum.finite)
            break;
        const struct series series = plan_series(steps, backends, samples - used);
        uint32_t taken;

        if (backends_train(backends, &series, &taken) < 0)
            return NN_ENOMEM;
        for (uint32_t i = 0; i < taken; i++) {
            leaves_sum_add_batch(&steps->sum, series.steps[i].sum);
            used += series.steps[i].batch.count;
        }
        steps->taken += taken;
        steps->age += taken;
    }
    return 0;
}
