/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_SSH_NODES_H
#define COORDINATOR_LAUNCH_SSH_NODES_H

/*
 * The nodes of --hosts and --hostfile, as the coordinator sees them.
 *
 * The job starts when every host has joined or failed.  A host that does neither, such as one whose
 * packets are dropped, holds up the others for only 5 s, and may still join later.  With --nodes,
 * the job instead waits for that number.
 */

#include <coordinator/job/lifecycle.h>
#include <coordinator/launch/args.h>

struct ssh_nodes; /* opaque */

/* Reads the hosts and makes a key; call it while this process is small.  It contacts no host.  0,
 * or an exit code with one line in `why`.  Call ssh_nodes_close either way. */
int ssh_nodes_open(struct ssh_nodes **out, const struct args *args, char *why, size_t cap);

uint32_t ssh_nodes_count(const struct ssh_nodes *nodes);
uint32_t ssh_nodes_local_count(const struct ssh_nodes *nodes);
const uint8_t *ssh_nodes_key(const struct ssh_nodes *nodes); /* RDT_KEY_BYTES */

/* Starts them for a coordinator that is bound to `local`.  Negative: with errno. */
int ssh_nodes_start(struct ssh_nodes *nodes, const struct rdt_addr *local);

/* Call both a few times a second: the first until it returns false, and also after the job.  The
 * second sets the number of nodes that the job waits for, or fails it if too few can come. */
bool ssh_nodes_next_warning(struct ssh_nodes *nodes, const struct lifecycle *life,
                            struct event *out);
void ssh_nodes_gather(struct ssh_nodes *nodes, struct lifecycle *life);

/* Ends the nodes, and waits a few seconds for that. */
void ssh_nodes_close(struct ssh_nodes *nodes);

#endif
