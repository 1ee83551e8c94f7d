/* SPDX-License-Identifier: MIT */
/* The greeting of rdt-cat's tunnel.  One that is read has valid names, and encodes to the same
 * bytes. */
#include "fuzz.h"

#include "rdt/tools/tunnel/greeting.h"

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct greeting greeting;
    uint8_t written[GREETING_MAX];

    if (!greeting_decode(&greeting, bytes, len))
        return 0;
    assert(greeting.count <= SERVICES_MAX);
    for (size_t i = 0; i < greeting.count; i++)
        assert(greeting_is_name(greeting.names[i], strlen(greeting.names[i])));
    const size_t written_len = greeting_encode(&greeting, written);

    assert(written_len == len);
    assert(memcmp(written, bytes, len) == 0);
    return 0;
}
