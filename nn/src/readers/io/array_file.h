/* SPDX-License-Identifier: MIT */
#ifndef NN_ARRAY_FILE_H
#define NN_ARRAY_FILE_H

/* Lists the arrays of a binary file, and reads each from start to end in constant memory. */

#include "array.h"
#include "nn/records.h"
#include "npz.h"

/* The formats of the TEXMEX and big-ann benchmarks, which only their suffixes identify. */
struct vector_format {
    const char *suffix;
    char type;
    uint8_t item;
    bool has_row_lengths;
};

/* NULL: it is none of them. */
const struct vector_format *nn_vector_format_of(const char *path);

struct listed_array {
    struct array array; /* its first extent may be 0 */
    bool is_bfloat16;
    char problem[160]; /* why it cannot be read; then `array` is zero */
};

struct array_file {
    enum nn_record_format format;
    struct file_in in;
    struct npz npz;
    struct names names; /* the only array of a format without names is called "" */
    struct listed_array *arrays;
};

/* `path` is borrowed.  Close the file even after a failure. */
int nn_array_file_open(struct array_file *file, const char *path, enum nn_record_format format,
                       struct nn_error *error);
void nn_array_file_close(struct array_file *file);

/* Zero it, and set the first two.  Close it before its file. */
struct array_cursor {
    struct array_file *file;
    size_t idx;
    struct npz_member member;
    uint64_t fetched; /* bytes that have been in the buffer */
    uint64_t done;    /* bytes of elements that have been read */
    size_t at, len;   /* in the buffer */
    uint8_t buffer[ARRAY_NPY_HEAD_MAX];
};

/* Reads the next bytes of the elements. */
int nn_array_cursor_read(struct array_cursor *cursor, void *out, size_t len,
                         struct nn_error *error);
void nn_array_cursor_close(struct array_cursor *cursor);

#endif
