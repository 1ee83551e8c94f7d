/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_SHARED_MEMORY_H
#define CLUSTER_RUNTIME_SHARED_MEMORY_H

/*
 * The system calls with which two neighbours (cluster/group/neighbours.h) come to share memory.
 *
 * The memory is a memfd, which has no name and ends with its last mapping.  It is passed over an
 * abstract Unix socket, which only the same network namespace can reach.  Machines that are
 * emulated with namespaces therefore share nothing.  Each side checks that the other has its user.
 */

#include <cluster/group/neighbours.h>

#define SHARED_MEMORY_VARIABLE "GRADWIRE_SHARED_MEMORY"
/* The format of the error message for an invalid value. */
#define SHARED_MEMORY_INVALID SHARED_MEMORY_VARIABLE " is \"%.20s\" (allowed: auto or off)"

extern const struct attachment_system shared_memory_system;

/* Takes the value of SHARED_MEMORY_VARIABLE, or NULL if it is not set.  false: it is invalid. */
bool shared_memory_parse(bool *is_allowed, const char *setting);

#endif
