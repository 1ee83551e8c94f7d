/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PEER_MESSAGE_H
#define LIB_ELASTIC_PEER_MESSAGE_H

/* Messages between the members of an elastic group.  Each is the body of a CHUNK, and begins with
 * its kind.  They arrive in any order. */

#include <cluster/member/peering.h>

enum peer_message_kind {
    PEER_CONTRIBUTION,
    PEER_COLLECTIVE,
    PEER_WANT,
    PEER_PIECE,
    PEER_CONFIRMATION,
    PEER_PROBE,
    PEER_PEAK,
    PEER_RETRACTION,
    PEER_RATE,
    PEER_KINDS
};

enum { PEER_HEADER = 8 };

/* Returns `len` bytes for filling, or NULL. */
static inline uint8_t *peer_message_send(struct peering *peering, uint32_t rank,
                                         enum peer_message_kind kind, size_t len)
{
    const uint64_t header = kind;
    /* These two pace themselves by the link's acknowledgements. */
    const bool needs_link = kind == PEER_PIECE || kind == PEER_PROBE;
    uint8_t *bytes = needs_link ? peering_message(peering, rank, PEER_HEADER + len)
                                : peering_collective_message(peering, rank, PEER_HEADER + len);

    if (!bytes)
        return NULL;
    memcpy(bytes, &header, PEER_HEADER);
    return bytes + PEER_HEADER;
}

#endif
