/* SPDX-License-Identifier: MIT */
/* Preloaded, it makes a program see 256 CPUs. */
#define _GNU_SOURCE

#include <sched.h>

int sched_getaffinity(pid_t pid, size_t cpusetsize, cpu_set_t *cpuset)
{
    (void)pid;
    CPU_ZERO_S(cpusetsize, cpuset);
    for (size_t i = 0; i < 256; i++)
        CPU_SET_S(i, cpusetsize, cpuset);
    return 0;
}
