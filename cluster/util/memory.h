/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMORY_H
#define CLUSTER_MEMORY_H

/* Bytes of memory that this process may use: those of the machine, or fewer where its cgroup
 * has a limit.  The kernel promises more, and kills who uses it. */
double memory_here(void);

#endif
