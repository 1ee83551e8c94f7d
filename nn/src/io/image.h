/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_H
#define NN_IMAGE_H

/* Decodes and resizes PNG and JPEG files. */

#include "nn/data.h"

/* Upright 8-bit RGB.  The strides express a JPEG's EXIF orientation without a copy. */
struct image {
    uint8_t *pixels;
    uint32_t height, width;
    ptrdiff_t origin, down, right; /* in bytes: pixel (y, x) is at origin + y down + x right */
};

/* Transparent pixels are composited onto white. */
int nn_image_open(struct image *out, const char *path, struct nn_error *error);
void nn_image_close(struct image *image);

bool nn_image_has_color(const struct image *image);

/* Stretches it to out (channels, height, width) by area averaging, in integers.  One channel is the
 * luma of ITU-R BT.601.  Fails only with NN_ENOMEM. */
int nn_image_resize(const struct image *image, struct nn_shape shape, uint8_t *out);

#endif
