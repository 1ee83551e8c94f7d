/* SPDX-License-Identifier: MIT */
#ifndef NODE_INVITED_H
#define NODE_INVITED_H

/*
 * `--join -`: a node that gets its job from standard input, and lasts as long as that is open.  If
 * the input goes on with the greeting of a tunnel, it and the standard output carry datagrams too.
 * These streams belong to the process, so there is one such state in it.
 */

#include <cluster/proto/invitation.h>

/* Reads one line, and ends an earlier node of the same job and `name`, unless that is NULL.
 * false: `why` has one line. */
bool invited_begin(struct invitation *out, const char *name, char *why, size_t cap);

/* From now on the end of the input, or a later node, acts as SIGTERM, and ends the process if that
 * has not done so within 10 s.  *tunnel gets the address that leads into the tunnel from an
 * endpoint bound to `bind`, unless there can be none.  false: `why` has one line. */
bool invited_watch(const struct rdt_addr *bind, struct rdt_addr *tunnel, char *why, size_t cap);

/* Completes the tunnel, if there is one, with the address that the endpoint has got. */
void invited_connect_tunnel(const struct rdt_addr *local);

#endif
