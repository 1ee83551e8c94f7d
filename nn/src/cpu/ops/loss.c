/* SPDX-License-Identifier: MIT */
/* Takes a leaf through the loops of kernels/losses.h, and adds up the losses of its samples. */
#include "loss.h"

#include "../../base/sizes.h"
#include "../../model/orders.h"
#include "../kernels/losses.h"

#include <math.h>

static_assert(LOSS_SAMPLES_MAX % SUBTOTAL_SAMPLES == 0, "a subtotal lies within one call");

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
        r.loss = add_losses(r.loss, losses, outputs.count);
    }
    r.finite = isfinite(r.loss);
    *result = r;
}
