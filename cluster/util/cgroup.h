/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CGROUP_H
#define CLUSTER_CGROUP_H

#include <stdbool.h>

/*
 * The tightest limits of this process's control group and its ancestors, for cgroup v1 and v2
 * mounted under /sys/fs/cgroup.  HUGE_VAL means that no limit was found.  `root` is prepended to
 * every path that is read: "" for the running system.
 */

/* The lower of memory.max, above which Linux kills, and memory.high, above which it stalls every
 * allocation.  The second function gives only the latter. */
double cgroup_memory_bytes(const char *root);
double cgroup_memory_high_bytes(const char *root);

/* The open files of the group with the lowest memory.high.  Above that limit Linux delays every
 * system call that allocates, as opening a file does, by up to two seconds. */
struct cgroup_gauge {
    int high, current, statistics;
};

/* false: there is no such limit.  Otherwise the files stay open until the process ends. */
bool cgroup_gauge_open(struct cgroup_gauge *gauge, const char *root);

/* The limit if the group is nearly full of memory other than cached files, or else 0. */
double cgroup_gauge_reached_limit(const struct cgroup_gauge *gauge);

/* The quota divided by its period, which may be a fraction. */
double cgroup_cpus(const char *root);

/* The CPU time of all processes under that quota.  0: there is none, or the time is not counted. */
double cgroup_cpu_seconds(const char *root);

/* The lowest cpu.weight, whose default is 100.  An idle group counts as 1, and cpu.shares of
 * version 1 is converted. */
double cgroup_cpu_weight(const char *root);

/* The pids.max that leaves the fewest new threads, and in `used` the threads that it counts. */
double cgroup_pids(const char *root, double *used);

#endif
