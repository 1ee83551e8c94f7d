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

enum { INTERFACES_SELECT_MAX = 64 };

enum address_origin {
    ADDRESSES_OF_INTERFACES, /* the other process's machine has all of them */
    ADDRESSES_OF_NAME        /* some may belong to a router, or be out of date */
};

/*
 * Sorts the addresses of a different process, with those in this machine's subnets first, and
 * returns how many remain.  Many machines have the same address on a bridge such as docker0, so if
 * that process is not on this machine, the addresses that would lead here are removed.  At least
 * one remains.  `count` is at most INTERFACES_SELECT_MAX.
 */
size_t interfaces_select(struct rdt_addr *addrs, size_t count, enum address_origin origin);

enum { INTERFACES_MAX = 4 };

struct interface {
    uint32_t index;             /* the kernel's */
    uint32_t netmask;           /* of the first address, in network order; 0 unless it is IPv4 */
    struct addresses addresses; /* at least one, with IPv4 first; their ports are 0 */
};

struct interfaces {
    uint32_t count;
    struct interface list[INTERFACES_MAX];
};

/* Those of the named interfaces that lead to other machines, and that a socket bound to `bound` can
 * use.  Their order is the kernel's, so it does not depend on that of the names. */
struct interfaces interfaces_named(const struct rdt_addr *bound, const char *names);

/* The interface that has this IP.  NULL: there is none. */
const struct interface *interfaces_find(const struct interfaces *interfaces,
                                        const struct rdt_addr *addr);

/* Whether `addr` is in the IPv4 subnet of the interface's first address. */
bool interface_has_in_subnet(const struct interface *interface, const struct rdt_addr *addr);

/* The four bytes of an IPv4 address in network order, and back. */
uint32_t interfaces_to_ipv4(const struct rdt_addr *addr);
struct rdt_addr interfaces_from_ipv4(uint32_t ipv4, uint16_t port);

#endif
