/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_LOG_H
#define RDT_TOOLS_TUNNEL_LOG_H

/* Prints a line about a failure that the tunnel outlives.  Peers can cause any number of those, so
 * after a few lines it prints one a second and drops the others. */
__attribute__((format(printf, 1, 2))) void log_failure(const char *format, ...);

#endif
