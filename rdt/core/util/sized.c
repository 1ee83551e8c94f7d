/* SPDX-License-Identifier: MIT */
#include "sized.h"

#include "complaint.h"

#include <rdt/rdt.h>
#include <string.h>

bool sized_read(void *own, size_t own_size, const void *given)
{
    const uint8_t *bytes = given;
    const size_t size = given ? *(const size_t *)given : 0;

    memset(own, 0, own_size);
    if (given)
        memcpy(own, given, size < own_size ? size : own_size);
    *(size_t *)own = own_size;
    for (size_t i = own_size; i < size; i++)
        if (bytes[i] != 0)
            return false;
    return !given || size >= sizeof size;
}

int sized_reject(const char *name, char *why, size_t why_cap)
{
    struct complaint line = complaint_begin(why, why_cap);

    complaint_say(&line, name);
    complaint_say(&line, " has no size or sets a field unknown to librdt " RDT_VERSION);
    return RDT_EINVAL;
}
