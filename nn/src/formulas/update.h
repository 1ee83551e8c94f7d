/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_UPDATE_H
#define NN_SRC_FORMULAS_UPDATE_H

/* One step of an optimizer for one parameter, with PyTorch's formulas. */
#include "scalar.h"
#include "step.h"

struct parameter {
    vec weight;
    vec first, second; /* the optimizer's state; what it does not have stays as it is */
};

INLINE bool step_has_first(uint32_t kind)
{
    return kind != STEP_SGD;
}

INLINE bool step_has_second(uint32_t kind)
{
    return kind == STEP_ADAM || kind == STEP_ADAMW;
}

/* `gradient` is the sum over the samples. */
INLINE struct parameter update_parameter(uint32_t kind, const struct step *s, struct parameter p,
                                         vec gradient)
{
    const vec g = gradient * s->scale + s->decay * p.weight;

    if (step_has_second(kind)) {
        /* AdamW shrinks weights by subtraction: a factor near 1 would be rounded too much.  The
         * corrections of both moments are in `rate` and `epsilon`, which saves a division. */
        p.first = s->beta1 * p.first + s->rest1 * g;
        p.second = s->beta2 * p.second + s->rest2 * (g * g);
        p.weight -= s->shrink * p.weight + s->rate * p.first / (vec_sqrt(p.second) + s->epsilon);
    } else if (kind == STEP_RMSPROP) {
        p.first = s->beta2 * p.first + s->rest2 * (g * g);
        p.weight -= s->rate * g / (vec_sqrt(p.first) + s->epsilon);
    } else if (kind == STEP_SGD) {
        p.weight -= s->rate * g;
    } else {
        p.first = s->momentum * p.first + g;
        p.weight -= s->rate * (kind == STEP_NESTEROV ? g + s->momentum * p.first : p.first);
    }
    return p;
}

#endif
