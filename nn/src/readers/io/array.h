/* SPDX-License-Identifier: MIT */
#ifndef NN_ARRAY_H
#define NN_ARRAY_H

/*
 * An array of numbers as it lies in a file, IDX or .npy: what the header says, and the way to the
 * elements.
 */

#include "file.h"
#include "nn/data.h"

enum { ARRAY_RANK_MAX = 8, ARRAY_NPY_HEAD_MAX = 12 + (64 << 10) };

struct array {
    char type;    /* NumPy's kind: 'b', 'u', 'i', 'f', or the strings 'S' and 'U' */
    size_t item;  /* bytes of an element */
    bool swapped; /* big-endian */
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

bool array_is_text(const struct array *array);

/* Is it uint8 or little-endian float32 in C order, and so usable in place? */
bool array_is_native(const struct array *array);

/* Widens an IEEE 754 binary16. */
float array_half(uint16_t bits);

/* Converts all elements, in C order.  NN_EFORMAT: one is outside the float32 range. */
int array_convert(const struct array *array, const uint8_t *elements, void *out,
                  enum nn_element element, const char *path, struct nn_error *error);

/* These parse a header and check that the elements follow it.  Contents are decompressed. */
int array_read_npy(struct array *out, struct file_in *file, struct nn_error *error);
int array_parse_npy(struct array *out, const struct file_bytes *contents, const char *path,
                    struct nn_error *error);
int array_read_idx(struct array *out, const struct file_bytes *contents, const char *path,
                   struct nn_error *error);

/* Likewise, from up to ARRAY_NPY_HEAD_MAX bytes of a file of `len`.  It also accepts empty arrays,
 * and longer strings. */
int array_parse_npy_head(struct array *out, const uint8_t *head, uint64_t len, const char *path,
                         struct nn_error *error);

#endif
