/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_UTIL_USAGE_H
#define CLUSTER_UTIL_USAGE_H

/* This process's CPU time and memory, and the machine's energy, from /proc and /sys. */

#include <stdbool.h>

enum { USAGE_ZONES_MAX = 8 };

/* It starts zeroed.  NAN: the kernel does not expose the value. */
struct usage {
    double cpu_s, resident_bytes, free_bytes;
    double joules; /* used by the CPU packages since the first reading */

    bool has_read;
    double limit_bytes;
    struct usage_zone {
        double last_uj, range_uj; /* range 0: not a readable package */
    } zones[USAGE_ZONES_MAX];
};

/* `root` is prepended to every path: "" for the running system. */
void usage_read(struct usage *usage, const char *root);

/* Processes that the kernel has killed for lack of memory since it started; NAN: unknown. */
double usage_oom_kills(const char *root);

#endif
