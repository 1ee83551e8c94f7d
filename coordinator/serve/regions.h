/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_REGIONS_H
#define COORDINATOR_SERVE_REGIONS_H

/* The memory of one matrix client: buffers that it shares, and copies that it has cached.  Only the
 * client's thread uses them. */

#include <cluster/proto/service.h>
#include <coordinator/serve/dispatch_loop.h>

/* What all clients share. */
struct matrix_service {
    struct dispatch_loop *loop;
    enum operation_where where; /* for requests that leave it open */
    bool check;
    uint64_t memory;          /* of the machine */
    _Atomic uint64_t cached;  /* bytes of private copies */
    _Atomic uint32_t pending; /* requests */
};

struct region {
    uint8_t *bytes;
    size_t len;
    uint64_t key;   /* of a cached copy; 0: shared */
    uint32_t users; /* the table and the pending requests */
};

struct regions {
    struct matrix_service *service;
    struct region *table[SERVICE_REGIONS];
    uint64_t shared_bytes;
    uint32_t shared_count;
};

/* These three explain a failure in the reply. */
void regions_attach(struct regions *regions, uint32_t id, int fd, struct service_reply *reply);
void regions_cache(struct regions *regions, const struct service_request *request,
                   struct service_reply *reply);

/* The region that holds `len` bytes at the operand's offset, with one more user; or NULL. */
struct region *regions_use(struct regions *regions, const struct service_operand *operand,
                           size_t len, struct service_reply *reply);
void regions_unuse(struct regions *regions, struct region *region);

/* Frees the number at once, and the memory when no request uses it. */
void regions_release(struct regions *regions, uint32_t id);

__attribute__((format(printf, 3, 4))) void
reply_fail(struct service_reply *reply, enum service_status status, const char *format, ...);

#endif
