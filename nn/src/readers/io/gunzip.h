/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_IO_GUNZIP_H
#define NN_SRC_IO_GUNZIP_H

/*
 * Decompresses an ordinary gzip file with libdeflate, which needs less than half of zlib's time.
 * That library is optional and loaded at run time, so programs link libnn without it.
 */

#include <stddef.h>
#include <stdint.h>

/* Returns the contents, which the caller frees.  NULL: zlib has to read the file, and will report
 * any error.  That is so if it is small, damaged, has several members or expands unusually far. */
uint8_t *nn_gunzip(const uint8_t *packed, size_t packed_len, size_t *len);

#endif
