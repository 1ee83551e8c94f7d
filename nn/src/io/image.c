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

/* The image's pixels under one resized pixel, along one axis.  Lengths are in a unit of which the
 * file's side has as many as its pixels times the resized ones. */
struct span {
    uint64_t start, end;
    uint64_t pixel_len;   /* of one of the image's */
    uint64_t first, stop; /* those pixels */
};

/* Of resized pixel `idx` of `size`.  `margin` and `file_size` count the file's pixels. */
static struct span span_of(const struct image *image, uint64_t margin, uint64_t file_size,
                           uint64_t idx, uint64_t size)
{
    const uint64_t start = margin * size + idx * file_size, end = start + file_size;
    const uint64_t pixel_len = image->divisor * size;

    return (struct span){start, end, pixel_len, start / pixel_len, (end - 1) / pixel_len + 1};
}

static uint32_t overlap(const struct span *span, uint64_t pixel)
{
    const uint64_t start = pixel * span->pixel_len, end = start + span->pixel_len;

    return (uint32_t)((end < span->end ? end : span->end) -
                      (start > span->start ? start : span->start));
}

/* Sums the span's rows into sums (image width, PIXEL).  The weights add up to the file's height, so
 * 32 bits suffice. */
static void sum_rows(const struct image *image, const struct span *rows, uint32_t *restrict sums)
{
    const ptrdiff_t width = image->width, right = image->right;

    memset(sums, 0, (size_t)width * PIXEL * sizeof *sums);
    for (uint64_t row = rows->first; row < rows->stop; row++) {
        const uint32_t weight = overlap(rows, row);
        const uint8_t *start = image->pixels + image->origin + (ptrdiff_t)row * image->down;

        for (ptrdiff_t x = 0; x < width; x++) {
            for (int c = 0; c < PIXEL; c++) /* with the fourth, a pixel is one vector */
                sums[x * PIXEL + c] += weight * start[x * right + c];
        }
    }
}

static void write_pixel(const struct image *image, const uint32_t *sums, const struct span *columns,
                        struct nn_shape shape, uint8_t *out)
{
    const uint64_t area = (uint64_t)image->file_height * image->file_width;
    uint64_t rgb[COLORS] = {0};

    for (uint64_t at = columns->first; at < columns->stop; at++) {
        for (size_t c = 0; c < COLORS; c++)
            rgb[c] += (uint64_t)overlap(columns, at) * sums[at * PIXEL + c];
    }
    assert(area > 0);
    if (shape.channels == 1)
        rgb[0] = (299 * rgb[0] + 587 * rgb[1] + 114 * rgb[2] + 500) / 1000;
    for (size_t c = 0; c < shape.channels && c < COLORS; c++)
        out[c * shape.height * shape.width] = (uint8_t)((rgb[c] + area / 2) / area);
}

int nn_image_resize(const struct image *image, struct nn_shape shape, uint8_t *out)
{
    uint32_t *sums = malloc((size_t)image->width * PIXEL * sizeof *sums);
    struct span *columns = malloc(shape.width * sizeof *columns);
    const bool has_memory = sums && columns;

    assert(image->file_height <= UINT32_MAX / UINT8_MAX);
    for (uint32_t x = 0; has_memory && x < shape.width; x++)
        columns[x] = span_of(image, image->left, image->file_width, x, shape.width);
    for (uint32_t y = 0; has_memory && y < shape.height; y++) {
        const struct span rows = span_of(image, image->top, image->file_height, y, shape.height);

        sum_rows(image, &rows, sums);
        for (uint32_t x = 0; x < shape.width; x++)
            write_pixel(image, sums, &columns[x], shape, out++);
    }
    free(columns);
    free(sums);
    return has_memory ? NN_OK : NN_ENOMEM;
}
