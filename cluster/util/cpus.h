/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CPUS_H
#define CLUSTER_CPUS_H

#include <stdint.h>

/* The CPUs in this process's affinity mask, capped by its cgroup quota rounded up.  At least 1. */
uint32_t cpus_available(void);

#endif
