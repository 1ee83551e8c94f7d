/* SPDX-License-Identifier: MIT */
/*
 * The input is a codec, a count and a payload.  The payload is decoded as it is, and also encoded
 * as floats.  Every buffer has its exact size, so that a sanitizer sees any overrun.
 */
#include "fuzz.h"

#include <cluster/collective/rotated.h>

#include <assert.h>
#include <math.h>
#include <stdlib.h>

static bool is_finite(const float *values, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!isfinite(values[i]))
            return false;
    }
    return true;
}

static void decode(struct codec codec, struct fuzz_input payload, size_t count)
{
    uint8_t *bytes = fuzz_copy(payload.at, payload.left);
    float *values = malloc(count * sizeof *values);

    assert(values);
    if (codec_decode(codec, bytes, payload.left, values, count))
        assert(payload.left == codec_len(codec, count));
    free(values);
    free(bytes);
}

static void round_trip(struct codec codec, const uint8_t *floats, size_t count)
{
    void *values = fuzz_copy(floats, count * sizeof(float));
    float *residual = calloc(count, sizeof *residual);
    uint8_t *bytes = malloc(codec_len(codec, count));
    bool was_finite = is_finite(values, count), is_accepted;

    assert(residual);
    assert(bytes);
    codec_encode(codec, values, residual, count, bytes);
    is_accepted = codec_decode(codec, bytes, codec_len(codec, count), values, count);
    assert(is_accepted);
    assert(is_finite(values, count) == was_finite);
    assert(is_finite(residual, count));
    free(bytes);
    free(residual);
    free(values);
}

static void check(struct codec codec, struct fuzz_input payload, size_t count)
{
    if (payload.left >= sizeof(float))
        round_trip(codec, payload.at, payload.left / sizeof(float));
    decode(codec, fuzz_take(&payload, codec_len(codec, count)), count);
}

/* The payload is encoded as floats, and its start is also decoded as it is. */
static void check_rotated(struct rotation rotation, struct fuzz_input payload)
{
    const size_t count = payload.left / sizeof(float);

    if (count == 0)
        return;
    void *values = fuzz_copy(payload.at, count * sizeof(float));
    uint8_t *bytes = fuzz_copy(payload.at, codec_len((struct codec){rotation.kind, 0}, count));
    float *decoded = malloc(count * sizeof *decoded);

    assert(decoded);
    rotated_decode(rotation, bytes, decoded, count);
    rotated_encode(rotation, values, count, bytes);
    rotated_decode(rotation, bytes, decoded, count);
    assert(is_finite(decoded, count) == is_finite(values, count));
    free(decoded);
    free(bytes);
    free(values);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    enum codec_kind kind = (enum codec_kind)(fuzz_u8(&input) % CODEC_KINDS);
    struct codec codec = {kind, fuzz_u32(&input) % CODEC_PPM + 1};
    size_t count = fuzz_u32(&input) % (2 * CODEC_TOPK_BLOCK) + 1;

    check(codec, input, count);
    if (kind == CODEC_INT8) /* whose blocks have the same size and start with a scale too */
        check((struct codec){CODEC_INT4, 0}, input, count);
    static const enum codec_kind rotated[] = {CODEC_ROT8, CODEC_ROT6, CODEC_ROT4};

    check_rotated((struct rotation){rotated[count % 3], codec.keep_ppm, 0}, input);
    return 0;
}
