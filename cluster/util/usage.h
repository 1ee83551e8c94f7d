/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_UTIL_USAGE_H
#define CLUSTER_UTIL_USAGE_H

/* This process's CPU time and memory, and the machine's energy, from /proc and /sys. */

#include <stdbool.h>

enum {
    USAGE_ZONES_MAX = 8,
    USAGE_MAPPED_PER_RESERVED = 32 /* the commit limit holds back a byte for so many mapped ones */
};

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

/* How much more writable memory this process may map under vm.overcommit_memory=2, if no other
 * process takes any.  HUGE_VAL in the other modes. */
double usage_commit_left(const char *root);

/* The size of a transparent huge page if every mapping gets them, and otherwise 0. */
double usage_huge_page_len(const char *root);

/* Processes that the kernel has killed for lack of memory since it started; NAN: unknown. */
double usage_oom_kills(const char *root);

#endif
