/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_TUNNEL_RECORD_H
#define CLUSTER_PROTO_TUNNEL_RECORD_H

/*
 * The tunnel of --hosts on the node's standard input and output.  Each direction begins with the
 * greeting, as a line of its own.  Records follow: a u16 length, and one datagram of that length.
 * If TUNNEL_TEXT_FLAG is added to the length, the bytes are a piece of the node's log instead.
 */

#include <stddef.h>
#include <stdint.h>

#define TUNNEL_GREETING "gradwire-tunnel"

/* This variable tells the node that the standard output is the only stream of its login. */
#define TUNNEL_LOG_VARIABLE "GRADWIRE_TUNNEL_LOG"

/* The node logs these lines when it moves into the tunnel, and out of it. */
#define TUNNEL_ENTERED "UDP does not reach the coordinator; using the tunnel until it does"
#define TUNNEL_LEFT    "UDP reaches the coordinator; leaving the tunnel"

enum {
    TUNNEL_HEADER = 2,
    /* Both ends see only loopback, whose datagrams would take too long on a slow link. */
    TUNNEL_DATAGRAM_MAX = 8192,
    TUNNEL_TEXT_FLAG = 0x8000,
};

enum tunnel_record {
    TUNNEL_RECORD_COMPLETE,
    TUNNEL_RECORD_TEXT,
    TUNNEL_RECORD_INCOMPLETE,
    TUNNEL_RECORD_MALFORMED
};

void tunnel_record_write_header(uint8_t header[TUNNEL_HEADER], size_t datagram_len);
void tunnel_record_write_text_header(uint8_t header[TUNNEL_HEADER], size_t text_len);

/* Looks at the record that begins at `bytes`.  If it is complete or text, *datagram_len is set. */
enum tunnel_record tunnel_record_read(const uint8_t *bytes, size_t len, size_t *datagram_len);

#endif
