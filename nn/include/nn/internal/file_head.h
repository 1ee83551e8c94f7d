/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_FILE_HEAD_H
#define NN_INTERNAL_FILE_HEAD_H

/* This header is not installed. */
#include <stddef.h>

/* Reads up to `len` bytes from the start of a file, decompressed if it is gzipped.  Returns how
 * many there are, or 0 if it is unreadable. */
size_t nn_file_head(const char *path, void *bytes, unsigned len);

#endif
