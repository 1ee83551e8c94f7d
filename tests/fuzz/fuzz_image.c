/* SPDX-License-Identifier: MIT */
/* A PNG or JPEG file.  An accepted image is within the pixel limit, and gray stays gray. */
#include "fuzz.h"

#include <nn/src/io/image.h>

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    enum { HEIGHT = 5, WIDTH = 7, PLANE = HEIGHT * WIDTH };
    struct nn_error error = {.key = ""};
    uint8_t resized[3 * PLANE];
    struct image image;

    if (nn_image_open(&image, fuzz_file(0, bytes, len), &error) != NN_OK) {
        assert(error.text[0] != '\0');
        return 0;
    }
    assert((uint64_t)image.height * image.width <= NN_PIXELS_MAX);
    if (nn_image_resize(&image, (struct nn_shape){3, HEIGHT, WIDTH}, resized) == NN_OK)
        assert(nn_image_has_color(&image) || memcmp(resized, resized + PLANE, PLANE) == 0);
    nn_image_close(&image);
    return 0;
}
