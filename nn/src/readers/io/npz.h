/* SPDX-License-Identifier: MIT */
#ifndef NN_NPZ_H
#define NN_NPZ_H

/* NumPy's .npz: a ZIP archive of .npy files. */

#include "../text/names.h"
#include "file.h"
#include "nn/data.h"

struct npz {
    const char *path; /* borrowed */
    struct zip *zip;
    uint64_t len;
    struct names members; /* without ".npy", in the archive's order */
};

struct npz_member {
    const struct npz *npz;
    size_t idx;
    struct zip_file *file;
    uint64_t len, done; /* decompressed bytes */
};

/* Close both even after a failure.  A zeroed one may be closed too. */
int nn_npz_open(struct npz *npz, const char *path, struct nn_error *error);
void nn_npz_close(struct npz *npz);
int nn_npz_member_open(struct npz_member *member, const struct npz *npz, size_t idx,
                       struct nn_error *error);
void nn_npz_member_close(struct npz_member *member);

/* Reads exactly `len` more bytes.  With the last one, it checks the CRC. */
int nn_npz_member_read(struct npz_member *member, void *out, size_t len, struct nn_error *error);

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
