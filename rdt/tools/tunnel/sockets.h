/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_SOCKETS_H
#define RDT_TOOLS_TUNNEL_SOCKETS_H

/*
 * The tunnel's TCP sockets, which never block.  Calls return a descriptor, or -1 with errno.
 *
 * Closing one of these sockets resets its connection, unless sockets_finish does it.  So a tunnel
 * that is killed never makes a part of the data look like all of it.
 */

#include <rdt/rdt.h>

/*
 * DESIGN: on loopback, the kernel lets a program write megabytes ahead.  The program then waits for
 * its answer while a slow link carries them, and times out.  Its send buffer follows the size of
 * our segments and of our window, so both are small, and the window grows with the link's rate.
 */
struct intake {
    uint32_t buffer_bytes;   /* 0: the kernel decides */
    uint64_t interval_bytes; /* read in the present interval */
    uint64_t interval_end_ns;
};

/* Fills in the port, if that is 0. */
int sockets_listen(struct rdt_addr *local);
int sockets_accept(int listener_fd);

/* The socket becomes writable when the attempt has ended.  Then call sockets_connect_error. */
int sockets_connect(const struct rdt_addr *target, uint64_t timeout_ns);

/* 0 if the socket is connected, or else an errno. */
int sockets_connect_error(int fd);

/* Call it once the socket is connected. */
void sockets_limit_intake(int fd, struct intake *intake);
void sockets_on_read(int fd, struct intake *intake, uint32_t len, uint64_t now_ns);

/* The end of data does not tell whether the program still reads.  After this call, the socket fails
 * once the program's kernel has forgotten a closed connection, which takes Linux 60 s. */
void sockets_probe(int fd);

bool sockets_has_unread(int fd);
bool sockets_has_unacked(int fd);

/* Closes the socket, and lets the kernel deliver what was written. */
void sockets_finish(int fd);

#endif
