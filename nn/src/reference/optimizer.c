/* SPDX-License-Identifier: MIT */
/* The loops of a step over the parameters.  Its factors come from model/optim.h. */
#include "../formulas/update.h"
#include "../model/optim.h"
#include "reference.h"

/* ---------- clipping ---------- */

/* As a sum in lanes, but with 32 of them and in double, where the squares are exact. */
static double sum_of_squares(const float *values, size_t count)
{
    double sums[CLIP_SUMS] = {0};

    for (size_t i = 0; i < count; i++)
        sums[i % CLIP_SUMS] += (double)values[i] * (double)values[i];
    for (size_t half = CLIP_SUMS / 2; half > 0; half /= 2) {
        for (size_t i = 0; i < half; i++)
            sums[i] += sums[i + half];
    }
    return sums[0];
}

static double clip_of(const struct nn_model *model, const struct nn_optim *optim,
                      const struct nn_update *update)
{
    struct stretch stretch;
    double squares = 0.0;

    if (optim->clip <= 0.0)
        return 1.0;
    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch);) {
        if (!stretch.moving)
            squares += sum_of_squares(update->grad_sum + stretch.first, stretch.count);
    }
    return clip_factor(optim, update->samples, squares);
}

/* ---------- the update ---------- */

static void update_one(uint32_t kind, const struct step *step, const struct nn_update *update,
                       size_t parameters, size_t idx)
{
    struct parameter p = {.weight = update->weights[idx]};

    if (step_has_first(kind))
        p.first = update->state[idx];
    if (step_has_second(kind))
        p.second = update->state[parameters + idx];
    p = update_parameter(kind, step, p, update->grad_sum[idx]);
    update->weights[idx] = p.weight;
    if (step_has_first(kind))
        update->state[idx] = p.first;
    if (step_has_second(kind))
        update->state[parameters + idx] = p.second;
}

/* Running statistics take a step of plain SGD with their own rate. */
void reference_update(const struct nn_model *model, const struct nn_optim *optim,
                      const struct nn_update *update)
{
    const struct step_factors factors =
        step_factors(optim, update->step, update->samples, clip_of(model, optim, update));
    const size_t parameters = nn_model_parameters(model);

    for (uint32_t t = 0; t < nn_model_tensors(model); t++) {
        const struct nn_tensor tensor = nn_model_tensor(model, t);

        for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++) {
            if (tensor.moving)
                update_one(STEP_SGD, &factors.moving, update, parameters, i);
            else
                update_one(optim->kind, &factors.trained, update, parameters, i);
        }
    }
}
