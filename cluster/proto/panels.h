/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_PANELS_H
#define CLUSTER_PROTO_PANELS_H

/* How panels travel to nodes and between them: docs/protocol.md, "Blocks". */

#include <cluster/proto/blocks.h>
#include <cluster/proto/training.h>

enum {
    PANEL_CHUNK_HEADER = 37,
    PANEL_PART_LEN = BODY_MAX - 64, /* the same on both routes; only the last part is shorter */
    PANEL_GROUP_MAX = 64,           /* a node and its peers at one time */
    PANEL_PEERS_BODY_MAX = 1 + PANEL_GROUP_MAX * VIEW_PEER_LEN_MAX
};

/* `encoding` of OPERAND. */
enum panel_encoding { PANEL_IS_PLAIN, PANEL_IS_PACKED };

/* The length of the part that starts at `offset`, which is below `len`. */
size_t panel_part_len(size_t len, size_t offset);

/* A panel on one node.  Slots are reused, but serial numbers are not. */
struct panel_place {
    uint32_t slot;
    uint64_t serial;
};

/* The start of a CHUNK's body.  The bytes of a PANEL_PART follow, or for PANEL_PACKED a body of
 * palette.h. */
struct panel_chunk {
    enum panel_chunk_kind { PANEL_REQUEST, PANEL_PART, PANEL_STOP, PANEL_PACKED } kind;
    uint32_t sender;             /* the id of the node that sends this chunk */
    struct panel_place from, to; /* on the node that has the panel, and on the one that pulls it */
    uint64_t offset;             /* of a part, or of the first that is requested */
};

void panel_chunk_encode(const struct panel_chunk *chunk, uint8_t out[PANEL_CHUNK_HEADER]);
bool panel_chunk_decode(struct panel_chunk *out, const uint8_t *body, size_t len);

/* PEERS.  The ranks rise, and the list leaves out the receiver. */
struct panel_peers {
    uint32_t count;
    struct view_peer list[PANEL_GROUP_MAX];
};

size_t panel_peers_encode(const struct panel_peers *peers, uint8_t out[PANEL_PEERS_BODY_MAX]);
bool panel_peers_decode(struct panel_peers *out, const uint8_t *body, size_t len);

#endif
