/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_FRAME_H
#define RDT_TOOLS_TUNNEL_FRAME_H

/*
 * The frames of a tunnel, one in each message.  docs/tunnel.md defines them.  Pure: no I/O and no
 * allocation.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A stream's id, from the top: this bit, the index of the service, and a count from 1. */
#define TUNNEL_ID_FROM_LISTENER (UINT64_C(1) << 63)
enum { TUNNEL_ID_COUNT_BITS = 48 };

enum {
    TUNNEL_HEADER_LEN = 13,
    TUNNEL_DATA_MAX = 16384,
    TUNNEL_FRAME_MAX = TUNNEL_HEADER_LEN + TUNNEL_DATA_MAX,
    /* The credit that a DATA frame uses beyond its data, for the receiver's bookkeeping. */
    TUNNEL_DATA_OVERHEAD = 64,
    TUNNEL_CREDIT_FIRST = 256 << 10,
    TUNNEL_CREDIT_MAX = 16 << 20,
};

/* librdt sends lower channels first. */
enum tunnel_channel {
    TUNNEL_CHANNEL_GREETING, /* no frames: an rdt-cat without a tunnel sends its data here */
    TUNNEL_CHANNEL_CONTROL,
    TUNNEL_CHANNEL_INTERACTIVE,
    TUNNEL_CHANNEL_BULK,
    TUNNEL_CHANNEL_COUNT,
};

enum tunnel_frame_type { TUNNEL_OPEN = 1, TUNNEL_DATA, TUNNEL_END, TUNNEL_RESET, TUNNEL_CREDIT };

enum tunnel_reason {
    TUNNEL_REASON_RESET,       /* the TCP connection broke */
    TUNNEL_REASON_REFUSED,     /* by the target */
    TUNNEL_REASON_UNREACHABLE, /* the target has no route, or does not respond */
    TUNNEL_REASON_FULL,        /* the side with the target lacks streams, descriptors or memory */
};

struct tunnel_frame {
    enum tunnel_frame_type type;
    uint64_t stream_id; /* from 1 */
    /* DATA, END, RESET: the count of earlier DATA frames, modulo 2^32.  CREDIT: bytes.  OPEN: 0. */
    uint32_t value;
    enum tunnel_reason reason; /* RESET */
    const uint8_t *data;       /* DATA: borrowed from the message */
    size_t data_len;
};

/* false: the message is malformed, and *out is untouched. */
bool tunnel_frame_decode(struct tunnel_frame *out, const uint8_t *bytes, size_t len);

size_t tunnel_frame_len(const struct tunnel_frame *frame);

/* Writes tunnel_frame_len bytes. */
void tunnel_frame_encode(const struct tunnel_frame *frame, uint8_t *bytes);

#endif
