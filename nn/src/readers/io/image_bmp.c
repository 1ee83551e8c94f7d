/* SPDX-License-Identifier: MIT */
/* Windows and OS/2 bitmaps: palettes of 1, 4 and 8 bits, also run-length encoded, and pixels of 16,
 * 24 and 32 bits. */
#include "image_decoder.h"

#include <string.h>

enum {
    FILE_HEADER = 14,
    CORE_HEADER = 12, /* OS/2 */
    INFO_HEADER = 40,
    ALPHA_HEADER = 56, /* the shortest with a mask for alpha */
    PALETTE_MAX = 256
};

enum { PLAIN, RLE8, RLE4, BIT_FIELDS };
enum { END_OF_ROW, END_OF_IMAGE, MOVE }; /* RLE: what follows a count of 0 */

struct bitmap {
    const uint8_t *bytes;
    size_t len, start; /* of the file, and where its pixels are */
    uint32_t header_len, height, width, bits, compression;
    bool top_down;
    uint32_t masks[IMAGE_PIXEL];
    uint8_t palette[PALETTE_MAX][IMAGE_PIXEL];
};

static const char truncated[] = "the file is truncated";

/* Little-endian.  Bytes beyond the file are 0. */
static uint32_t number_at(const struct bitmap *bitmap, size_t at, size_t len)
{
    uint32_t value = 0;

    for (size_t i = 0; i < len && at + i < bitmap->len; i++)
        value |= (uint32_t)bitmap->bytes[at + i] << (8 * i);
    return value;
}

static void read_palette(struct bitmap *bitmap)
{
    const bool is_core = bitmap->header_len == CORE_HEADER;
    const uint32_t used = is_core ? 0 : number_at(bitmap, 46, 4);
    const size_t most = (size_t)1 << bitmap->bits, count = used > 0 && used < most ? used : most;
    const size_t each = is_core ? 3 : 4, first = FILE_HEADER + (size_t)bitmap->header_len;

    for (size_t i = 0; i < PALETTE_MAX; i++) {
        for (size_t c = 0; i < count && c < IMAGE_COLORS; c++)
            bitmap->palette[i][c] = (uint8_t)number_at(bitmap, first + i * each + 2 - c, 1);
        bitmap->palette[i][IMAGE_COLORS] = 255;
    }
    if (bitmap->start <= first) /* some writers point at the palette */
        bitmap->start = first + count * each;
}

static void read_masks(struct bitmap *bitmap)
{
    const size_t count = bitmap->header_len >= ALPHA_HEADER ? IMAGE_PIXEL : IMAGE_COLORS;
    const uint32_t each = bitmap->bits == 16 ? 5 : 8;

    for (uint32_t c = 0; c < count; c++) {
        if (bitmap->compression == BIT_FIELDS)
            bitmap->masks[c] = number_at(bitmap, FILE_HEADER + INFO_HEADER + 4 * c, 4);
        else if (c < IMAGE_COLORS)
            bitmap->masks[c] = ((1u << each) - 1) << (each * (2 - c));
    }
}

/* Returns the problem, or NULL; so do the functions below. */
static const char *read_header(struct bitmap *bitmap)
{
    bitmap->start = number_at(bitmap, 10, 4);
    bitmap->header_len = number_at(bitmap, FILE_HEADER, 4);
    const bool is_core = bitmap->header_len == CORE_HEADER;
    if (!is_core && bitmap->header_len < INFO_HEADER)
        return "unknown header";
    if (bitmap->len < FILE_HEADER + (size_t)bitmap->header_len)
        return truncated;
    const uint32_t height = is_core ? number_at(bitmap, 20, 2) : number_at(bitmap, 22, 4);
    const uint32_t bits = number_at(bitmap, is_core ? 24 : 28, 2);
    const uint32_t compression = is_core ? PLAIN : number_at(bitmap, 30, 4);
    const bool has_palette = bits == 1 || bits == 4 || bits == 8;

    bitmap->width = number_at(bitmap, 18, is_core ? 2 : 4);
    bitmap->top_down = height > INT32_MAX;
    bitmap->height = bitmap->top_down ? 0 - height : height;
    bitmap->bits = bits;
    bitmap->compression = compression;
    if (!has_palette && bits != 16 && bits != 24 && bits != 32)
        return "unsupported pixel size (allowed: 1, 4, 8, 16, 24 and 32 bits)";
    if (compression != PLAIN &&
        compression != (bits == 8   ? RLE8
                        : bits == 4 ? RLE4
                                    : PLAIN) &&
        (compression != BIT_FIELDS || has_palette))
        return "unsupported compression (allowed: none, RLE4, RLE8 and bit fields)";
    if (has_palette)
        read_palette(bitmap);
    else
        read_masks(bitmap);
    return bitmap->start < FILE_HEADER + (size_t)bitmap->header_len
               ? "the pixels overlap the header"
               : NULL;
}

/* y counts the rows as they are stored. */
static uint8_t *pixel_at(struct image *image, const struct bitmap *bitmap, size_t y, size_t x)
{
    const size_t row = bitmap->top_down ? y : image->height - 1 - y;

    return image->pixels + (row * image->width + x) * IMAGE_PIXEL;
}

/* The palette index of pixel x of those that start at byte `at`. */
static uint32_t index_at(const struct bitmap *bitmap, size_t at, size_t x)
{
    const size_t bit = x * bitmap->bits;

    return number_at(bitmap, at + bit / 8, 1) >> (8 - bitmap->bits - bit % 8) &
           ((1u << bitmap->bits) - 1);
}

static void unmask(const struct bitmap *bitmap, uint32_t value, uint8_t *pixel)
{
    for (size_t c = 0; c < IMAGE_PIXEL; c++) {
        const uint32_t mask = bitmap->masks[c];

        if (mask != 0)
            pixel[c] = (uint8_t)((uint64_t)(value & mask) * 255 / mask);
        else
            pixel[c] = c == IMAGE_COLORS ? 255 : 0;
    }
}

static const char *read_rows(struct image *image, const struct bitmap *bitmap)
{
    const size_t row_bits = (size_t)image->width * bitmap->bits, each = bitmap->bits / 8;
    const size_t stride = (row_bits + 31) / 32 * 4;

    if (bitmap->len < bitmap->start + (image->height - 1) * stride + (row_bits + 7) / 8)
        return truncated;
    for (size_t y = 0; y < image->height; y++) {
        const size_t at = bitmap->start + y * stride;

        for (size_t x = 0; x < image->width; x++) {
            uint8_t *pixel = pixel_at(image, bitmap, y, x);

            if (bitmap->bits <= 8)
                memcpy(pixel, bitmap->palette[index_at(bitmap, at, x)], IMAGE_PIXEL);
            else
                unmask(bitmap, number_at(bitmap, at + x * each, each), pixel);
        }
    }
    return NULL;
}

/* Pixels that the runs skip take the first color, and those beyond a row's end are dropped. */
static const char *read_runs(struct image *image, const struct bitmap *bitmap)
{
    const size_t per_byte = 8 / bitmap->bits;
    size_t at = bitmap->start, x = 0, y = 0;

    for (size_t i = 0; i < (size_t)image->height * image->width; i++)
        memcpy(image->pixels + i * IMAGE_PIXEL, bitmap->palette[0], IMAGE_PIXEL);
    while (y < image->height && !(y == image->height - 1 && x >= image->width)) {
        const uint32_t run = number_at(bitmap, at, 1), code = number_at(bitmap, at + 1, 1);
        const bool is_literal = run == 0 && code > MOVE, is_move = run == 0 && code == MOVE;
        const size_t count = is_literal ? code : run;
        const size_t literal_len = is_literal ? (count + per_byte - 1) / per_byte : 0;
        const size_t len = is_move ? 4 : 2 + literal_len + literal_len % 2;

        if (at + len > bitmap->len)
            return truncated;
        if (run == 0 && code == END_OF_IMAGE)
            break;
        for (size_t i = 0; i < count && x < image->width; i++, x++) {
            const uint32_t idx =
                is_literal ? index_at(bitmap, at + 2, i) : index_at(bitmap, at + 1, i % per_byte);

            memcpy(pixel_at(image, bitmap, y, x), bitmap->palette[idx], IMAGE_PIXEL);
        }
        if (is_move) {
            x += number_at(bitmap, at + 2, 1);
            y += number_at(bitmap, at + 3, 1);
        } else if (run == 0 && code == END_OF_ROW) {
            x = 0;
            y++;
        }
        at += len;
    }
    return NULL;
}

int nn_bmp_decode(struct image *image, const struct image_request *request)
{
    struct bitmap bitmap = {.bytes = request->bytes, .len = request->len};
    const char *problem = read_header(&bitmap);

    if (!problem) {
        const bool has_runs = bitmap.compression == RLE8 || bitmap.compression == RLE4;
        const int err = nn_image_allocate(image, request, bitmap.height, bitmap.width);

        if (err)
            return err;
        problem = has_runs ? read_runs(image, &bitmap) : read_rows(image, &bitmap);
    }
    if (problem)
        return file_fail(request->error, NN_EFORMAT, request->path, "invalid BMP: %s", problem);
    nn_image_flatten(image, request);
    return NN_OK;
}
