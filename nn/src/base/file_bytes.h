/* SPDX-License-Identifier: MIT */
#ifndef NN_FILE_BYTES_H
#define NN_FILE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* All bytes of a file, to be read in place: mapped, so that they take no memory of their own, or
 * unpacked when it is a gzip stream.  Who maps a file relies on its staying as it is. */
struct file_bytes {
    uint8_t *at; /* not to be written when mapped */
    size_t len;  /* above 0 */
    bool mapped;
    bool borrowed; /* it counts as mapped, but is the caller's memory */
};

/* Unmaps or frees them, unless they are borrowed.  They may be zeroed. */
void file_unload(struct file_bytes *bytes);

#endif
