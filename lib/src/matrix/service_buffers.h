/* SPDX-License-Identifier: MIT */
#ifndef LIB_SRC_SERVICE_BUFFERS_H
#define LIB_SRC_SERVICE_BUFFERS_H

/* The memory that a client shares with the matrix service.  Unused buffers are kept for a while,
 * because new pages cost more than a copy.  Calls need the link's mutex. */

#include "service_link.h"

enum { BUFFERS_MAX = 512 }; /* their indices are their regions */

struct shared_buffer {
    uint8_t *bytes; /* NULL: none */
    size_t len;
    uint32_t region, users;
    uint64_t used_at;
    bool is_allocated; /* by the application */
};

struct shared_buffers {
    struct service_link *link;
    struct shared_buffer all[BUFFERS_MAX];
    uint32_t end;
    uint64_t clock;
};

/* A buffer of at least `len` bytes with one user. */
int shared_take(struct shared_buffers *buffers, size_t len, struct shared_buffer **out);
void shared_put(struct shared_buffers *buffers, struct shared_buffer *buffer);

/* The application's buffer that contains this address, or NULL. */
struct shared_buffer *shared_find(struct shared_buffers *buffers, const void *address);

/* Frees the unused buffers, or all. */
void shared_free(struct shared_buffers *buffers, bool also_used);

#endif
