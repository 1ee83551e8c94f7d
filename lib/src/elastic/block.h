/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_BLOCK_H
#define LIB_ELASTIC_BLOCK_H

/*
 * Shared bytes, in memory or in a temporary file without a name.  Files hold what would otherwise
 * cost copies of the model: snapshots, and entries on their way to a member that is catching up.
 * References are counted under the member's lock.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct block {
    uint32_t references;
    size_t len;
    uint8_t *bytes; /* NULL: they are in the file */
    int file;
};

/* Each with one reference, or NULL.  Memory starts zeroed.  A file is in the directory, /var/tmp or
 * /tmp, whichever first has space for `len` bytes; without a directory, or space, it is in memory.
 * Writing may extend it. */
struct block *block_new(size_t len);
struct block *block_new_file(size_t len, const char *directory);

/* The same, but never in memory. */
struct block *block_new_disk_file(size_t len, const char *directory);

struct block *block_hold(struct block *block);
void block_release(struct block *block); /* may be NULL */

/* false: an I/O error. */
bool block_read(const struct block *block, size_t offset, void *out, size_t len);
bool block_write(struct block *block, size_t offset, const void *bytes, size_t len);

/* Its bytes, wherever they are, until block_unmap.  NULL: no memory. */
uint8_t *block_map(const struct block *block);
void block_unmap(const struct block *block, uint8_t *bytes); /* `bytes` may be NULL */

static inline float *block_floats(const struct block *block, size_t offset)
{
    return (float *)(void *)(block->bytes + offset);
}

#endif
