/* SPDX-License-Identifier: MIT */
/* Replaces image_decoder.c and the decoders in the core build. */
#include "image_decoder.h"

int nn_image_check_support(const char *path, struct nn_error *error)
{
    return file_fail(error, NN_EFORMAT, path,
                     "this core build cannot read images; install libpng-dev, libjpeg-dev, "
                     "libtiff-dev, libwebp-dev and libexif-dev, and make the default build");
}

int nn_png_decode(struct image *image, const struct image_request *request)
{
    (void)image;
    return nn_image_check_support(request->path, request->error);
}

int nn_jpeg_decode(struct image *image, const struct image_request *request)
{
    (void)image;
    return nn_image_check_support(request->path, request->error);
}

int nn_webp_decode(struct image *image, const struct image_request *request)
{
    (void)image;
    return nn_image_check_support(request->path, request->error);
}

int nn_bmp_decode(struct image *image, const struct image_request *request)
{
    (void)image;
    return nn_image_check_support(request->path, request->error);
}

int nn_tiff_decode(struct image *image, const struct image_request *request)
{
    (void)image;
    return nn_image_check_support(request->path, request->error);
}
