/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_BUFFERS_H
#define CLUSTER_COLLECTIVE_BUFFERS_H

/*
 * Memory for messages.  Chunk-sized buffers are reused, because malloc returns them to the kernel
 * between operations and each page then faults again.  Starts zeroed.
 */

#include <stddef.h>

struct buffers {
    struct buffer *taken, *spare;
    size_t spare_count;
};

/* Also frees the buffers that were not given back. */
void buffers_close(struct buffers *buffers);

/* Aligned like malloc, or NULL. */
void *buffers_take(struct buffers *buffers, size_t len);
void buffers_give(struct buffers *buffers, void *bytes);

#endif
