/* SPDX-License-Identifier: MIT */
#ifndef TOOLS_BENCH_CORES_IMITATED_MACHINE_H
#define TOOLS_BENCH_CORES_IMITATED_MACHINE_H

/*
 * Imitates a machine with many cores on one thread.  It replaces cluster/threads/thread_system.c,
 * so the real thread pool and the real kernels run on it.  Each thread is a coroutine with a core
 * and a clock of its own, and thread_clock_ns reads that clock.
 *
 * It models the cost of waking a thread, of moving the cache line of an atomic variable, cores that
 * are slow or shared with other processes, and a CPU quota.  It does not model the caches for other
 * data, memory bandwidth or NUMA, so a real machine of that size will gain less.
 */

#include <stdbool.h>
#include <stdint.h>

struct imitated_machine {
    double wake_ns;    /* that waking a sleeping thread costs its waker */
    double latency_ns; /* until that thread runs */
    double line_ns;    /* to fetch the cache line of an atomic that a different core used last */

    double slow_speed;   /* of every second core, relative to the others; 0: the same */
    uint32_t free_cores; /* each further core is another process's in every second time slice; 0:
                            all are free */
    double quota_cpus;   /* as in a cgroup's cpu.max; 0: there is none */

    bool charges_real_time; /* otherwise only imitated_work takes time, and runs are repeatable */
};

/* An idle machine with equal cores and the assumed costs, each multiplied by `cost_factor`. */
struct imitated_machine imitated_machine_with_costs(double cost_factor);

/* Call it before the first thread starts, or after all have been joined. */
void imitated_machine_reset(const struct imitated_machine *config);

/* Changes the machine while its threads exist. */
void imitated_machine_change(const struct imitated_machine *config);

/* The calling thread computes for as long as a fast, free core would need. */
void imitated_work(double ns);

/* Since the reset: how often a sleeping thread was woken, and how many of the started threads
 * ever were. */
uint64_t imitated_wakeups(void);
uint32_t imitated_threads_woken(void);

#endif
