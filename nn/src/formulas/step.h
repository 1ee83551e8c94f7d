/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_STEP_H
#define NN_SRC_FORMULAS_STEP_H

/* The arguments of an optimizer's update (update.h), which the host computes. */

/* As in enum nn_optim_kind. */
enum { STEP_SGD, STEP_MOMENTUM, STEP_ADAM, STEP_NESTEROV, STEP_ADAMW, STEP_RMSPROP };

/* What is the same for all parameters of one step, already rounded to float. */
struct step {
    float scale;  /* of the gradient: 1 / samples, less when it is clipped */
    float decay;  /* this much of a weight is added to its gradient */
    float shrink; /* this much of a weight is taken from it */
    float rate;
    float momentum;
    float beta1, rest1; /* rest1 = 1 - beta1, before rounding */
    float beta2, rest2;
    float epsilon;
};

#endif
