/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_STRIP_POOL_H
#define BLOCKS_STRIP_POOL_H

/*
 * Reads the panels of a wide matrix in long runs.  A panel's rows are short pieces of its file, and
 * each costs a system call that takes longer than its bytes.  A strip is a panel together with its
 * neighbours in the file.  It is read at once, and waits in the pool until they have been taken.
 *
 * DESIGN: a caller may be wrong about the panels that follow.  A strip is therefore replaced only
 * after many reads have not used it, and while the pool is full, panels are read alone.  So wrong
 * guesses add only a small share to the bytes that are read.
 *
 * Any number of threads may use a pool at once.  One waits if its strip is still being read.
 */

#include <cluster/proto/tiling.h>

enum { STRIP_LEN_MAX = 8 << 20 };

/* A row-major matrix.  `read` fills a buffer without gaps, and returns NULL or an error message. */
struct strip_source {
    uint64_t key;       /* names its contents */
    bool is_by_columns; /* its file is column-major, so the neighbours of a panel lie below it */
    const char *(*read)(void *context, const struct panel *panel, void *out);
    void *context;
    const void *owner; /* of the strips that are read from it, for strip_pool_drop */
};

/* Where a panel lies in the direction of its neighbours: in bytes of a row, or else in rows. */
struct strip_span {
    size_t begin, len;
};

struct strip_span strip_span_of(const struct panel *panel, bool is_by_columns);

struct strip_pool;

/* It allocates each of its `count` strips at the first use.  NULL: there is no memory.  The other
 * functions take NULL as a pool without strips. */
struct strip_pool *strip_pool_open(uint32_t count);
void strip_pool_free(struct strip_pool *pool);

/* Has the effect of the source's `read`.  The caller expects that the panel's neighbours will soon
 * be read too, up to `end`.  That counts like a span, and lies within the matrix. */
const char *strip_pool_read(struct strip_pool *pool, const struct strip_source *source,
                            const struct panel *panel, size_t end, void *out);

/* A panel within its strip. */
struct strip_loan {
    struct strip *strip; /* NULL: there is none */
    const uint8_t *bytes;
    size_t stride;
};

/* Like strip_pool_read without the copy.  If the loan gets no strip, nothing was read.  Return the
 * loan even after an error. */
const char *strip_pool_borrow(struct strip_pool *pool, const struct strip_source *source,
                              const struct panel *panel, size_t end, struct strip_loan *loan);
void strip_pool_return(struct strip_pool *pool, struct strip_loan *loan);

/* Forgets the strips of an owner that will read no more. */
void strip_pool_drop(struct strip_pool *pool, const void *owner);

/* Forgets all strips, and frees the memory of all but a few.  No thread may be reading. */
void strip_pool_clear(struct strip_pool *pool);

#endif
