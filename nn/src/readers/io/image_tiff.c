/* SPDX-License-Identifier: MIT */
/* Gray, RGB and CMYK samples are converted here, because libtiff's RGBA interface drops the low
 * bits of deep samples and rounds alpha.  It serves for palettes, packed bits and YCbCr. */
#include "image_decoder.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <tiffio.h>

enum {
    PROBLEM_MAX = 1024, /* as TIFFRGBAImageBegin requires */
    PIXEL_BYTES_MAX = 16,
    SPARE_BYTES = 1 << 24 /* for a tile that is larger than its image */
};

struct reader {
    const struct image_request *request;
    uint64_t at;
    TIFF *tiff;
    char problem[PROBLEM_MAX]; /* the last error */
    uint16_t bits, format, samples, photometric;
    uint16_t colors; /* samples of a pixel that are not alpha; 0: for the RGBA interface */
    uint16_t extra;  /* the meaning of the next sample */
    double full_scale;
    struct image_levels levels;
};

/* A strip or a tile, of one plane or of all. */
struct block {
    uint32_t top, left, height, width;
    uint16_t first, samples; /* those of a pixel that it holds */
    uint8_t *bytes;
};

/* ---------- the file in memory ---------- */

static tmsize_t on_read(thandle_t handle, void *out, tmsize_t wanted)
{
    struct reader *reader = handle;
    const uint64_t left = reader->at < reader->request->len ? reader->request->len - reader->at : 0;
    const size_t len = (uint64_t)wanted < left ? (size_t)wanted : (size_t)left;

    if (len > 0)
        memcpy(out, reader->request->bytes + reader->at, len);
    reader->at += len;
    return (tmsize_t)len;
}

static tmsize_t on_write(thandle_t handle, void *bytes, tmsize_t len)
{
    (void)handle;
    (void)bytes;
    (void)len;
    return -1;
}

static toff_t on_size(thandle_t handle)
{
    const struct reader *reader = handle;

    return reader->request->len;
}

static toff_t on_seek(thandle_t handle, toff_t offset, int whence)
{
    struct reader *reader = handle;

    reader->at = offset + (whence == SEEK_CUR   ? reader->at
                           : whence == SEEK_END ? on_size(handle)
                                                : 0);
    return reader->at;
}

static int on_close(thandle_t handle)
{
    (void)handle;
    return 0;
}

static int fail(const struct reader *reader, const char *problem)
{
    file_fail(reader->request->error, NN_EFORMAT, reader->request->path, "invalid TIFF: %.200s",
              problem[0] ? problem : "the file is truncated or corrupt");
    return NN_EFORMAT;
}

static tmsize_t buffer_max(const struct reader *reader)
{
    return (tmsize_t)reader->request->pixels_max * PIXEL_BYTES_MAX + SPARE_BYTES;
}

/* ---------- opening ---------- */

#if TIFFLIB_VERSION >= 20221213 /* 4.5.0 */

/* The handlers return 1 so that libtiff prints nothing. */
__attribute__((format(printf, 4, 0))) static int
on_error(TIFF *tiff, void *handle, const char *module, const char *format, va_list args)
{
    struct reader *reader = handle;

    (void)tiff;
    (void)module;
    vsnprintf(reader->problem, sizeof reader->problem, format, args);
    return 1;
}

__attribute__((format(printf, 4, 0))) static int
on_warning(TIFF *tiff, void *handle, const char *module, const char *format, va_list args)
{
    (void)tiff;
    (void)handle;
    (void)module;
    (void)format;
    (void)args;
    return 1;
}

static int open_file(struct reader *reader)
{
    TIFFOpenOptions *options = TIFFOpenOptionsAlloc();

    if (!options)
        return file_no_memory(reader->request->error, reader->request->path);
    TIFFOpenOptionsSetMaxSingleMemAlloc(options, buffer_max(reader));
    TIFFOpenOptionsSetErrorHandlerExtR(options, on_error, reader);
    TIFFOpenOptionsSetWarningHandlerExtR(options, on_warning, reader);
    reader->tiff = TIFFClientOpenExt("the file", "rm", reader, on_read, on_write, on_seek, on_close,
                                     on_size, NULL, NULL, options);
    TIFFOpenOptionsFree(options);
    return reader->tiff ? NN_OK : fail(reader, reader->problem);
}

static void close_file(struct reader *reader)
{
    if (reader->tiff)
        TIFFClose(reader->tiff);
}

#else

/* An older libtiff has one pair of handlers for the whole process.  Ours pass on the messages of
 * a thread that is not decoding for us. */
static _Thread_local struct reader *decoding;
static TIFFErrorHandler other_error, other_warning;

__attribute__((format(printf, 2, 0))) static void on_error(const char *module, const char *format,
                                                           va_list args)
{
    if (decoding)
        vsnprintf(decoding->problem, sizeof decoding->problem, format, args);
    else if (other_error)
        other_error(module, format, args);
}

__attribute__((format(printf, 2, 0))) static void on_warning(const char *module, const char *format,
                                                             va_list args)
{
    if (!decoding && other_warning)
        other_warning(module, format, args);
}

__attribute__((constructor)) static void set_handlers(void)
{
    other_error = TIFFSetErrorHandler(on_error);
    other_warning = TIFFSetWarningHandler(on_warning);
}

static int open_file(struct reader *reader)
{
    decoding = reader;
    reader->tiff = TIFFClientOpen("the file", "rm", reader, on_read, on_write, on_seek, on_close,
                                  on_size, NULL, NULL);
    return reader->tiff ? NN_OK : fail(reader, reader->problem);
}

static void close_file(struct reader *reader)
{
    if (reader->tiff)
        TIFFClose(reader->tiff);
    decoding = NULL;
}

#endif

/* ---------- samples ---------- */

static uint16_t short_tag(const struct reader *reader, uint32_t tag, uint16_t absent)
{
    uint16_t value;

    return TIFFGetField(reader->tiff, tag, &value) ? value : absent;
}

static void describe(struct reader *reader)
{
    uint16_t extras = 0, *meanings = NULL;

    reader->bits = short_tag(reader, TIFFTAG_BITSPERSAMPLE, 1);
    reader->format = short_tag(reader, TIFFTAG_SAMPLEFORMAT, SAMPLEFORMAT_UINT);
    reader->samples = short_tag(reader, TIFFTAG_SAMPLESPERPIXEL, 1);
    reader->photometric = short_tag(reader, TIFFTAG_PHOTOMETRIC, UINT16_MAX);
    if (TIFFGetField(reader->tiff, TIFFTAG_EXTRASAMPLES, &extras, &meanings) && extras > 0)
        reader->extra = meanings[0];
    const bool is_float = reader->format == SAMPLEFORMAT_IEEEFP;
    reader->full_scale = is_float ? 1 : UINT16_MAX;
    reader->levels = nn_image_levels(reader->request, reader->full_scale);
    if (reader->bits != 32 && (is_float || (reader->bits != 8 && reader->bits != 16)))
        return;
    if (reader->photometric <= PHOTOMETRIC_MINISBLACK)
        reader->colors = 1;
    else if (reader->photometric == PHOTOMETRIC_RGB)
        reader->colors = IMAGE_COLORS;
    else if (reader->photometric == PHOTOMETRIC_SEPARATED && reader->samples == IMAGE_PIXEL)
        reader->colors = IMAGE_PIXEL;
}

static double deep_sample(const struct reader *reader, const uint8_t *at)
{
    union {
        uint16_t u16;
        int16_t i16;
        uint32_t u32;
        int32_t i32;
        float f32;
    } value = {.u32 = 0};

    memcpy(&value, at, reader->bits / 8);
    if (reader->format == SAMPLEFORMAT_IEEEFP)
        return (double)value.f32;
    if (reader->format == SAMPLEFORMAT_INT)
        return reader->bits == 16 ? value.i16 : value.i32;
    return reader->bits == 16 ? value.u16 : value.u32;
}

/* Stores sample `idx` of a pixel. */
static void put_sample(struct reader *reader, uint8_t *pixel, unsigned idx, const uint8_t *at)
{
    const bool is_inverted = reader->photometric == PHOTOMETRIC_MINISWHITE ||
                             reader->photometric == PHOTOMETRIC_SEPARATED;
    uint8_t value = *at;

    if (idx >= reader->colors) {
        struct image_levels alpha = {.gain = 255 / reader->full_scale};

        pixel[IMAGE_COLORS] =
            reader->bits > 8 ? nn_image_level(&alpha, deep_sample(reader, at)) : value;
        return;
    }
    if (reader->bits > 8)
        value = nn_image_level(&reader->levels, deep_sample(reader, at));
    memset(pixel + idx, is_inverted ? 255 - value : value, reader->colors == 1 ? IMAGE_COLORS : 1);
}

static bool read_block(struct image *image, struct reader *reader, const struct block *block)
{
    TIFF *tiff = reader->tiff;
    const uint32_t below = image->height - block->top, beside = image->width - block->left;
    const size_t rows = block->height < below ? block->height : below;
    const size_t columns = block->width < beside ? block->width : beside;
    const size_t each = reader->bits / 8, row_len = (size_t)block->width * block->samples * each;
    const tmsize_t len = (tmsize_t)(rows * row_len);
    const tmsize_t got =
        TIFFIsTiled(tiff)
            ? TIFFReadEncodedTile(tiff,
                                  TIFFComputeTile(tiff, block->left, block->top, 0, block->first),
                                  block->bytes, (tmsize_t)(block->height * row_len))
            : TIFFReadEncodedStrip(tiff, TIFFComputeStrip(tiff, block->top, block->first),
                                   block->bytes, len);

    for (size_t y = 0; got >= len && y < rows; y++) {
        uint8_t *to = image->pixels + ((block->top + y) * image->width + block->left) * IMAGE_PIXEL;
        const uint8_t *from = block->bytes + y * row_len;

        for (size_t x = 0; x < columns; x++, to += IMAGE_PIXEL) {
            for (unsigned i = 0; i < block->samples; i++, from += each)
                put_sample(reader, to, block->first + i, from);
        }
    }
    return got >= len;
}

static int read_samples(struct image *image, struct reader *reader)
{
    const bool has_planes = short_tag(reader, TIFFTAG_PLANARCONFIG, 0) == PLANARCONFIG_SEPARATE;
    struct block block = {.height = image->height,
                          .width = image->width,
                          .samples = has_planes ? 1 : reader->samples};
    bool ok = true;

    if (reader->samples < reader->colors || reader->samples > reader->colors + 1)
        return fail(reader,
                    "unsupported channels (allowed: gray or RGB, one more for alpha; CMYK)");
    if (TIFFIsTiled(reader->tiff)) {
        TIFFGetField(reader->tiff, TIFFTAG_TILELENGTH, &block.height);
        TIFFGetField(reader->tiff, TIFFTAG_TILEWIDTH, &block.width);
    } else {
        TIFFGetField(reader->tiff, TIFFTAG_ROWSPERSTRIP, &block.height);
        block.height = block.height < image->height ? block.height : image->height;
    }
    const uint64_t pixels = (uint64_t)block.height * block.width;
    if (pixels == 0 || pixels > (uint64_t)buffer_max(reader) / PIXEL_BYTES_MAX)
        return fail(reader, "a tile is empty or exceeds the limit on pixels");
    block.bytes = calloc(pixels, (size_t)block.samples * reader->bits / 8);
    if (!block.bytes)
        return file_no_memory(reader->request->error, reader->request->path);
    for (; ok && block.first < reader->samples; block.first += block.samples) {
        for (block.top = 0; ok && block.top < image->height; block.top += block.height) {
            for (block.left = 0; ok && block.left < image->width; block.left += block.width)
                ok = read_block(image, reader, &block);
        }
    }
    free(block.bytes);
    if (reader->bits > 8)
        image->traits = nn_image_levels_traits(&reader->levels, reader->full_scale);
    return ok ? NN_OK : fail(reader, reader->problem);
}

static int read_rgba(struct image *image, struct reader *reader)
{
    uint32_t *packed = (void *)image->pixels;
    TIFF *tiff = reader->tiff;
    const uint64_t block_len = TIFFIsTiled(tiff) ? TIFFTileSize64(tiff) : TIFFStripSize64(tiff);
    TIFFRGBAImage rgba;

    /* libtiff allocates a whole strip or tile, and has no limit of its own before 4.5. */
    if (block_len > (uint64_t)buffer_max(reader))
        return fail(reader, "a strip or tile exceeds the limit on pixels");
    if (!TIFFRGBAImageBegin(&rgba, tiff, 1, reader->problem))
        return fail(reader, reader->problem);
    rgba.req_orientation = rgba.orientation; /* it can mirror, but not transpose */
    const bool ok = TIFFRGBAImageGet(&rgba, packed, image->width, image->height);
    TIFFRGBAImageEnd(&rgba);
    static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "red is the low byte of a pixel");
    return ok ? NN_OK : fail(reader, reader->problem);
}

static void unpremultiply(struct image *image)
{
    for (size_t i = 0; i < (size_t)image->height * image->width; i++) {
        uint8_t *pixel = image->pixels + i * IMAGE_PIXEL;
        const unsigned alpha = pixel[IMAGE_COLORS];

        for (int c = 0; alpha > 0 && c < IMAGE_COLORS; c++)
            pixel[c] = (uint8_t)(pixel[c] < alpha ? pixel[c] * 255u / alpha : 255u);
    }
}

/* Tiles are decoded whole, and may all share the same few bytes of the file. */
static int check_tiles(const struct image *image, const struct reader *reader)
{
    const uint64_t most = 4 * (uint64_t)reader->request->pixels_max + SPARE_BYTES / PIXEL_BYTES_MAX;
    uint32_t height = 0, width = 0;

    TIFFGetField(reader->tiff, TIFFTAG_TILELENGTH, &height);
    TIFFGetField(reader->tiff, TIFFTAG_TILEWIDTH, &width);
    if (height > 0 && width > 0) {
        const uint64_t down = ((uint64_t)image->height + height - 1) / height * height;
        const uint64_t across = ((uint64_t)image->width + width - 1) / width * width;

        if (across > 0 && down <= most / across)
            return NN_OK;
    }
    return fail(reader, "its tiles are empty or far larger than the image");
}

static int read_page(struct image *image, struct reader *reader)
{
    uint32_t height = 0, width = 0;

    TIFFGetField(reader->tiff, TIFFTAG_IMAGELENGTH, &height);
    TIFFGetField(reader->tiff, TIFFTAG_IMAGEWIDTH, &width);
    describe(reader);
    int err = nn_image_allocate(image, reader->request, height, width);
    if (!err && TIFFIsTiled(reader->tiff))
        err = check_tiles(image, reader);
    if (!err)
        err = reader->colors > 0 ? read_samples(image, reader) : read_rgba(image, reader);
    if (err)
        return err;
    const bool has_alpha =
        reader->samples > reader->colors &&
        (reader->extra == EXTRASAMPLE_ASSOCALPHA || reader->extra == EXTRASAMPLE_UNASSALPHA);
    if (has_alpha && (reader->extra == EXTRASAMPLE_ASSOCALPHA || reader->colors == 0))
        unpremultiply(image);
    if (has_alpha)
        nn_image_flatten(image, reader->request);
    if (reader->colors == IMAGE_PIXEL)
        nn_image_from_cmyk(image);
    nn_image_orient(image, short_tag(reader, TIFFTAG_ORIENTATION, ORIENTATION_TOPLEFT));
    return NN_OK;
}

int nn_tiff_decode(struct image *image, const struct image_request *request)
{
    struct reader reader = {.request = request};
    int err = open_file(&reader);

    if (!err)
        err = read_page(image, &reader);
    close_file(&reader);
    return err;
}
