/* SPDX-License-Identifier: MIT */
/* An image file of any format.  An accepted image is within the pixel limit, and gray stays gray.
 */
#include "fuzz.h"

#include <nn/src/readers/io/image.h>

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    enum { HEIGHT = 5, WIDTH = 7, PLANE = HEIGHT * WIDTH, PIXELS_MAX = 1 << 14 };
    struct nn_error error = {.key = ""};
    const struct image_request request = {"fuzz",
                                          bytes,
                                          len,
                                          .pixels = {.scales_jpeg = len % 2},
                                          .wanted = {3, HEIGHT, WIDTH},
                                          .pixels_max = PIXELS_MAX,
                                          .error = &error};
    uint8_t resized[3 * PLANE];
    struct image image;

    if (nn_image_decode(&image, &request) != NN_OK) {
        assert(error.text[0] != '\0');
        return 0;
    }
    assert(nn_data_is_image(bytes, len));
    assert((uint64_t)image.file_height * image.file_width <= PIXELS_MAX);
    assert(image.traits.low <= image.traits.high);
    if (nn_image_resize(&image, (struct nn_shape){3, HEIGHT, WIDTH}, resized) == NN_OK)
        assert(nn_image_has_color(&image) || memcmp(resized, resized + PLANE, PLANE) == 0);
    nn_image_close(&image);
    return 0;
}
