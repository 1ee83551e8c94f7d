/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_SHORTCUTS_H
#define NN_SRC_SHORTCUTS_H

/*
 * Copies and passes over memory that the CPU saves in the backward pass of a plan.  None of them
 * changes a bit.
 */
#include "../model/plan.h"

/* Of one step. */
struct shortcuts {
    bool fuses_sum; /* the op itself adds to the gradient by input 0 */

    /* Of residual blocks; see ops/signs.h. */
    bool keeps_signs; /* of the ReLU after its add */
    bool dy_is_gated; /* by the step that completes it ... */
    bool gates_dx;    /* ... which has this set */

    /* The gradient by that input is not copied: it is the step's dy, or a part of it.  Unless it is
     * added to an earlier one, the input's step then has its own dy in that memory. */
    bool hands_on_dy[2];
    size_t dy_skip; /* values of each sample that come before its dy in that memory */
};

/* Fills `out` for every step of the plan. */
void shortcuts_find(struct shortcuts *out, const struct plan *plan);

/* Where in its dy a step has the gradient that it hands on to input k, in values of each sample. */
size_t shortcuts_dy_part(const struct plan_step *step, int k);

/* Is the dy of the step's input k in the memory of its own? */
bool shortcuts_has_heir(const struct shortcuts *own, const struct plan_step *step, int k);

/* Does the backward pass read the step's output? */
bool shortcuts_reads_y(const struct shortcuts *own, const struct plan_step *step);

#endif
