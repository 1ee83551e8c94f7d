/* SPDX-License-Identifier: MIT */
#include "image.h"

#include "image_decoder.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { PIXEL = IMAGE_PIXEL, COLORS = IMAGE_COLORS };

typedef int decode_fn(struct image *image, const struct image_request *request);

static bool has_at(const uint8_t *bytes, size_t len, size_t at, const char *magic, size_t count)
{
    return len >= at + count && memcmp(bytes + at, magic, count) == 0;
}

static decode_fn *decoder_of(const uint8_t *bytes, size_t len)
{
    if (has_at(bytes, len, 0, "\x89PNG", 4))
        return nn_png_decode;
    if (has_at(bytes, len, 0, "\xff\xd8", 2))
        return nn_jpeg_decode;
    if (has_at(bytes, len, 0, "RIFF", 4) && has_at(bytes, len, 8, "WEBP", 4))
        return nn_webp_decode;
    /* Text may start with "BM" too, but has no zeros where the size of the second header ends. */
    if (has_at(bytes, len, 0, "BM", 2) && has_at(bytes, len, 15, "\0\0\0", 3))
        return nn_bmp_decode;
    if (has_at(bytes, len, 0, "II*\0", 4) || has_at(bytes, len, 0, "MM\0*", 4) ||
        has_at(bytes, len, 0, "II+\0", 4) || has_at(bytes, len, 0, "MM\0+", 4))
        return nn_tiff_decode;
    return NULL;
}

bool nn_data_is_image(const void *bytes, size_t len)
{
    return decoder_of(bytes, len) != NULL;
}

int nn_image_decode(struct image *out, const struct image_request *request)
{
    decode_fn *decode = decoder_of(request->bytes, request->len);
    struct image image = {.pixels = NULL};

    assert(request->pixels_max <= NN_PIXELS_MAX);
    assert(request->pixels.background <= NN_BACKGROUND_BLACK);
    if (!decode) {
        file_fail(request->error, NN_EFORMAT, request->path,
                  "not a PNG, JPEG, WebP, BMP or TIFF image");
        return NN_EFORMAT;
    }
    const int err = decode(&image, request);
    if (err)
        nn_image_close(&image);
    else
        *out = image;
    return err;
}

void nn_image_close(struct image *image)
{
    free(image->pixels);
    image->pixels = NULL;
}

bool nn_image_has_color(const struct image *image)
{
    for (size_t i = 0; i < (size_t)image->height * image->width; i++) {
        const uint8_t *pixel = image->pixels + i * PIXEL;

        if (pixel[0] != pixel[1] || pixel[0] != pixel[2])
            return true;
    }
    return false;
}

/* The overlap of pixel `from` of `count` with pixel `to` of `size`, in 1 / (count size) of an axis.
 */
static uint64_t overlap(uint64_t from, uint64_t count, uint64_t to, uint64_t size)
{
    const uint64_t a = from * size, b = to * count;

    return (a + size < b + count ? a + size : b + count) - (a > b ? a : b);
}

/* Sums the source rows under output row y into sums (image width, COLORS). */
static void sum_rows(const struct image *image, uint64_t y, uint32_t height, uint64_t *sums)
{
    memset(sums, 0, (size_t)image->width * COLORS * sizeof *sums);
    for (uint64_t row = y * image->height / height; row * height < (y + 1) * image->height; row++) {
        const uint64_t weight = overlap(row, image->height, y, height);
        const uint8_t *start = image->pixels + image->origin + (ptrdiff_t)row * image->down;

        for (ptrdiff_t x = 0; x < image->width; x++) {
            for (int c = 0; c < COLORS; c++)
                sums[x * COLORS + c] += weight * start[x * image->right + c];
        }
    }
}

static void write_pixel(const struct image *image, const uint64_t *sums, uint64_t x,
                        struct nn_shape shape, uint8_t *out)
{
    const uint64_t area = (uint64_t)image->height * image->width;
    uint64_t rgb[COLORS] = {0};

    for (uint64_t at = x * image->width / shape.width; at * shape.width < (x + 1) * image->width;
         at++) {
        for (size_t c = 0; c < COLORS; c++)
            rgb[c] += overlap(at, image->width, x, shape.width) * sums[at * COLORS + c];
    }
    assert(area > 0);
    if (shape.channels == 1)
        rgb[0] = (299 * rgb[0] + 587 * rgb[1] + 114 * rgb[2] + 500) / 1000;
    for (size_t c = 0; c < shape.channels && c < COLORS; c++)
        out[c * shape.height * shape.width] = (uint8_t)((rgb[c] + area / 2) / area);
}

int nn_image_resize(const struct image *image, struct nn_shape shape, uint8_t *out)
{
    uint64_t *sums = malloc((size_t)image->width * COLORS * sizeof *sums);

    if (!sums)
        return NN_ENOMEM;
    for (uint32_t y = 0; y < shape.height; y++) {
        sum_rows(image, y, shape.height, sums);
        for (uint32_t x = 0; x < shape.width; x++)
            write_pixel(image, sums, x, shape, out++);
    }
    free(sums);
    return NN_OK;
}
