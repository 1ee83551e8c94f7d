/* SPDX-License-Identifier: MIT */
#ifndef LIB_PATHS_H
#define LIB_PATHS_H

/*
 * DESIGN: spreads the stripes of a group over the interfaces that the caller has named.  A rank's
 * paths to a peer are those of the peer's addresses that the routing table sends through different
 * interfaces, starting with the one that the first stripe uses.  Stripe k prefers path k, and takes
 * the next if that does not connect.  Each pair of ranks settles this alone, so ranks need not
 * agree on the names, order or number of their interfaces, and a network may leave some out.
 *
 * Within one subnet, the routing table sends everything through one interface.  There each further
 * stripe is bound to one of the others instead.
 *
 * All functions need the lock of the thread of `first`, which has connected.
 */

#include "group.h"

/* The number of stripes that would each have an interface of their own.  At least 1. */
uint32_t paths_count(struct gradwire_group *first);

/* The addresses of a peer in the order in which stripe `idx` prefers them; none if there is no
 * choice.  Also keeps the first stripe on its present path. */
struct addresses paths_assign(struct gradwire_group *first, uint32_t rank, uint32_t idx);

/* The interface to bind stripe `idx` to.  NULL: the stripe listens on all. */
const struct interface *paths_interface(struct gradwire_group *first, uint32_t idx);

#endif
