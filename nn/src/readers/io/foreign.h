/* SPDX-License-Identifier: MIT */
#ifndef NN_FOREIGN_H
#define NN_FOREIGN_H

/* Recognizes formats that libnn does not parse.  A result follows a file's name in a message, and
 * says what the file is and how to convert it.  NULL: it is none of them. */

#include "nn/data.h"

#include <stdbool.h>
#include <stddef.h>

enum { FOREIGN_HEAD_BYTES = 512 }; /* enough of a file for nn_foreign_binary */

bool nn_foreign_is_zip(const void *bytes, size_t len);
bool nn_foreign_is_pytorch(const void *bytes, size_t len, const char *path);

/* Whether this whole file is a table that needs a converter. */
bool nn_foreign_table(const void *bytes, size_t len, enum nn_converted_format *out);

/* Such a table, PyTorch, pickle and HDF5. */
const char *nn_foreign_binary(const void *bytes, size_t len, const char *path);

/* ARFF, libsvm and JSON lists of lists.  A table can look like them, so this is only a guess. */
const char *nn_foreign_text(const char *text, size_t len);

/* The advice for matrices ends in a shell command, whose last word FILE stands for the path. */
extern const char nn_foreign_sparse_matrix[];

/* For a file that should hold a matrix: MatrixMarket, Octave's sparse text, .npz, .mat and HDF5. */
const char *nn_foreign_matrix(const void *bytes, size_t len);

/* For a matrix that could not be read: the formats of nn_foreign_text, or binary data of no known
 * format. */
const char *nn_foreign_raw_matrix(const void *bytes, size_t len, const char *path);

#endif
