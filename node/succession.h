/* SPDX-License-Identifier: MIT */
#ifndef NODE_SUCCESSION_H
#define NODE_SUCCESSION_H

/*
 * Keeps a second login of --hosts from leaving two nodes on a machine.  The first one may still
 * run, because sshd can take hours to notice that a connection is lost.
 *
 * DESIGN: a node listens on an abstract Unix socket, whose name is derived from the job's key and
 * its own name.  Its successor connects to ask it to stop, and gets the name when it has exited.
 * No bytes pass, and both sides ignore the processes of other users.
 */

#include <rdt/key.h>

/* Ends the earlier node, if there is one, and kills it after `stop_wait_s`.  Returns a descriptor
 * that is readable when a successor calls, or -1 if the name cannot be taken. */
int succession_begin(const uint8_t key[RDT_KEY_BYTES], const char *name, unsigned stop_wait_s);

/* Takes a call from that descriptor, and returns whether this node must stop. */
bool succession_is_requested(int fd);

#endif
