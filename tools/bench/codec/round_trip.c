/* SPDX-License-Identifier: MIT */
/* Lets train/quality.py round gradients with the library's own codecs, which are not exported. */
#include <cluster/collective/rotated.h>

enum { CHUNK = 16 * ROTATED_BLOCK };

/* Replaces the values with what a receiver decodes.  Returns false if the codec is unknown. */
__attribute__((visibility("default"))) bool round_trip(const char *codec, uint64_t seed,
                                                       float *values, size_t count);

bool round_trip(const char *codec, uint64_t seed, float *values, size_t count)
{
    struct rotation rotation = {.seed = seed};
    uint8_t bytes[CHUNK * sizeof(float)];

    if (!codec_parse_rotated(codec, &rotation.kind))
        return false;
    for (; rotation.first < count; rotation.first += CHUNK) {
        const size_t left = count - rotation.first;
        const size_t chunk_count = left < CHUNK ? left : CHUNK;

        rotated_encode(rotation, values + rotation.first, chunk_count, bytes);
        rotated_decode(rotation, bytes, values + rotation.first, chunk_count);
    }
    return true;
}
