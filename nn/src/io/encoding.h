/* SPDX-License-Identifier: MIT */
#ifndef NN_ENCODING_H
#define NN_ENCODING_H

#include "file.h"
#include "nn/data.h"

/* Replaces the contents of a text file with valid UTF-8 that has no NUL; a byte order mark stays.
 * encoding NULL or "": UTF-8, UTF-16 and UTF-32 are detected, anything else is Windows-1252. */
int nn_encoding_decode(struct file_bytes *text, const char *encoding, const char *path,
                       struct nn_notes *notes, struct nn_error *error);

/* Converts len bytes to UTF-8.  *out_len is the capacity before and the bytes written after. false:
 * invalid text, unknown encoding or too little capacity. */
bool nn_encoding_convert(const char *encoding, uint8_t *bytes, size_t len, char *out,
                         size_t *out_len);

#endif
