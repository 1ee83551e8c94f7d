/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* sched_getaffinity */

#include <cluster/util/cpus.h>

#include <cluster/util/cgroup.h>

#include <math.h>
#include <sched.h>

uint32_t cpus_available(void)
{
    cpu_set_t mask;

    if (sched_getaffinity(0, sizeof mask, &mask) < 0)
        return 1;
    return (uint32_t)fmin(CPU_COUNT(&mask), ceil(cgroup_cpus("")));
}
