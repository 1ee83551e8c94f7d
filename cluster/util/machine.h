/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_UTIL_MACHINE_H
#define CLUSTER_UTIL_MACHINE_H

/* What a machine offers to one process.  It is plain data, so that a test can invent a machine. */

#include <stdbool.h>
#include <stdint.h>

/* A coordinator sets this to N for the nodes of --standalone N. */
#define MACHINE_LOCAL_NODES "GRADWIRE_LOCAL_NODES"

/* `launch` sets this to its rank's CPUs, and Python to its worker's.  Unlike --threads, it leaves
 * the process free to use fewer.  A coordinator divides it among its local nodes. */
#define MACHINE_CPU_SHARE "GRADWIRE_CPU_SHARE"

/* For a message about a thread that did not start.  Linux does not say which limit was reached. */
#define MACHINE_THREADS_HINT                                                                       \
    "(see ulimit -u, ulimit -v, vm.overcommit_memory and the cgroup's pids.max)"

/* A limit on processes, which counts each of their threads. */
struct thread_limit {
    double allowed, used;
};

/* Sizes are in bytes.  A limit of 0 means that there is none. */
struct machine_limits {
    uint32_t cpus;         /* in the affinity mask */
    double quota;          /* the cgroup's limit, in CPUs */
    uint32_t cpu_share;    /* of those, what the process that started this one grants it */
    double memory;         /* the RAM, or the cgroup's limit if that is lower */
    double free_len;       /* of that, what no process uses at present; 0: unknown */
    double resident_len;   /* of that, what the process already holds */
    double address_space;  /* `ulimit -v`, `ulimit -d` or the commit limit: what leaves least */
    double mapped_len;     /* of that, what the process has already mapped */
    double stack_len;      /* of a new thread */
    uint32_t blas_callers; /* the limit on threads inside the BLAS at one time */
    uint32_t local_nodes;  /* that share the machine with their coordinator */

    bool is_memory_high;  /* `memory` is the cgroup's memory.high */
    bool is_commit_limit; /* `address_space` is what vm.overcommit_memory=2 leaves all processes */
    double
        spare_addresses;  /* how much more `ulimit -v` leaves for mappings that are not writable */
    double huge_page_len; /* if transparent huge pages are always on */

    struct thread_limit user_threads;   /* `ulimit -u` */
    struct thread_limit cgroup_threads; /* pids.max */
};

/* Describes the running process.  blas_callers is 0, because blocks/kernel.h knows the BLAS. */
struct machine_limits machine_here(void);

#endif
