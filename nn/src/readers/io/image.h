/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_H
#define NN_IMAGE_H

/* Decodes and resizes PNG, JPEG, WebP, BMP and TIFF images.  Thread-safe. */

#include "nn/data.h"

/* What a file held before it became 8-bit RGB. */
struct image_traits {
    float full_scale;      /* the default white of samples of more than 8 bits; 0: it has none */
    float low, high;       /* the range of those samples */
    uint16_t is_cut_out;   /* at least a quarter of it is transparent */
    uint16_t visible_gray; /* then, the mean of the rest */
};

/* Upright 8-bit RGB.  The strides express an EXIF orientation without a copy. */
struct image {
    uint8_t *pixels;
    uint32_t height, width;
    uint32_t file_height, file_width;
    uint32_t divisor;   /* a pixel stands for so many of the file's along each side */
    uint32_t top, left; /* of the file's pixels, by which the first row and column overhang it */
    ptrdiff_t origin, down, right; /* in bytes: pixel (y, x) is at origin + y down + x right */
    struct image_traits traits;
};

struct image_request {
    const char *path; /* for messages */
    const uint8_t *bytes;
    size_t len;
    struct nn_pixels pixels;
    struct nn_shape wanted; /* to which it will be resized; only for pixels.scales_jpeg */
    uint32_t pixels_max;    /* at most NN_PIXELS_MAX */
    struct nn_error *error;
    const struct nn_image_options *options; /* for may_allocate; or NULL */
};

/* Fails in the core build, which has no decoders.  Ask before the first image, so that their
 * absence is not taken for a bad file that may be skipped. */
int nn_image_check_support(const char *path, struct nn_error *error);

/* Whether the file's format has neither transparency nor deep samples, so that its traits are 0. */
bool nn_image_lacks_traits(const uint8_t *bytes, size_t len);

/* The format is detected from the bytes.  Takes the first frame or page of several. */
int nn_image_decode(struct image *out, const struct image_request *request);
void nn_image_close(struct image *image);

bool nn_image_has_color(const struct image *image);

/* Stretches it to out (channels, height, width) by area averaging, in integers.  One channel is the
 * luma of ITU-R BT.601.  Fails only with NN_ENOMEM. */
int nn_image_resize(const struct image *image, struct nn_shape shape, uint8_t *out);

#endif
