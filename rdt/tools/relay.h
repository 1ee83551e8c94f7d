/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_RELAY_H
#define RDT_TOOLS_RELAY_H

/*
 * Copies standard input to a socket and the socket to standard output.
 *
 * A first empty message ends a side's data.  A second one confirms that it has also written all of
 * the peer's data.  A connection that ends before both have arrived is a failed transfer.
 */

#include <rdt/socket.h>

enum { RELAY_MESSAGE_MAX = 65536 };

struct relay_config {
    bool no_input;
    bool shows_progress;
    bool shows_warning;
};

/* Closes the socket.  Exits with a message and status 1 if the transfer fails. */
void relay_run(struct rdt_socket *socket, const struct relay_config *config);

#endif
