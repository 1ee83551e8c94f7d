/* SPDX-License-Identifier: MIT */
#ifndef NN_ARRAY_H
#define NN_ARRAY_H

/*
 * An array of numbers as it lies in a file, IDX or .npy: what the header says, and the way to the
 * elements.
 */

#include "file.h"

enum { ARRAY_RANK_MAX = 8 };

struct array {
    char type;    /* of an element: 'u' or 'i', whole numbers; 'f' */
    size_t item;  /* its bytes: 1, 2, 4 or 8; 'f': 4 or 8 */
    bool fortran; /* the first dimension runs fastest */
    uint32_t rank;
    size_t shape[ARRAY_RANK_MAX]; /* of `rank` dimensions, each at least 1 */
    uint64_t at;                  /* the first element's place in the file */
};

/* NN_EFORMAT: the file of len bytes is shorter or longer than the array.  What passed can be
 * counted in size_t. */
int array_check_len(const struct array *array, uint64_t len, const char *path,
                    struct nn_error *error);

/* Elements for one index of the first dimension: of a sample, of a row. */
size_t array_rest(const struct array *array);

/* The idx-th element as it lies. */
double array_element(const struct array *array, const uint8_t *elements, size_t idx);

/* All elements in C order: bytes stay bytes, everything else becomes float.  NN_EFORMAT: one is
 * beyond it. */
int array_convert(const struct array *array, const uint8_t *elements, void *out, const char *path,
                  struct nn_error *error);

/* The headers: everything up to the elements, which are there.  Contents are unpacked.  types: of
 * elements that are allowed, "f" or "uif". */
int array_read_npy(struct array *out, struct file_in *file, const char *types,
                   struct nn_error *error);
int array_read_idx(struct array *out, const struct file_bytes *contents, const char *path,
                   struct nn_error *error);

#endif
