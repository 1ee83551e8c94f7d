/* SPDX-License-Identifier: MIT */
/* Takes a leaf through the loops of kernels/losses.h, and adds up the losses of its samples. */
#include "loss.h"

#include "../../base/sizes.h"
#include "../kernels/losses.h"

#include <math.h>

enum { SUBTOTAL_SAMPLES = 16 }; /* are added up first; the bits of the loss depend on that */

static_assert(LOSS_SAMPLES_MAX % SUBTOTAL_SAMPLES == 0, "a subtotal lies within one call");

static void add_losses(double *total, const double *losses, size_t count)
{
    for (size_t first = 0; first < count; first += SUBTOTAL_SAMPLES) {
        double subtotal = 0.0;

        for (size_t i = first; i < size_min(first + SUBTOTAL_SAMPLES, count); i++)
            subtotal += losses[i];
        *total += subtotal;
    }
}

void loss_gradient(const struct nn_loss *loss, const struct loss_input *input,
                   struct nn_result *result)
{
    struct nn_result r = {.count = input->count};

    for (size_t first = 0; first < input->count; first += LOSS_SAMPLES_MAX) {
        const struct outputs outputs = {.classes = input->classes,
                                        .count = size_min(input->count - first, LOSS_SAMPLES_MAX),
                                        .stride = input->count,
                                        .output = input->output + first,
                                        .result = input->delta + first,
                                        .labels = input->targets ? NULL : input->labels + first,
                                        .targets = input->targets ? input->targets + first : NULL,
                                        .class_weights = input->class_weights};
        double losses[LOSS_SAMPLES_MAX];

        r.correct += losses_best()->gradient(loss, &outputs, losses);
        add_losses(&r.loss, losses, outputs.count);
    }
    r.finite = isfinite(r.loss);
    *result = r;
}
