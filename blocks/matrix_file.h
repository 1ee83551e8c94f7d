/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_MATRIX_FILE_H
#define BLOCKS_MATRIX_FILE_H

/*
 * Reads and writes panels of a strided array in a file.  A panel addresses the array as if it were
 * row-major, without gaps, and of float or double.  The file is never mapped, so it takes none of
 * the process's memory, and one that shrinks causes an error instead of SIGBUS.
 *
 * Any number of threads may use one at once.
 */

#include <cluster/proto/tiling.h>

enum { MATRIX_FILE_RANK_MAX = 8 };

struct matrix_file {
    int fd;               /* borrowed */
    const uint8_t *bytes; /* not NULL: the contents are read from here instead */
    char kind;            /* NumPy's: 'b', 'u', 'i' or 'f' */
    uint8_t item;         /* bytes of an element */
    bool swapped;         /* big-endian */
    uint64_t offset;      /* of the element whose indices are all 0 */
    uint32_t rank;
    uint64_t shape[MATRIX_FILE_RANK_MAX];
    int64_t strides[MATRIX_FILE_RANK_MAX]; /* in bytes; they may be 0 or negative */
};

/* `count` floats or doubles at the start of a file. */
struct matrix_file matrix_file_flat(int fd, bool f64, uint64_t count);

struct matrix_extent {
    uint64_t count;      /* of elements */
    uint64_t begin, end; /* the bytes of the file between which they lie */
};

/* false: the type is unknown, or the array is empty, too large, or begins before the file does.
 * The functions below need an array that passes, and a panel within it. */
bool matrix_file_measure(const struct matrix_file *file, struct matrix_extent *out);

/* Do its elements need no conversion? */
bool matrix_file_is_native(const struct matrix_file *file, bool f64);

/* 0 or an errno.  ENODATA: the file is too short.  ERANGE: a finite value overflows the type. */
int matrix_file_read(const struct matrix_file *file, bool f64, const struct panel *panel,
                     void *out);

/* Likewise for an operand of this block, whose `stored` is BLOCK_WIDE or else block_type_for the
 * file.  The panel counts bytes of that type. */
int matrix_file_read_operand(const struct matrix_file *file, const struct block *block,
                             enum block_side side, const struct panel *panel, void *out);

/* 0 or an errno.  The elements are of the file's own type, which is little-endian.  The bytes
 * between them are left alone. */
int matrix_file_write(const struct matrix_file *file, const struct panel *panel, const void *bytes);

/* Both move consecutive bytes as they are, in one system call if possible, and fail likewise. */
int matrix_file_read_bytes(int fd, void *out, size_t len, int64_t at);
int matrix_file_write_bytes(int fd, const void *bytes, size_t len, int64_t at);

#endif
