/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_LOSS_TERMS_H
#define NN_SRC_FORMULAS_LOSS_TERMS_H

#include "logarithm.h"

/* All losses but cross-entropy look at one output z and its target t at a time. */
struct loss_term {
    doubles loss, slope;
};

INLINE struct loss_term squared_term(doubles z, doubles t)
{
    return (struct loss_term){(z - t) * (z - t), 2.0 * (z - t)};
}

INLINE struct loss_term huber_term(doubles z, doubles t, double value)
{
    const double bend = value == 0.0 ? 1.0 : value;
    const doubles distance = doubles_select(z < t, t - z, z - t);
    const doubles outer_slope = doubles_select(z < t, doubles_all(-bend), doubles_all(bend));

    return (struct loss_term){
        doubles_select(distance <= bend, 0.5 * distance * distance, bend * (distance - 0.5 * bend)),
        doubles_select(distance <= bend, z - t, outer_slope)};
}

/* log(1 + exp z) - t z.  `small` is exp(-|z|), which does not overflow. */
INLINE struct loss_term binary_term(doubles z, doubles t, doubles small)
{
    return (struct loss_term){doubles_select(z < 0.0, doubles_all(0.0), z) - t * z +
                                  log_near_1(1.0 + small),
                              doubles_select(z < 0.0, small, doubles_all(1.0)) / (1.0 + small) - t};
}

#endif
