/* SPDX-License-Identifier: MIT */
#include "image.h"

#include "../../base/cpu.h"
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

bool nn_image_lacks_traits(const uint8_t *bytes, size_t len)
{
    return decoder_of(bytes, len) == nn_jpeg_decode;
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

/* The rows or the columns of an image, and of its resized copy. */
struct axis {
    uint32_t count;             /* of the image's pixels */
    ptrdiff_t step;             /* from one of these to the next */
    uint64_t margin, file_size; /* in the file's pixels */
    uint64_t size;              /* in resized pixels */
    size_t out_step;
};

/* The image's pixels under one resized pixel, along one axis, and how much of each it covers.
 * Lengths are in a unit of which the file's side has as many as its pixels times the resized ones.
 */
struct span {
    ptrdiff_t first, last;
    uint32_t first_len, inner_len, last_len; /* the last is 0 if it has only one pixel */
};

static struct span span_of(const struct image *image, const struct axis *axis, uint64_t idx)
{
    const uint64_t start = axis->margin * axis->size + idx * axis->file_size;
    const uint64_t end = start + axis->file_size, pixel_len = image->divisor * axis->size;
    const uint64_t first = start / pixel_len, last = (end - 1) / pixel_len;
    const uint64_t first_end = first == last ? end : (first + 1) * pixel_len;

    return (struct span){.first = (ptrdiff_t)first,
                         .last = (ptrdiff_t)last,
                         .first_len = (uint32_t)(first_end - start),
                         .inner_len = (uint32_t)pixel_len,
                         .last_len = first == last ? 0 : (uint32_t)(end - last * pixel_len)};
}

/* Sums the span's lines of `len` bytes.  The weights add up to a side of the file, so 32 bits
 * suffice. */
static void sum_lines(const uint8_t *lines, ptrdiff_t step, size_t len, struct span span,
                      uint32_t *restrict sums)
{
    const uint8_t *first = lines + span.first * step, *last = lines + span.last * step;

    for (size_t i = 0; i < len; i++)
        sums[i] = span.first_len * first[i] + span.last_len * last[i];
    for (ptrdiff_t idx = span.first + 1; idx < span.last; idx++) {
        const uint8_t *line = lines + idx * step;

        for (size_t i = 0; i < len; i++)
            sums[i] += span.inner_len * line[i];
    }
}

#if defined(__x86_64__)
/* SSE2 has no multiplication of 32-bit lanes. */
__attribute__((target("avx2"), flatten)) static void
sum_lines_avx2(const uint8_t *lines, ptrdiff_t step, size_t len, struct span span, uint32_t *sums)
{
    sum_lines(lines, step, len, span, sums);
}
#endif

static void sum_lines_best(const uint8_t *lines, ptrdiff_t step, size_t len, struct span span,
                           uint32_t *sums)
{
#if defined(__x86_64__)
    if (cpu_class_here() != CPU_OLD) {
        sum_lines_avx2(lines, step, len, span, sums);
        return;
    }
#endif
    sum_lines(lines, step, len, span, sums);
}

/* `sums` are those of pixel 0 of a line, and `step` leads to the next. */
static void write_pixel(const struct image *image, const uint32_t *sums, ptrdiff_t step,
                        const struct span *span, struct nn_shape shape, uint8_t *out)
{
    const uint64_t area = (uint64_t)image->file_height * image->file_width;
    uint64_t rgb[COLORS] = {0};

    for (ptrdiff_t at = span->first + 1; at < span->last; at++) {
        for (int c = 0; c < COLORS; c++)
            rgb[c] += sums[at * step + c];
    }
    for (int c = 0; c < COLORS; c++) {
        rgb[c] = span->inner_len * rgb[c] +
                 (uint64_t)span->first_len * sums[span->first * step + c] +
                 (uint64_t)span->last_len * sums[span->last * step + c];
    }
    assert(area > 0);
    if (shape.channels == 1)
        rgb[0] = (299 * rgb[0] + 587 * rgb[1] + 114 * rgb[2] + 500) / 1000;
    for (size_t c = 0; c < shape.channels && c < COLORS; c++)
        out[c * shape.height * shape.width] = (uint8_t)((rgb[c] + area / 2) / area);
}

/* The sums are exact, so their order is free.  It follows the lines in which the pixels are stored,
 * whatever the orientation is. */
int nn_image_resize(const struct image *image, struct nn_shape shape, uint8_t *out)
{
    const struct axis rows = {image->height,      image->down,  image->top,
                              image->file_height, shape.height, shape.width};
    const struct axis columns = {image->width,      image->right, image->left,
                                 image->file_width, shape.width,  1};
    const bool is_turned = image->right != PIXEL && image->right != -PIXEL;
    const struct axis along = is_turned ? rows : columns, across = is_turned ? columns : rows;
    const size_t line_len = (size_t)along.count * PIXEL;
    const size_t origin = along.step < 0 ? line_len - PIXEL : 0; /* within its line */
    uint32_t *sums = malloc(line_len * sizeof *sums);
    struct span *spans = malloc(along.size * sizeof *spans);
    const bool has_memory = sums && spans;

    assert(across.file_size <= UINT32_MAX / UINT8_MAX);
    for (size_t i = 0; has_memory && i < along.size; i++)
        spans[i] = span_of(image, &along, i);
    for (size_t line = 0; has_memory && line < across.size; line++) {
        const struct span lines = span_of(image, &across, line);

        sum_lines_best(image->pixels + image->origin - origin, across.step, line_len, lines, sums);
        for (size_t i = 0; i < along.size; i++) {
            write_pixel(image, sums + origin, along.step, &spans[i], shape,
                        out + line * across.out_step + i * along.out_step);
        }
    }
    free(spans);
    free(sums);
    return has_memory ? NN_OK : NN_ENOMEM;
}
