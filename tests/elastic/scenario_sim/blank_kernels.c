/* SPDX-License-Identifier: MIT */
/* A blank script's values are all zero, and so are the results of these kernels.  The linker puts
 * them in place of the library's, so that they take virtual time instead of real time. */
#include "../script.h"

#include <cluster/collective/equalize.h>
#include <cluster/collective/rotated.h>

/* Assumed times for each float, and for each operation of the merge rule. */
static const double rotated_encode_ns = 3, rotated_decode_ns = 1.5;
static const double dense_encode_ns = 0.5, dense_decode_ns = 0.25;
static const double flop_ns = 0.03;

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming): the linker's names. */
/* NOLINTBEGIN(readability-non-const-parameter): the library's signatures. */
__typeof__(rotated_encode) __wrap_rotated_encode;
__typeof__(rotated_decode) __wrap_rotated_decode;
__typeof__(codec_encode) __wrap_codec_encode;
__typeof__(codec_decode) __wrap_codec_decode;
__typeof__(equalize) __wrap_equalize;
__typeof__(outliers_measure) __wrap_outliers_measure;

void __wrap_rotated_encode(struct rotation rotation, const float *values, size_t count,
                           uint8_t *bytes)
{
    (void)values;
    memset(bytes, 0, codec_len((struct codec){rotation.kind, 0}, count));
    script_charge(rotated_encode_ns * (double)count);
}

void __wrap_rotated_decode(struct rotation rotation, const uint8_t *bytes, float *values,
                           size_t count)
{
    (void)rotation;
    (void)bytes;
    memset(values, 0, count * sizeof *values);
    script_charge(rotated_decode_ns * (double)count);
}

void __wrap_codec_encode(struct codec codec, const float *values, float *residual, size_t count,
                         void *bytes)
{
    (void)values;
    (void)residual;
    memset(bytes, 0, codec_len(codec, count));
    if (codec.kind != CODEC_F32)
        script_charge(dense_encode_ns * (double)count);
}

bool __wrap_codec_decode(struct codec codec, const void *bytes, size_t len, float *values,
                         size_t count)
{
    (void)bytes;
    memset(values, 0, count * sizeof *values);
    if (codec.kind != CODEC_F32)
        script_charge(dense_decode_ns * (double)count);
    return len == codec_len(codec, count);
}

void __wrap_equalize(const struct equalizer *equalizer, float *matrix, size_t rows, size_t columns)
{
    (void)matrix;
    script_charge(flop_ns * equalize_flops(equalizer->strip, rows, columns));
}

bool __wrap_outliers_measure(const struct outliers *outliers, const struct bucket *bucket,
                             const float *values, float *largest)
{
    (void)outliers;
    (void)bucket;
    (void)values;
    (void)largest;
    return true;
}
/* NOLINTEND(readability-non-const-parameter) */
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */
