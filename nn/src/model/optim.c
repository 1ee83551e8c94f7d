/* SPDX-License-Identifier: MIT */
/*
 * Optimisers with PyTorch's formulas.  All that depends on the step alone is computed here in
 * double and rounded once; the loops over the parameters live in steps.c.
 */
#include "../base/elementary.h"
#include "../base/sizes.h"
#include "../cpu/kernels/steps.h"
#include "nn/internal/shared_update.h"

#include <assert.h>
#include <float.h>
#include <math.h>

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

/* Tensors side by side that are alike: a model without moving ones is a single stretch. */
struct stretch {
    size_t first, count;
    bool moving;
};

/* The one that begins with tensor *idx, which becomes the first behind it; false: there is none. */
static bool next_stretch(const struct nn_model *model, uint32_t *idx, struct stretch *out)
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

/* Of the gradient's values first ... end - 1, without those of moving tensors. */
static double sum_of_squares(const struct nn_model *model, const float *grad_sum, size_t first,
                             size_t end)
{
    struct stretch stretch;
    double squares = 0.0;

    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch);) {
        const size_t from = size_max(stretch.first, first);
        const size_t to = size_min(stretch.first + stretch.count, end);

        if (!stretch.moving && from < to)
            squares += steps_best()->dot(grad_sum + from, grad_sum + from, to - from);
    }
    return squares;
}

/* It never rises with `squares`. */
static double clip_factor(const struct nn_optim *optim, uint64_t samples, double squares)
{
    const double norm = __builtin_sqrt(squares) / (double)samples;

    return norm > optim->clip ? optim->clip / norm : 1.0;
}

/* The factor that shortens a gradient that is too long.  One that is not finite makes weights that
 * are not, and whoever applied it sees them. */
double nn_optim_clip(const struct nn_optim *optim, const struct nn_model *model, uint64_t samples,
                     const float *grad_sum)
{
    if (optim->clip <= 0.0)
        return 1.0;
    return clip_factor(optim, samples,
                       sum_of_squares(model, grad_sum, 0, nn_model_parameters(model)));
}

/* A step uses the factor only through this value. */
static float gradient_scale(uint64_t samples, double clip)
{
    return (float)(1.0 / (double)samples * clip);
}

enum { CLIP_PARTS_MAX = 256, CLIP_PART_FLOATS_MIN = 32768 };

struct clip_loop {
    const struct nn_model *model;
    const float *grad_sum;
    size_t parts;
    double squares[CLIP_PARTS_MAX];
};

static void clip_part(void *arg, uint32_t part, uint32_t thread)
{
    struct clip_loop *loop = arg;
    const size_t count = nn_model_parameters(loop->model);

    (void)thread;
    loop->squares[part] = sum_of_squares(loop->model, loop->grad_sum, count * part / loop->parts,
                                         count * (part + 1) / loop->parts);
}

/*
 * Parts add the squares in a different order than nn_optim_clip, and so round differently.  The
 * squares are exact and not negative, so a sum in which no term passes through more than n
 * additions is within n * DBL_EPSILON / 2 of the true one (Higham, Accuracy and Stability of
 * Numerical Algorithms, section 4.2).  That bounds the serial sum.  If both bounds round to the
 * same gradient_scale, so does every value between them.  Otherwise the sum is repeated serially.
 */
double nn_optim_clip_shared(const struct nn_optim *optim, const struct nn_model *model,
                            const struct nn_update *update, const struct nn_pool_config *threads)
{
    const size_t count = nn_model_parameters(model),
                 available = threads->available(threads->context);
    const size_t parts =
        size_min(size_min(count / CLIP_PART_FLOATS_MIN, 2 * available), CLIP_PARTS_MAX);

    if (optim->clip <= 0.0 || available == 1 || parts <= 1)
        return nn_optim_clip(optim, model, update->samples, update->grad_sum);
    struct clip_loop loop = {.model = model, .grad_sum = update->grad_sum, .parts = parts};
    double squares = 0.0;

    threads->run(threads->context, (uint32_t)parts, clip_part, &loop);
    for (size_t i = 0; i < parts; i++)
        squares += loop.squares[i];
    /* The last term covers the sum of the lanes, and the rounding of the bounds themselves. */
    const size_t additions =
        count / STEPS_DOT_SUMS + nn_model_tensors(model) + CLIP_PARTS_MAX + STEPS_DOT_SUMS;
    const double error = squares * (double)additions * DBL_EPSILON;
    const double largest = clip_factor(optim, update->samples, squares - error);
    const double least = clip_factor(optim, update->samples, squares + error);

    if (isfinite(squares) &&
        gradient_scale(update->samples, largest) == gradient_scale(update->samples, least))
        return largest;
    return nn_optim_clip(optim, model, update->samples, update->grad_sum);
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

/* Reads the gradient from `grad`, and saves the old weights in update->grad_sum if that is set. */
static bool apply(const struct nn_optim *optim, const struct nn_model *model,
                  const struct nn_update *update, const float *grad)
{
    const struct nn_optim full = with_defaults(*optim);
    const double mean = 1.0 / (double)update->samples;
    const struct step towards = {.scale = (float)mean, .rate = (float)full.moving_rate};
    const size_t parameters = nn_model_parameters(model), parts = full.parts > 0 ? full.parts : 1;
    const size_t from = parameters * full.part / parts, to = parameters * (full.part + 1) / parts;
    const uint32_t vectors = nn_optim_vectors(optim);
    struct stretch stretch;
    bool finite = true;

    assert(update->step > full.reset);
    assert(update->samples >= 1);
    assert(full.part < parts);
    assert(update->state != NULL || vectors == 0);
    const struct step usual =
        step_of(&full, update->step, gradient_scale(update->samples, update->clip));
    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch);) {
        const size_t end = size_min(stretch.first + stretch.count, to);
        const enum nn_optim_kind kind = stretch.moving ? NN_SGD : full.kind;
        const struct step *step = stretch.moving ? &towards : &usual;
        const size_t at = stretch.first > from ? stretch.first : from;
        const struct step_vectors part = {.weights = update->weights + at,
                                          .gradient = grad + at,
                                          .first = vectors > 0 ? update->state + at : NULL,
                                          .second =
                                              vectors > 1 ? update->state + parameters + at : NULL,
                                          .old = update->grad_sum ? update->grad_sum + at : NULL};

        if (at < end)
            finite &= steps_best()->update(kind, step, part, end - at);
    }
    return finite;
}

/* NOLINTNEXTLINE(readability-function-size): seven arguments, as in the public header. */
void nn_optim_apply(const struct nn_optim *optim, const struct nn_model *model, uint64_t step,
                    uint64_t samples, float *weights, const float *grad_sum, float *state)
{
    apply(optim, model,
          &(struct nn_update){.step = step,
                              .samples = samples,
                              .clip = nn_optim_clip(optim, model, samples, grad_sum),
                              .weights = weights,
                              .state = state},
          grad_sum);
}

void nn_optim_apply_clipped(const struct nn_optim *optim, const struct nn_model *model,
                            const struct nn_update *update)
{
    struct nn_update without_saving = *update;

    without_saving.grad_sum = NULL;
    apply(optim, model, &without_saving, update->grad_sum);
}

bool nn_optim_try(const struct nn_optim *optim, const struct nn_model *model,
                  const struct nn_update *update)
{
    assert(update->grad_sum != NULL);
    return apply(optim, model, update, update->grad_sum);
}
