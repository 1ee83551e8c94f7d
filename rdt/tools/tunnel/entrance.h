/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_ENTRANCE_H
#define RDT_TOOLS_TUNNEL_ENTRANCE_H

/* The port of one --from.  Connections wait in its backlog until a peer can take them. */

#include "peer.h"

struct entrance {
    const char *service; /* borrowed */
    struct rdt_addr local;
    int fd;            /* its epoll events point to NULL */
    bool has_pending;  /* the backlog may hold a connection */
    bool is_exhausted; /* a connection has had to wait since the backlog was last empty */
};

/* Set the first two fields before.  It fills in the port, if that is 0.  RDT_ESYS. */
int entrance_open(struct entrance *e, int epoll_fd);
void entrance_close(struct entrance *e);

/* Gives the waiting connections to the peer.  If that is NULL or does not offer the service, it
 * resets them and prints why.  Returns the latest time for the next call. */
uint64_t entrance_run(struct entrance *e, struct peer *p, uint64_t now_ns);

#endif
