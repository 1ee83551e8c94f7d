/* SPDX-License-Identifier: MIT */
#include "image.h"

#include "file.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include <libexif/exif-data.h>
#include <png.h>
#include <turbojpeg.h>

enum {
    PIXEL = 4 /* bytes: red, green, blue and one to spare */,
    COLORS = 3,
    EXIF_SEARCHED = 1 << 18
};

static int allocate(struct image *image, uint32_t height, uint32_t width, const char *path,
                    struct nn_error *error)
{
    const uint64_t pixels = (uint64_t)height * width;

    if (pixels == 0 || pixels > NN_PIXELS_MAX) {
        file_fail(error, NN_EFORMAT, path, "has %u x %u pixels; the limit is %d in total", width,
                  height, NN_PIXELS_MAX);
        return NN_EFORMAT;
    }
    *image = (struct image){.pixels = calloc(pixels, PIXEL),
                            .height = height,
                            .width = width,
                            .down = (ptrdiff_t)width * PIXEL,
                            .right = PIXEL};
    return image->pixels ? NN_OK : file_no_memory(error, path);
}

/* Blends each pixel with a gray background, weighted by its fourth byte. */
static void blend(struct image *image, unsigned background)
{
    for (size_t i = 0; i < (size_t)image->height * image->width; i++) {
        uint8_t *pixel = image->pixels + i * PIXEL;
        const unsigned weight = pixel[COLORS];

        for (int c = 0; weight < 255 && c < COLORS; c++)
            pixel[c] = (uint8_t)((pixel[c] * weight + background * (255 - weight) + 127) / 255);
    }
}

static int decode_png(struct image *image, const struct file_bytes *file, const char *path,
                      struct nn_error *error)
{
    png_image png = {.version = PNG_IMAGE_VERSION};

    if (!png_image_begin_read_from_memory(&png, file->at, file->len))
        return file_fail(error, NN_EFORMAT, path, "invalid PNG: %s", png.message);
    png.format = PNG_FORMAT_RGBA;
    png.flags |= PNG_IMAGE_FLAG_16BIT_sRGB; /* scale 16-bit samples without a gamma curve */
    int err = allocate(image, png.height, png.width, path, error);
    if (!err && !png_image_finish_read(&png, NULL, image->pixels, 0, NULL))
        err = file_fail(error, NN_EFORMAT, path, "invalid PNG: %s", png.message);
    png_image_free(&png);
    if (!err)
        blend(image, 255);
    return err;
}

static unsigned exif_orientation(const struct file_bytes *file)
{
    ExifData *exif = exif_data_new_from_data(
        file->at, file->len < EXIF_SEARCHED ? (unsigned)file->len : EXIF_SEARCHED);
    unsigned orientation = 1;

    if (!exif)
        return orientation;
    const ExifEntry *entry = exif_content_get_entry(exif->ifd[EXIF_IFD_0], EXIF_TAG_ORIENTATION);
    if (entry && entry->format == EXIF_FORMAT_SHORT && entry->size >= 2)
        orientation = exif_get_short(entry->data, exif_data_get_byte_order(exif));
    exif_data_unref(exif);
    return orientation;
}

/* Orientations 1 to 4 are upright, mirrored, rotated by 180 degrees and upside down; 5 to 8 are the
 * same after transposing. */
static void orient(struct image *image, unsigned orientation)
{
    const unsigned flips = (orientation - 1) % 4;

    if (orientation < 1 || orientation > 8)
        return;
    if (orientation > 4)
        *image = (struct image){image->pixels, .height = image->width, .width = image->height,
                                .down = image->right, .right = image->down};
    if (flips == 1 || flips == 2) {
        image->origin += image->right * (image->width - 1);
        image->right = -image->right;
    }
    if (flips >= 2) {
        image->origin += image->down * (image->height - 1);
        image->down = -image->down;
    }
}

/* Cameras often write stray bytes or markers, which lose no pixels; a truncated file does. */
static bool is_decoded(tjhandle jpeg, int status)
{
    const char *text = tjGetErrorStr2(jpeg);

    return status == 0 || (tjGetErrorCode(jpeg) == TJERR_WARNING &&
                           (strstr(text, "extraneous bytes") || strstr(text, "JFIF revision") ||
                            strstr(text, "Invalid SOS")));
}

static int decode_jpeg(struct image *image, const struct file_bytes *file, const char *path,
                       struct nn_error *error)
{
    tjhandle jpeg = tjInitDecompress();
    int width = 0, height = 0, sampling, space = TJCS_RGB, err = NN_OK;

    if (!jpeg)
        return file_no_memory(error, path);
    /* This also fails for unusual subsampling, which decodes well; the size is what matters. */
    tjDecompressHeader3(jpeg, file->at, file->len, &width, &height, &sampling, &space);
    const bool cmyk = space == TJCS_CMYK || space == TJCS_YCCK;
    bool ok = width > 0 && height > 0;
    if (ok)
        err = allocate(image, (uint32_t)height, (uint32_t)width, path, error);
    if (ok && !err)
        ok = is_decoded(jpeg, tjDecompress2(jpeg, file->at, file->len, image->pixels, width, 0,
                                            height, cmyk ? TJPF_CMYK : TJPF_RGBX,
                                            TJFLAG_ACCURATEDCT | TJFLAG_LIMITSCANS));
    if (!ok)
        err = file_fail(error, NN_EFORMAT, path, "invalid JPEG: %s", tjGetErrorStr2(jpeg));
    tjDestroy(jpeg);
    if (err)
        return err;
    if (cmyk) /* stored inverted, so the fourth byte is the absence of black */
        blend(image, 0);
    orient(image, exif_orientation(file));
    return NN_OK;
}

int nn_image_open(struct image *out, const char *path, struct nn_error *error)
{
    struct image image = {.pixels = NULL};
    struct file_bytes file;
    int err = file_load_path(&file, path, error);

    if (err)
        return err;
    if (file.at[0] == 0x89)
        err = decode_png(&image, &file, path, error);
    else if (file.at[0] == 0xff)
        err = decode_jpeg(&image, &file, path, error);
    else
        err = file_fail(error, NN_EFORMAT, path, "not a PNG or JPEG image");
    file_unload(&file);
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
