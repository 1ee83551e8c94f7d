/* SPDX-License-Identifier: MIT */
#include <cluster/util/memory.h>

#include <cluster/util/cgroup.h>

#include <unistd.h>

double memory_here(void)
{
    const double physical = (double)sysconf(_SC_PHYS_PAGES) * (double)sysconf(_SC_PAGESIZE);
    const double limit = cgroup_memory_bytes("");

    return limit < physical ? limit : physical;
}
