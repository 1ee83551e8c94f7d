/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_UTIL_CPU_GROUP_H
#define CLUSTER_UTIL_CPU_GROUP_H

/*
 * Divides the CPUs among the processes that have the same number in GRADWIRE_CPU_GROUP, such as the
 * concurrent fits of a sweep.  Each may use an equal part, and whatever the others leave.
 *
 * Nothing here can fail: without the variable, or without locks, a process is alone.
 */

#include <stdbool.h>
#include <stdint.h>

/* A zeroed one is alone. */
struct cpu_group {
    bool is_joined;
    int fd;
    int64_t start, own_start; /* of the group's range of locks, and of this process's */
    uint32_t cpus, used, allowed;
    uint64_t next_count_ns;
};

void cpu_group_join(struct cpu_group *group);
void cpu_group_join_number(struct cpu_group *group, uint32_t number); /* instead of the variable */
void cpu_group_leave(struct cpu_group *group);

/* How many of `wanted` threads this process may use now; at least 1.  It is cheap enough for every
 * step, because it counts the others only now and then. */
uint32_t cpu_group_allows(struct cpu_group *group, uint32_t wanted);

/* Shows the others how many threads this process uses from now on.  With 0, which is the number
 * at first, they do not count it. */
void cpu_group_use(struct cpu_group *group, uint32_t threads);

#endif
