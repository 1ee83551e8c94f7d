/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CONN_RUN_H
#define RDT_CORE_CONN_RUN_H

/*
 * DESIGN: most datagrams of a GSO or GRO batch are full, have no flags, and carry the next bytes of
 * the same message as the one before.  They differ only in SEQ, offset, payload and hash.  Such a
 * run is written from one header and checked against one, and the message and the connection are
 * updated once for all of it, as in TCP's header prediction.  The datagrams are ordinary ones, so
 * neither side needs to know whether the other does this.  A run never begins or ends a message.
 */

#include "conn.h"

/* Writes at most `count_max` datagrams of `len` bytes that continue the one just written, which was
 * full and has left room in the windows for all of them.  Returns their count. */
uint32_t conn_write_run(struct conn *c, uint8_t *buf, uint32_t len, uint32_t count_max,
                        uint64_t now_ns);

/* A run that is being received.  Its datagrams lie back to back, and are borrowed until
 * conn_end_run.  No other call may change its connection before then. */
struct conn_run {
    struct conn *conn; /* NULL: there is none */
    const uint8_t *bytes;
    size_t len; /* of each datagram */
    uint32_t count;
    /* Of the first datagram: */
    struct inbox_run message;
    struct frame frame;
    uint8_t prefix[FRAME_PREFIX];
    uint8_t header[CHUNK_UPDATE_BYTES];
};

/* After a datagram of `len` bytes was taken.  Sets run->conn if those at `bytes` may continue it.
 */
void conn_begin_run(struct conn *c, struct conn_run *run, const uint8_t *bytes, size_t len);

/* Only while there is a run: whether the next datagram has the expected length and prefix.  The
 * prefix is never encrypted. */
bool conn_run_expects(const struct conn_run *run, const uint8_t *bytes, size_t len);

/* Adds the expected datagram, once it has been opened.  false: it needs conn_on_packet. */
bool conn_extend_run(struct conn_run *run);

void conn_end_run(struct conn_run *run, uint8_t ecn, uint64_t now_ns);

#endif
