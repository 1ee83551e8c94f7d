/* SPDX-License-Identifier: MIT */
/* The first bytes of an archive.  Each name in them is a part of them. */
#include "fuzz.h"

#include <coordinator/matmul/records/archive_names.h>

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct archive_names names = {.head = (const char *)bytes, .len = len};
    char name[PATH_MAX];

    while (archive_names_next(&names, name))
        assert(memmem(bytes, len, name, strlen(name)));
    return 0;
}
