/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CGROUP_H
#define CLUSTER_CGROUP_H

/*
 * The tightest limits of this process's control group and its ancestors, for cgroup v1 and v2
 * mounted under /sys/fs/cgroup.  HUGE_VAL means that no limit was found.  `root` is prepended to
 * every path that is read: "" for the running system.
 */

double cgroup_memory_bytes(const char *root);

/* The quota divided by its period, which may be a fraction. */
double cgroup_cpus(const char *root);

/* The CPU time of all processes under that quota.  0: there is none, or the time is not counted. */
double cgroup_cpu_seconds(const char *root);

/* The lowest cpu.weight of cgroup v2, where the default is 100.  An idle group counts as 1. */
double cgroup_cpu_weight(const char *root);

/* The pids.max that leaves the fewest new threads, and in `used` the threads that it counts. */
double cgroup_pids(const char *root, double *used);

#endif
