/* SPDX-License-Identifier: MIT */
/* A JSON list after its opening bracket.  What is accepted follows JSON's grammar, and has the
 * values of strtod. */
#include "fuzz.h"

#include <nn/internal/number_list.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { CAPACITY = 16 };

static const char *skip_digits(const char *at)
{
    const size_t count = strspn(at, "0123456789");

    assert(count > 0);
    return at + count;
}

static const char *skip_number(const char *at)
{
    at += *at == '-';
    at = *at == '0' ? at + 1 : skip_digits(at);
    if (*at == '.')
        at = skip_digits(at + 1);
    if (*at == 'e' || *at == 'E')
        at = skip_digits(at + 1 + (at[1] == '+' || at[1] == '-'));
    return at;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    double values[CAPACITY];
    const char *const text = (const char *)bytes, *at = text;
    const size_t count = nn_number_list_read(text, len, values, CAPACITY);

    assert(count <= CAPACITY);
    for (size_t i = 0; i < count; i++) {
        at += strspn(at, " ");
        const char *end = skip_number(at);

        assert(values[i] == strtod(at, NULL));
        assert(*end == (i + 1 < count ? ',' : ']'));
        at = end + 1;
    }
    assert(count == 0 || at == text + len);
    return 0;
}
