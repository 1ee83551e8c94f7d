/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_CONV_H
#define NN_SRC_CONV_H

/* The three passes that conv.c makes an op of.  Each may use all of pass->scratch. */
#include "op.h"

struct conv_memory { /* in floats */
    size_t scratch, workspace;
    size_t idle; /* of the scratch: reserved only because a smaller leaf may need it */
};

/* Writes pass->y, pooled and activated as the tail says.  A pool's choices go to pass->keep. */
void conv_output(const struct op_pass *pass);
struct conv_memory conv_output_memory(const struct node *node, const struct tail *tail,
                                      size_t count);

/* dy is the gradient by the output before any pool. */
void conv_bias_gradient(const struct op_pass *pass, const float *dy);
void conv_weight_gradient(const struct op_pass *pass, const float *dy);
struct conv_memory conv_weight_gradient_memory(const struct node *node, size_t count);

/* Writes pass->dx[0], or adds to pass->dx_total.  Without a stride, it applies pass->x_signs. */
void conv_input_gradient(const struct op_pass *pass, const float *dy);
struct conv_memory conv_input_gradient_memory(const struct node *node, size_t count);

/* From this many samples on, the memory of every pass grows with their number, apart from what
 * multiples of 8 or 32 save by skipping pixels or padding. */
enum { CONV_FEW_SAMPLES = 8 };

#endif
