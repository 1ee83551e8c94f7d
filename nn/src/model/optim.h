/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_OPTIM_H
#define NN_SRC_OPTIM_H

/*
 * What an optimizer's step is on any device.  All that depends on the step alone is computed here
 * in double and rounded once.  A back end has only the loops over the parameters.
 */
#include "../formulas/step.h"
#include "nn/nn.h"

/* ---------- stretches of the vector ---------- */

/* Tensors side by side that are alike: a model without moving ones is a single stretch. */
struct stretch {
    size_t first, count;
    bool moving;
};

/* The one that begins with tensor *idx, which becomes the first behind it; false: there is none.
 * Start from 0. */
bool next_stretch(const struct nn_model *model, uint32_t *idx, struct stretch *out);

/* ---------- clipping ---------- */

/* The *serial sum* of a gradient's squares defines the clipping.  It is in double, and leaves out
 * moving stretches.  Value i of a stretch goes to sum i mod CLIP_SUMS.  Then sum j takes sum j +
 * 16, j + 8, j + 4, j + 2 and j + 1.  The stretches are added in their order. */
enum { CLIP_SUMS = 32 };

/* The factor that shortens a gradient that is too long, from the sum of its squares.  It never
 * rises with `squares`.  optim->clip must be positive; otherwise the factor is 1. */
double clip_factor(const struct nn_optim *optim, uint64_t samples, double squares);

/* A step uses the factor only through this value. */
float gradient_scale(uint64_t samples, double clip);

/*
 * Times a sum of the same squares in another order, this bounds its distance from the serial sum.
 * No term of that sum may pass through more than parameters / CLIP_SUMS + `additions` additions.
 * If both ends of the interval give the same gradient_scale, so does the serial sum.
 */
double squares_relative_error(const struct nn_model *model, size_t additions);

/* ---------- one step ---------- */

struct step_factors {
    struct step trained; /* for the optimizer's own kind */
    struct step moving;  /* for NN_SGD, which takes running statistics towards the batch's */
};

/* `step` counts from 1, and `clip` is a clip_factor. */
struct step_factors step_factors(const struct nn_optim *optim, uint64_t step, uint64_t samples,
                                 double clip);

#endif
