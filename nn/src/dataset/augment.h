/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_AUGMENT_H
#define NN_SRC_AUGMENT_H

/* What nn_augment does to one sample, for a device that does it by itself. */
#include "nn/nn.h"

/* The image is first flipped, and then moved. */
struct augmentation {
    bool flips;
    int64_t down, right; /* pixels */
};

struct augmentation augmentation_of(const struct nn_augment *augment, uint32_t epoch, uint64_t id);

/* The value of a pixel from outside the image. */
float augmentation_blank(const struct nn_normalize *normalize);

#endif
