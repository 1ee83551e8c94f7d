/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_POST_H
#define LIB_ELASTIC_POST_H

/* Messages between the members of an elastic group.  Each is the body of a CHUNK, and begins with
 * its kind.  They arrive in any order. */

#include <cluster/member/peering.h>

enum post_kind { POST_CONTRIBUTION, POST_COLLECTIVE, POST_WANT, POST_PIECE, POST_KINDS };

enum { POST_HEADER = 8 };

/* Returns `len` bytes for filling, or NULL. */
static inline uint8_t *post_send(struct peering *peering, uint32_t rank, enum post_kind kind,
                                 size_t len)
{
    const uint64_t header = kind;
    uint8_t *bytes = peering_message(peering, rank, POST_HEADER + len);

    if (!bytes)
        return NULL;
    memcpy(bytes, &header, POST_HEADER);
    return bytes + POST_HEADER;
}

#endif
