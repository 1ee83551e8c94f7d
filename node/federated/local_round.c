/* SPDX-License-Identifier: MIT */
#include <node/federated/local_round.h>

#include <math.h>
#include <string.h>

/* The norm of the gradient times the rate, at a site that repeats its samples. */
static const double step_max = 1;

/* A correction lets a site's own gradient be far larger than the change that the sum allows.  A
 * gradient that is derived from the change is therefore sent in a unit that is this much larger.
 * A small clip does not make the gradients smaller, so below this one the unit grows. */
enum { DERIVED_UNIT = 256, DERIVED_CLIP_MIN = 8 };

static size_t parameter_count(const struct local_round *local)
{
    return nn_model_parameters(replica_settings(local->replica)->model);
}

static size_t state_floats(const struct local_round *local)
{
    return parameter_count(local) * nn_optim_vectors(&replica_settings(local->replica)->optim);
}

int local_round_open(struct local_round *local, struct replica *replica)
{
    local->replica = replica;
    local->mean_factor = 1;
    local->weights = nn_floats(parameter_count(local));
    local->gradient = nn_floats(parameter_count(local));
    local->state = nn_floats(state_floats(local) + 1);
    local->mean_gradient = nn_floats(parameter_count(local));
    local->correction = nn_floats(parameter_count(local));
    local->velocity = nn_floats(parameter_count(local));
    const bool has_memory = local->weights && local->gradient && local->state &&
                            local->mean_gradient && local->correction && local->velocity;

    return has_memory ? 0 : NN_ENOMEM;
}

void local_round_close(struct local_round *local)
{
    nn_floats_free(local->weights);
    nn_floats_free(local->gradient);
    nn_floats_free(local->state);
    nn_floats_free(local->mean_gradient);
    nn_floats_free(local->correction);
    nn_floats_free(local->velocity);
    *local = (struct local_round){.replica = NULL};
}

/* Adds a batch's gradient to the mean, and then gives it the correction and the proximal term of
 * FedProx (Li et al. 2020).  Running statistics are not learned, so they are left out. */
static void correct_gradient(struct local_round *local, const struct local_round_work *work,
                             uint32_t samples)
{
    const struct nn_model *model = replica_settings(local->replica)->model;
    const float share = (float)(1 / ((double)work->steps * samples));
    const float count = (float)samples, pull = (float)(work->proximal * samples);
    const float *start = work->weights, *weights = local->weights, *correction = local->correction;
    float *restrict gradient = local->gradient, *restrict mean = local->mean_gradient;

    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        if (tensor.moving)
            continue;
        for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++) {
            mean[i] += share * gradient[i];
            gradient[i] += count * correction[i] + pull * (weights[i] - start[i]);
        }
    }
}

/* A site that repeats a few unusual samples can diverge at a rate that suits the pooled data. */
static void limit_step(struct local_round *local, double lr, uint32_t samples)
{
    const struct nn_model *model = replica_settings(local->replica)->model;
    float *gradient = local->gradient;
    double squares = 0;

    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = tensor.offset; !tensor.moving && i < tensor.offset + tensor.count; i++)
            squares += (double)gradient[i] * (double)gradient[i];
    }
    const double length = lr * sqrt(squares) / samples;

    if (length <= step_max)
        return;
    const float kept = (float)(step_max / length);

    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = tensor.offset; !tensor.moving && i < tensor.offset + tensor.count; i++)
            gradient[i] *= kept;
    }
}

/* The optimizer of the round's step `idx`, with the rate of that place in the run. */
static struct nn_optim optimizer_at(const struct local_round *local,
                                    const struct local_round_work *work, uint64_t idx)
{
    struct nn_optim optim = replica_settings(local->replica)->optim;

    optim.steps = work->rounds * work->steps;
    optim.rate_every *= work->steps * work->plan.parts;
    optim.lr = nn_optim_rate(&optim, work->round * work->steps + idx + 1);
    optim.rate = NN_RATE_CONSTANT;
    optim.warmup = 0;
    return optim;
}

static int take_step(struct local_round *local, const struct local_round_work *work, uint64_t idx,
                     struct leaves_sum *sum)
{
    const uint64_t pass = idx / work->pass.steps;
    const uint64_t passes_begun = (work->steps + work->pass.steps - 1) / work->pass.steps;
    /* Each pass of each attempt at a round shuffles as a different epoch. */
    const uint64_t epoch = (work->reshuffles * work->rounds + work->round) * passes_begun + pass;
    const struct leaves_work batch = {
        .weights = local->weights,
        .step = work->round * work->steps + idx,
        .epoch = (uint32_t)epoch,
        .batch = schedule_local(&work->pass, (uint32_t)(idx % work->pass.steps))};
    struct nn_optim optim = optimizer_at(local, work, idx);
    const struct nn_update update = {.step = ++local->state_steps,
                                     .samples = batch.batch.count,
                                     .weights = local->weights,
                                     .grad_sum = local->gradient,
                                     .state = local->state};
    struct leaves_sum uncounted = {.finite = true};

    /* RMSProp has no correction of bias, and its large first steps would upset a trained model. */
    if (optim.kind == NN_RMSPROP && local->has_late_state)
        optim.lr *= sqrt(1 - pow(optim.beta2, (double)local->state_steps));
    if (replica_batch_gradient(local->replica, batch, local->gradient,
                               pass < work->passes ? sum : &uncounted) < 0)
        return NN_ENOMEM;
    correct_gradient(local, work, batch.batch.count);
    if (passes_begun > work->passes)
        limit_step(local, optim.lr, batch.batch.count);
    sum->finite = sum->finite && uncounted.finite && replica_update(local->replica, &optim, update);
    return 0;
}

static double momentum_of(const struct local_round *local)
{
    const struct nn_optim *optim = &replica_settings(local->replica)->optim;

    return optim->kind == NN_MOMENTUM || optim->kind == NN_NESTEROV ? optim->momentum : 0;
}

/* How far the round's steps move a weight with this first velocity and a constant gradient.  0: the
 * optimizer is not linear in the gradients. */
static double change_by(const struct local_round *local, const struct local_round_work *work,
                        double velocity, double gradient)
{
    const enum nn_optim_kind kind = replica_settings(local->replica)->optim.kind;
    const double momentum = momentum_of(local);
    double change = 0;

    if (kind != NN_SGD && kind != NN_MOMENTUM && kind != NN_NESTEROV)
        return 0;
    for (uint64_t idx = 0; idx < work->steps; idx++) {
        velocity = momentum * velocity + gradient;
        const double step = kind == NN_NESTEROV ? gradient + momentum * velocity : velocity;

        change += optimizer_at(local, work, idx).lr * step;
    }
    return change;
}

static float limited(float value, float most)
{
    return fminf(fmaxf(value, -most), most);
}

/* The corrections of all sites cancel only if each subtracts what it has sent. */
static void limit_mean(struct local_round *local, const struct local_round_work *work)
{
    const float most = (float)local_round_mean_max(&work->plan);
    const size_t count = parameter_count(local);

    local->mean_factor = 1;
    for (size_t i = 0; i < count; i++)
        local->mean_gradient[i] = limited(local->mean_gradient[i], most);
}

static float derived_factor(const struct federated_plan *plan, float unit)
{
    return (float)((double)unit / DERIVED_UNIT * fmin(plan->clip / DERIVED_CLIP_MIN, 1));
}

/* false: a value exceeds the range of the sum.  Limiting it would single out this site. */
static bool derive_mean(struct local_round *local, const struct local_round_work *work, float unit)
{
    const struct nn_model *model = replica_settings(local->replica)->model;
    const float clip = (float)work->plan.clip, most = (float)local_round_mean_max(&work->plan);
    const float coasting = (float)change_by(local, work, 1, 0);
    bool fits = true;

    local->mean_factor = derived_factor(&work->plan, unit);
    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = tensor.offset; !tensor.moving && i < tensor.offset + tensor.count; i++) {
            const float change = limited(work->weights[i] - local->weights[i], clip);

            local->mean_gradient[i] =
                (change - coasting * local->velocity[i]) / unit - local->correction[i];
            fits = fits && fabsf(local->mean_factor * local->mean_gradient[i]) <= most;
        }
    }
    return fits;
}

double local_round_mean_max(const struct federated_plan *plan)
{
    return plan->clip / 2;
}

int local_round_train(struct local_round *local, const struct local_round_work *work, float *values,
                      struct leaves_sum *sum)
{
    const size_t count = parameter_count(local);

    memcpy(local->weights, work->weights, count * sizeof(float));
    if (!work->plan.keeps_correction || work->restarts_optimizer) {
        memset(local->state, 0, state_floats(local) * sizeof(float));
        memset(local->velocity, 0, count * sizeof(float));
        local->state_steps = 0;
        local->has_late_state = work->round > 0 && !work->restarts_optimizer;
    }
    if (momentum_of(local) > 0)
        memcpy(local->state, local->velocity, count * sizeof(float));
    local->last_steps = work->steps;
    memset(local->mean_gradient, 0, count * sizeof(float));
    if (!work->plan.keeps_correction)
        memset(local->correction, 0, count * sizeof(float));
    *sum = (struct leaves_sum){.finite = true};
    for (uint64_t idx = 0; idx < work->steps && sum->finite && !*work->cancelled; idx++) {
        if (take_step(local, work, idx, sum) < 0)
            return NN_ENOMEM;
    }
    const float unit = (float)change_by(local, work, 0, 1);

    if (isnormal(derived_factor(&work->plan, unit)))
        sum->finite = derive_mean(local, work, unit) && sum->finite;
    else
        limit_mean(local, work);
    for (size_t i = 0; i < count; i++) {
        values[i] = (float)sum->samples * (work->weights[i] - local->weights[i]);
        values[count + i] = (float)sum->samples * (local->mean_factor * local->mean_gradient[i]);
    }
    sum->finite = sum->finite && nn_all_finite(values, 2 * count);
    return 0;
}

void local_round_correct(struct local_round *local, const float *pooled)
{
    const size_t count = parameter_count(local);
    const double momentum = momentum_of(local);
    double kept = 1, gain = 0;

    for (uint64_t idx = 0; momentum > 0 && idx < local->last_steps; idx++) {
        kept *= momentum;
        gain = momentum * gain + 1;
    }
    for (size_t i = 0; i < count; i++) {
        const float gradient = pooled[i] / local->mean_factor;

        local->correction[i] = gradient - local->mean_gradient[i];
        local->velocity[i] = (float)kept * local->velocity[i] + (float)gain * gradient;
    }
}
