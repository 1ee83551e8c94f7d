/* SPDX-License-Identifier: MIT */
/* An optimizer's step over vectors in the CPU's memory.  Its factors come from model/optim.h. */
#include "../base/sizes.h"
#include "../model/optim.h"
#include "kernels/steps.h"
#include "nn/internal/shared_update.h"

#include <assert.h>
#include <math.h>

static_assert((int)STEPS_DOT_SUMS == CLIP_SUMS, "`dot` has the order of the serial sum");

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

/* Parts add the squares in a different order than nn_optim_clip, and so round differently.  Where
 * that might change the step, the sum is repeated serially. */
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
    const double error = squares * squares_relative_error(model, CLIP_PARTS_MAX);
    const double largest = clip_factor(optim, update->samples, squares - error);
    const double least = clip_factor(optim, update->samples, squares + error);

    if (isfinite(squares) &&
        gradient_scale(update->samples, largest) == gradient_scale(update->samples, least))
        return largest;
    return nn_optim_clip(optim, model, update->samples, update->grad_sum);
}

/* ---------- one step ---------- */

/* Reads the gradient from `grad`, and saves the old weights in update->grad_sum if that is set. */
static bool apply(const struct nn_optim *optim, const struct nn_model *model,
                  const struct nn_update *update, const float *grad)
{
    const struct step_factors factors =
        step_factors(optim, update->step, update->samples, update->clip);
    const size_t parameters = nn_model_parameters(model),
                 parts = optim->parts > 0 ? optim->parts : 1;
    const size_t from = parameters * optim->part / parts,
                 to = parameters * (optim->part + 1) / parts;
    const uint32_t vectors = nn_optim_vectors(optim);
    struct stretch stretch;
    bool finite = true;

    assert(optim->part < parts);
    assert(update->state != NULL || vectors == 0);
    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch);) {
        const size_t end = size_min(stretch.first + stretch.count, to);
        const enum nn_optim_kind kind = stretch.moving ? NN_SGD : optim->kind;
        const struct step *step = stretch.moving ? &factors.moving : &factors.trained;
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
