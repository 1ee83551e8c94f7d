/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INFERENCE_VALUE_H
#define NN_SRC_INFERENCE_VALUE_H

/* The forms in which the output of a layer can lie in memory, and the copy from one to another. */
#include "../kernels/blocked.h"
#include "../ops/split.h"

/* An op takes this many samples at once.  With twice as many a convolution would skip the products
 * with its padding, which can change a zero's sign or hide a NaN. */
enum { GROUP_SAMPLES = 16 };

enum form {
    FORM_BLOCKED, /* (samples, blocks, y, x, BLOCK), for the loops of kernels/blocked.h */
    FORM_PLANAR,  /* (samples, channels, y, x), as callers have it */
    FORM_GROUPED, /* (groups, channels, y, x, samples of the group), for the ops */
    FORMS
};

struct value {
    enum form form;
    struct nn_shape shape;
    uint32_t margin[2]; /* rows and columns of zeros around each image; none if it is grouped */

    /* Strides, unless it is grouped.  A plane is one block or one channel. */
    size_t pixel, row, plane;
    size_t sample; /* floats that each sample takes */
    size_t origin; /* from the start of a sample to its pixel (0, 0) */
};

struct value value_layout(enum form form, struct nn_shape shape, const uint32_t margin[2]);

/* Planar and without any gap. */
struct value value_of_caller(struct nn_shape shape);

/* Can the two use the same memory in turn, so that the margins stay zero? */
bool value_is_alike(const struct value *a, const struct value *b);

/* From pixel (0, 0) of channel 0 to that of another channel, unless the value is grouped. */
size_t value_channel(const struct value *value, size_t channel);

/* Copies pass->count samples of `shape`, on the threads of the pass. */
struct value_copy {
    struct nn_shape shape;
    const struct value *source, *target;
    const float *from; /* both at the start of the first sample */
    float *to;
};

void value_copy(const struct op_pass *pass, const struct value_copy *copy);

#endif
