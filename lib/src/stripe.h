/* SPDX-License-Identifier: MIT */
#ifndef LIB_STRIPE_H
#define LIB_STRIPE_H

/* Forms stripe `idx`, from 1, of a group (stripes.h).  Both set the thread's error message. */

#include "group.h"

/* Also enters the stripe's socket into this rank's list.  It listens on all interfaces, or else
 * on the IPv4 address of `interface`, through which it then sends. */
int stripe_open(struct gradwire_group **out, const struct group_config *first,
                struct sockets *sockets, uint32_t idx, const struct interface *interface);

/* Needs the lists of all ranks.  Takes the lock of each group's thread in turn. */
int stripe_connect(struct gradwire_group *group, struct gradwire_group *first,
                   const struct sockets *sockets, uint32_t idx, struct gradwire_request **out);

#endif
