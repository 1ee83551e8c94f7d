/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_SERVICE_H
#define CLUSTER_PROTO_SERVICE_H

/*
 * The messages between `serve` and its matrix clients, on a SOCK_SEQPACKET Unix socket.  Both ends
 * are on one machine, so these structs are sent as they are.  See docs/protocol.md.
 */

#include <stdint.h>

enum {
    SERVICE_VERSION = 1,
    SERVICE_REGIONS = 4096,   /* shared buffers and cached operands of one client */
    SERVICE_PENDING_MAX = 64, /* its requests that have no reply yet */
    SERVICE_TERMS_MAX = 256,
    SERVICE_TEXT_MAX = 200
};

enum service_kind {
    SERVICE_ATTACH = 1, /* the memfd sent along, sealed against shrinking, becomes out.region */
    SERVICE_RELEASE,    /* out.region; has no reply */
    SERVICE_CACHE,      /* a copy of n bytes of the operand becomes out.region */
    SERVICE_MULTIPLY,
    SERVICE_COMBINE /* k operands of n elements */
};

struct service_operand {
    uint32_t region;
    uint16_t transposed, broadcast;
    uint64_t offset;
    double weight;
};

/* The message ends after the last operand in use. */
struct service_request {
    uint32_t kind, id;
    uint32_t f64, where; /* where: 0 automatic, 1 local, 2 nodes */
    uint64_t batch, m, n, k;
    struct service_operand out, operands[SERVICE_TERMS_MAX];
};

enum service_status { SERVICE_OK, SERVICE_INVALID, SERVICE_FULL, SERVICE_FAILED };

/* The first one greets the client, and has SERVICE_VERSION as its id. */
struct service_reply {
    uint32_t status, id;
    uint64_t blocks, remote_blocks, reissued_blocks, bytes_sent, block_rows, block_columns;
    char text[SERVICE_TEXT_MAX];
};

#endif
