/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_NPZ_WRITER_H
#define COORDINATOR_STORE_NPZ_WRITER_H

/* Streams arrays into an .npz file, with zip64 where the sizes need it.  Equal arrays
 * give equal bytes. */

#include <nn/matrix_files.h>

#include <stdio.h>

/* It has either `elements` or `read`. */
struct npz_array {
    const char *name; /* with the suffix .npy */
    struct nn_npy_layout layout;
    const void *elements;
    /* Is asked for each element once, in order.  Returns 0 or an errno. */
    int (*read)(void *context, uint64_t first, size_t count, void *out);
    void *context; /* NULL: that of npz_write */
    bool is_compressed;
};

/* NULL, or the Debian package without which this build writes no .npz files. */
const char *npz_missing_package(void);

/* The stream is empty and seekable, and stays open.  Returns 0 or an errno. */
int npz_write(FILE *stream, const struct npz_array *arrays, size_t count, void *context);

#endif
