/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* madvise */

#include "gunzip.h"

#include <dlfcn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

enum {
    PACKED_LEN_MIN = 1 << 16,
    RATIO_MAX = 20, /* file_check_expansion allows this at any size */
    HUGE_PAGE = 2 << 20
};

struct libdeflate_decompressor;

struct libdeflate {
    struct libdeflate_decompressor *(*alloc)(void);
    int (*decompress)(struct libdeflate_decompressor *decompressor, const void *in, size_t in_len,
                      void *out, size_t out_len, size_t *in_used, size_t *out_used);
    void (*release)(struct libdeflate_decompressor *decompressor);
};

static bool find(void *library, const char *name, void *function)
{
    const void *address = dlsym(library, name);

    memcpy(function, &address, sizeof address);
    return address != NULL;
}

/* true: the first member is the whole file, and fills `out` exactly. */
static bool decompress(void *library, const uint8_t *packed, size_t packed_len, uint8_t *out,
                       size_t len)
{
    struct libdeflate api;
    size_t used = 0;

    if (!find(library, "libdeflate_alloc_decompressor", &api.alloc) ||
        !find(library, "libdeflate_gzip_decompress_ex", &api.decompress) ||
        !find(library, "libdeflate_free_decompressor", &api.release))
        return false;
    struct libdeflate_decompressor *decompressor = api.alloc();

    if (!decompressor)
        return false;
    const int err = api.decompress(decompressor, packed, packed_len, out, len, &used, NULL);

    api.release(decompressor);
    return err == 0 && used == packed_len;
}

uint8_t *nn_gunzip(const uint8_t *packed, size_t packed_len, size_t *len)
{
    size_t stated_len = 0;
    void *out = NULL;

    if (packed_len < PACKED_LEN_MIN)
        return NULL;
    /* A member ends with its length, little-endian (RFC 1952, 2.3.1). */
    for (size_t i = 1; i <= 4; i++)
        stated_len = stated_len << 8 | packed[packed_len - i];
    if (stated_len < packed_len / 2 || stated_len / RATIO_MAX > packed_len ||
        posix_memalign(&out, HUGE_PAGE, stated_len) != 0)
        return NULL;
    madvise(out, stated_len / HUGE_PAGE * HUGE_PAGE, MADV_HUGEPAGE); /* a refusal costs only time */
    void *library = dlopen("libdeflate.so.0", RTLD_NOW);
    const bool is_done = library && decompress(library, packed, packed_len, out, stated_len);

    if (library)
        dlclose(library);
    if (!is_done) {
        free(out);
        return NULL;
    }
    *len = stated_len;
    return out;
}
