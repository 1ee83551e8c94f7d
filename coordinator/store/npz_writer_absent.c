/* SPDX-License-Identifier: MIT */
/* Replaces npz_writer.c in the core build. */
#include <coordinator/store/npz_writer.h>

#include <errno.h>

const char *npz_missing_package(void)
{
    return "libzip-dev";
}

int npz_write(FILE *stream, const struct npz_array *arrays, size_t count, void *context)
{
    (void)stream;
    (void)arrays;
    (void)count;
    (void)context;
    return ENOTSUP;
}
