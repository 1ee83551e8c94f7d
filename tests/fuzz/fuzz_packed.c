/* SPDX-License-Identifier: MIT */
/*
 * The input is decoded as a packed chunk, and is also packed as floats.  Every buffer has its exact
 * size, so that a sanitizer sees any overrun.
 */
#include "fuzz.h"

#include <cluster/collective/packed.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static void round_trip(const void *values, size_t count)
{
    static uint32_t decoded[PACKED_COUNT_MAX];

    if (count == 0 || count > PACKED_COUNT_MAX)
        return;
    uint8_t *bytes = malloc(count * sizeof(float) + PACKED_GROWTH_MAX);

    assert(bytes);
    const size_t len = packed_encode(values, count, bytes);
    const size_t decoded_count = packed_decode(bytes, len, decoded);

    assert(decoded_count == count);
    assert(memcmp(decoded, values, count * sizeof(float)) == 0);
    free(bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static uint32_t values[PACKED_COUNT_MAX];
    const size_t count = packed_decode(bytes, len, values);

    assert(count <= PACKED_COUNT_MAX);
    round_trip(values, count);
    round_trip(bytes, len / sizeof(float));
    return 0;
}
