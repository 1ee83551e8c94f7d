/* SPDX-License-Identifier: MIT */
#ifndef NN_SOURCE_H
#define NN_SOURCE_H

/* Datasets from two arrays: the samples, and their labels or targets. */

#include "../data/load.h"

struct source {
    const char *path; /* borrowed; NULL: there is no such array */
    struct array array;
    struct file_bytes contents; /* IDX or .npy, decompressed; the caller loads and unloads it */
};

/* Fills an empty dataset, which may take over samples->contents. */
int nn_source_read(struct nn_dataset *data, const struct load *load, struct source *samples,
                   struct source *answers);

#endif
