/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_INTERFACES_H
#define CLUSTER_RUNTIME_INTERFACES_H

/* This machine's network addresses. */

#include <cluster/group/candidates.h>

bool interfaces_is_wildcard(const struct rdt_addr *addr);

/*
 * Where other machines may reach a socket that is bound to `bound`; the list may be empty.  IPv4
 * comes before IPv6, in each the interface of the default route is first, and the bridges of
 * containers and virtual machines are last.  `names` is NULL, or the only interfaces to use, in
 * order and separated by commas.
 */
struct addresses interfaces_list(const struct rdt_addr *bound, const char *names);

#endif
