/* SPDX-License-Identifier: MIT */
#include <train/optimizers.h>

#include <assert.h>
#include <math.h>

static_assert((int)BODY_OPTIMIZER_MAX == (int)NN_RMSPROP, "numbers on the wire are those of nn");
static_assert((int)BODY_RATE_MAX == (int)NN_RATE_STEP, "likewise");

struct nn_optim optimizer_of(const struct body_optim *optim, const struct schedule *schedule)
{
    return (struct nn_optim){.kind = (enum nn_optim_kind)optim->optimizer,
                             .lr = optim->lr,
                             .momentum = optim->momentum,
                             .beta1 = optim->beta1,
                             .beta2 = optim->beta2,
                             .epsilon = optim->epsilon,
                             .weight_decay = optim->weight_decay,
                             .clip = optim->clip,
                             .rate = (enum nn_rate)optim->rate,
                             .rate_factor = optim->rate_factor,
                             .rate_every = optim->rate_every,
                             .warmup = optim->warmup,
                             .steps = schedule_epoch_batches(schedule) * schedule->epochs};
}

struct nn_optim optimizer_outer(const struct strategy_settings *settings, double momentum)
{
    const enum nn_optim_kind kind = settings->nesterov ? NN_NESTEROV : NN_MOMENTUM;

    return (struct nn_optim){.kind = momentum > 0 ? kind : NN_SGD,
                             .lr = settings->outer_lr > 0 ? settings->outer_lr : 1,
                             .momentum = momentum,
                             .moving_rate = 1};
}

bool optimizer_is_normalized(const struct nn_optim *optim)
{
    return optim->kind == NN_ADAM || optim->kind == NN_ADAMW || optim->kind == NN_RMSPROP;
}

void optimizer_share_batch(struct nn_optim *optim, uint32_t workers)
{
    optim->lr *= sqrt(workers);
    if (optim->kind == NN_ADAMW) /* whose decay is multiplied by the rate */
        optim->weight_decay /= sqrt(workers);
}

uint32_t optimizer_workers_warmup(uint64_t steps)
{
    enum { STEPS_MAX = 300, PARTS_OF_RUN = 10 };

    return steps / PARTS_OF_RUN < STEPS_MAX ? (uint32_t)(steps / PARTS_OF_RUN) : STEPS_MAX;
}

double optimizer_momentum(const struct nn_optim *optim)
{
    return optim->kind == NN_MOMENTUM || optim->kind == NN_NESTEROV ? optim->momentum : 0;
}

/* By squaring: libm's pow may round differently on another machine. */
double optimizer_moment_bias(double beta, uint64_t steps)
{
    double power = 1;

    for (; steps != 0; steps >>= 1) {
        power *= steps & 1 ? beta : 1;
        beta *= beta;
    }
    return 1 - power;
}

void optimizer_set_age(const struct nn_optim *optim, float *state, size_t parameters, uint64_t age,
                       uint64_t new_age)
{
    const double betas[] = {optim->beta1, optim->beta2};

    if (age == 0 || (optim->kind != NN_ADAM && optim->kind != NN_ADAMW))
        return;
    for (size_t moment = 0; moment < 2; moment++) {
        const float factor = (float)(optimizer_moment_bias(betas[moment], new_age) /
                                     optimizer_moment_bias(betas[moment], age));

        for (size_t i = 0; i < parameters; i++)
            state[moment * parameters + i] *= factor;
    }
}
