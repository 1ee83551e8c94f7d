/* SPDX-License-Identifier: MIT */
/* Optimizers with PyTorch's formulas. */
#include "optim.h"

#include "../base/elementary.h"
#include "../formulas/clip.h"

#include <assert.h>
#include <float.h>

/* Beside a beta2 a beta1 of 0 is meant; so are those of momentum, weight_decay and clip. */
static struct nn_optim with_defaults(struct nn_optim optim)
{
    if (optim.beta2 == 0.0) {
        optim.beta1 = optim.beta1 == 0.0 ? 0.9 : optim.beta1;
        optim.beta2 = optim.kind == NN_RMSPROP ? 0.99 : 0.999;
    }
    if (optim.epsilon == 0.0)
        optim.epsilon = 1e-8;
    if (optim.moving_rate == 0.0)
        optim.moving_rate = 0.1;
    if (optim.rate_factor == 0.0)
        optim.rate_factor = 0.1;
    return optim;
}

uint32_t nn_optim_vectors(const struct nn_optim *optim)
{
    switch (optim->kind) {
    case NN_SGD:
        return 0;
    case NN_MOMENTUM:
    case NN_NESTEROV:
    case NN_RMSPROP:
        return 1;
    case NN_ADAM:
    case NN_ADAMW:
        return 2;
    }
    assert(false);
    return 0;
}

/* By squaring: libm's pow may round differently in another version. */
static double power(double base, uint64_t exponent)
{
    double result = 1.0;

    for (; exponent != 0; exponent >>= 1) {
        if (exponent & 1)
            result *= base;
        base *= base;
    }
    return result;
}

/* From 1 to (almost) -1 in `whole` steps. */
static double half_cosine(uint64_t done, uint64_t whole)
{
    double sine, cosine;

    elementary_sincos((double)done / (2.0 * (double)whole), &sine, &cosine);
    return cosine;
}

double nn_optim_rate(const struct nn_optim *optim, uint64_t step)
{
    uint64_t done, whole;

    assert(step >= 1);
    if (step <= optim->warmup)
        return optim->lr * ((double)step / (double)optim->warmup);
    done = step - optim->warmup - 1;
    whole = optim->steps - optim->warmup;
    switch (optim->rate) {
    case NN_RATE_CONSTANT:
        break;
    case NN_RATE_LINEAR:
        assert(step <= optim->steps);
        return optim->lr * ((double)(whole - done) / (double)whole);
    case NN_RATE_COSINE:
        assert(step <= optim->steps);
        return optim->lr * (0.5 + 0.5 * half_cosine(done, whole));
    case NN_RATE_STEP:
        if (optim->rate_every == 0)
            break;
        return optim->lr * power(with_defaults(*optim).rate_factor, done / optim->rate_every);
    }
    return optim->lr;
}

/* ---------- stretches of the vector ---------- */

bool next_stretch(const struct nn_model *model, uint32_t *idx, struct stretch *out)
{
    const uint32_t tensors = nn_model_tensors(model);
    struct nn_tensor tensor;

    if (*idx == tensors)
        return false;
    tensor = nn_model_tensor(model, *idx);
    *out = (struct stretch){.first = tensor.offset, .moving = tensor.moving};
    do {
        out->count += tensor.count;
        if (++*idx == tensors)
            break;
        tensor = nn_model_tensor(model, *idx);
    } while (tensor.moving == out->moving);
    return true;
}

/* ---------- clipping ---------- */

double clip_factor(const struct nn_optim *optim, uint64_t samples, double squares)
{
    return shortening(optim->clip, samples, squares);
}

float gradient_scale(uint64_t samples, double clip)
{
    return scale_of_mean(samples, clip);
}

/*
 * The squares are exact and not negative, so a sum in which no term passes through more than n
 * additions is within n * DBL_EPSILON / 2 of the true one (Higham, Accuracy and Stability of
 * Numerical Algorithms, section 4.2).  Both sums have that error.
 */
double squares_relative_error(const struct nn_model *model, size_t additions)
{
    /* The last term covers the tree of the sums, and the rounding of the bounds themselves. */
    const size_t serial =
        nn_model_parameters(model) / CLIP_SUMS + nn_model_tensors(model) + CLIP_SUMS;

    return (double)(serial + additions) * DBL_EPSILON;
}

/* ---------- one step ---------- */

/* Adam's moments start at zero, so they are too small by 1 - beta^steps at first.  That belongs to
 * mean / (sqrt(square) + epsilon); here it is in the factors around it. */
static void correct_moments(const struct nn_optim *optim, uint64_t steps, double rate,
                            struct step *out)
{
    double mean = 1.0 - power(optim->beta1, steps);
    double root = __builtin_sqrt(1.0 - power(optim->beta2, steps));

    out->rate = (float)(rate * root / mean);
    out->epsilon = (float)(optim->epsilon * root);
}

static struct step step_of(const struct nn_optim *optim, uint64_t step, float scale)
{
    const bool decoupled = optim->kind == NN_ADAMW;
    const double rate = nn_optim_rate(optim, step);
    struct step out = {.scale = scale,
                       .decay = decoupled ? 0.0f : (float)optim->weight_decay,
                       .shrink = decoupled ? (float)(rate * optim->weight_decay) : 0.0f,
                       .rate = (float)rate,
                       .momentum = (float)optim->momentum,
                       .beta1 = (float)optim->beta1,
                       .rest1 = (float)(1.0 - optim->beta1),
                       .beta2 = (float)optim->beta2,
                       .rest2 = (float)(1.0 - optim->beta2),
                       .epsilon = (float)optim->epsilon};

    if (optim->kind == NN_ADAM || optim->kind == NN_ADAMW)
        correct_moments(optim, step - optim->reset, rate, &out);
    return out;
}

struct step_factors step_factors(const struct nn_optim *optim, uint64_t step, uint64_t samples,
                                 double clip)
{
    const struct nn_optim full = with_defaults(*optim);

    assert(step > full.reset);
    assert(samples >= 1);
    return (struct step_factors){
        .trained = step_of(&full, step, gradient_scale(samples, clip)),
        .moving = {.scale = gradient_scale(samples, 1.0), .rate = (float)full.moving_rate}};
}
