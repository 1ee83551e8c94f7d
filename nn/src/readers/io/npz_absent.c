/* SPDX-License-Identifier: MIT */
/* Replaces npz.c in the core build.  No archive opens, so no member is ever read. */
#include "npz.h"

#include <stdlib.h>

int nn_npz_open(struct npz *npz, const char *path, struct nn_error *error)
{
    *npz = (struct npz){.path = path};
    return file_fail(error, NN_EFORMAT, path,
                     "this core build cannot read .npz files; use .npy files, or install "
                     "libzip-dev and make the default build");
}

void nn_npz_close(struct npz *npz)
{
    (void)npz;
}

int nn_npz_member_open(struct npz_member *member, const struct npz *npz, size_t idx,
                       struct nn_error *error)
{
    (void)member;
    (void)npz;
    (void)idx;
    (void)error;
    abort();
}

void nn_npz_member_close(struct npz_member *member)
{
    (void)member;
}

int nn_npz_member_read(struct npz_member *member, void *out, size_t len, struct nn_error *error)
{
    (void)member;
    (void)out;
    (void)len;
    (void)error;
    abort();
}
