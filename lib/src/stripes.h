/* SPDX-License-Identifier: MIT */
#ifndef LIB_STRIPES_H
#define LIB_STRIPES_H

/*
 * DESIGN: a group with N I/O threads is N groups of the same ranks, its stripes, each with its own
 * socket and thread.  The caller's handle is the first.  It runs the messages and a part of every
 * collective, so it alone numbers the calls and reports mismatches.  The others run the further
 * element ranges of large calls.  The threads share no packet, buffer or congestion state, whereas
 * several threads on one endpoint would contend for its lock.
 *
 * An I/O thread holds its own lock while it runs, so it must not take that of another.  A
 * supervisor thread, which otherwise sleeps, connects the stripes and spreads a failure among them.
 *
 * Without an explicit N, a group starts with one stripe and no supervisor.  If that thread turns
 * out to be the limit, it tries once to add more (standby.h).  Opening them in advance would cost
 * every group their sockets and memory, and a delay behind a firewall.
 *
 * A group that is given several interfaces adds a stripe for each as soon as it has connected
 * (paths.h), and divides calls by the stripes' speeds (balance.h).
 *
 * These are the functions of group.h for any number of threads.  With one, they add nothing.
 */

#include "group.h"

int stripes_open(struct gradwire_group **out, const struct group_config *config);
int stripes_connect(struct gradwire_group *group, const struct rank_address *addresses,
                    struct gradwire_request **out);
int stripes_call(struct gradwire_group *group, enum call_kind kind,
                 const struct gradwire_args *args, struct gradwire_request **out);

#endif
