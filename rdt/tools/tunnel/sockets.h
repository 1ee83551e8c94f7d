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

enum { ADDRESSES_MAX = 8 };

/* What a name from the command line resolves to. */
struct addresses {
    const char *name;
    struct rdt_addr list[ADDRESSES_MAX];
    size_t count;
};

/* Fills in the port, if that is 0. */
int sockets_listen(struct rdt_addr *local);
int sockets_accept(int listener_fd);

/* The socket becomes writable when the attempt has ended.  Then call sockets_connect_error. */
int sockets_connect(const struct rdt_addr *target, uint64_t timeout_ns);

/* 0 if the socket is connected, or else an errno. */
int sockets_connect_error(int fd);

/* Closes the socket, and lets the kernel deliver what was written. */
void sockets_finish(int fd);

#endif
