/* SPDX-License-Identifier: MIT */
#ifndef NN_NPZ_H
#define NN_NPZ_H

/* NumPy's .npz: a ZIP archive of .npy files. */

#include "file.h"
#include "nn/data.h"

/* Which array to load: by name, or else by the usual names (x_train, y, images, arr_0 ...). */
struct npz_request {
    const char *name;
    const char *other; /* the name of the other array of the pair, or NULL */
    bool optional;     /* the file may lack `name` */
    bool answers;      /* labels or targets rather than samples */
    bool test;
};

bool nn_npz_is_archive(const char *path);
bool nn_npz_has_test(const char *path);

/* The bytes of one member, decompressed and checked against its CRC. */
int nn_npz_load(struct file_bytes *out, const char *path, const struct npz_request *request,
                struct nn_notes *notes, struct nn_error *error);

#endif
