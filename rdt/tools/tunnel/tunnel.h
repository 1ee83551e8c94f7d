/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_TUNNEL_H
#define RDT_TOOLS_TUNNEL_TUNNEL_H

/*
 * Either side of a tunnel, which carries TCP connections over librdt (docs/tunnel.md).  One thread
 * runs the endpoint and all sockets.  A process has at most one.
 */

#include "services.h"

#include <rdt/rdt.h>

struct tunnel; /* opaque */

struct tunnel_config {
    const char *address; /* the listener's */
    const struct services *to;
    const struct services *from; /* with "-", the only service of a client */
    bool listen;
    bool tcp;
    bool quiet;
    const char *impair;
    const struct rdt_config *endpoint; /* with a key */
    uint64_t connect_ns;
    uint64_t dead_ns; /* 0: the defaults of rdt/socket.h */
};

/* The texts of `config` are borrowed until tunnel_close.  RDT_EINVAL, RDT_ERESOLVE, RDT_ENOMEM and
 * RDT_ESYS, which `why` explains. */
int tunnel_open(struct tunnel **out, const struct tunnel_config *config, char *why, size_t why_cap);

/* Resets the TCP connections, and notifies the peers. */
void tunnel_close(struct tunnel *t);

/* Where the listener waits for clients. */
struct rdt_addr tunnel_local(const struct tunnel *t);

/* The addresses of a --from and of a --to. */
struct rdt_addr tunnel_entrance(const struct tunnel *t, size_t idx);
struct rdt_addr tunnel_target(const struct tunnel *t, size_t idx);

/* Runs until SIGINT, SIGTERM or SIGHUP, and returns 0.  It prints its errors, which are
 * RDT_EREFUSED if a client's first connection fails, and RDT_ESYS.  With "-" it returns when that
 * connection has ended, and RDT_ECONN unless it was complete. */
int tunnel_run(struct tunnel *t);

#endif
