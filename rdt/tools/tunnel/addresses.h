/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_ADDRESSES_H
#define RDT_TOOLS_TUNNEL_ADDRESSES_H

/*
 * What a name from the command line resolves to.  A thread repeats the lookup, so a slow name
 * server delays no open connection.  If a lookup fails, the earlier addresses stay in use.
 */

#include <rdt/rdt.h>

enum { ADDRESSES_MAX = 8, ADDRESSES_NAME_MAX = 300 };

struct addresses {
    char name[ADDRESSES_NAME_MAX];
    struct rdt_addr list[ADDRESSES_MAX];
    size_t count;
    bool is_pending; /* a lookup runs */
    int answer_fd;   /* of that lookup */
};

/* Blocks for the first lookup.  RDT_EINVAL or RDT_ERESOLVE, which `why` explains. */
int addresses_open(struct addresses *a, const char *name, char *why, size_t why_cap);
void addresses_close(struct addresses *a);

/* Starts a lookup, unless one runs or the name is an address.  Its end causes an event that points
 * to NULL. */
void addresses_refresh(struct addresses *a, int epoll_fd);

/* Takes the answer, if it has come. */
void addresses_poll(struct addresses *a);

bool addresses_contain(const struct addresses *a, const struct rdt_addr *address);

#endif
