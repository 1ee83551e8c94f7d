/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DRIVER_JOIN_COMMAND_H
#define COORDINATOR_DRIVER_JOIN_COMMAND_H

#include <cluster/access/ticket_file.h>
#include <coordinator/driver/progress.h>
#include <coordinator/launch/remote.h>

/* Prints the shell command with which a node joins a coordinator bound to `local`.  A wildcard
 * becomes the address that other machines are most likely to reach.  Sends and resolves nothing.
 * For a derived key it opens `file`, and prints the ticket only where no other user can read it.
 * A launched job prints none. */
void join_command_print(struct progress *progress, const struct remote_config *config,
                        const struct rdt_addr *local, struct ticket_file *file);

#endif
