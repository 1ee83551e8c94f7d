/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_STDIO_BRIDGE_H
#define RDT_TOOLS_TUNNEL_STDIO_BRIDGE_H

/*
 * Standard input and output as one socket, for --from -.  Two threads copy the data, because files
 * cannot be polled, and a terminal must not be made non-blocking.  A process has at most one.
 */

#include <stdbool.h>

/* Returns the socket, which never blocks, or -1 with errno.  If standard input fails later, the
 * process exits, so that the target never takes that for the end of the data. */
int stdio_bridge_open(void);

/* Call it after closing the socket.  It waits for the output.  false: not all was written. */
bool stdio_bridge_finish(void);

#endif
