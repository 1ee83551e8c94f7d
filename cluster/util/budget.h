/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_UTIL_BUDGET_H
#define CLUSTER_UTIL_BUDGET_H

/*
 * Turns a machine and the demand of a job into threads and memory budgets.  Pure arithmetic.
 *
 * DESIGN: no result depends on the number of threads, so a job that is short of memory gets fewer
 * of them, even if the user has named a number.  Estimates and margins decide only that.  A job is
 * refused by a lower bound alone, so a cautious estimate never stops one that would have fitted.
 */

#include <cluster/util/machine.h>

#include <stdbool.h>
#include <stddef.h>

enum {
    BUDGET_THREADS_MAX = 256,
    BUDGET_BLAS_BUFFER_LEN = 129 << 20,   /* OpenBLAS maps a little over 128 MiB for each caller */
    BUDGET_SERVICE_THREAD_LEN = 16 << 20, /* a usual tile, while the shapes are unknown */
    BUDGET_TEXT_MAX = 200
};

/* Sizes are in bytes, and any field may be 0. */
struct demand {
    uint32_t threads;       /* the most that are wanted; 0: the process's share of the CPUs */
    double least_len;       /* a lower bound for the whole job on one thread */
    double more_memory_len; /* adds to that bound without being mapped here, as local nodes do */
    double fixed_len;       /* what it takes with any number of threads */
    double thread_len;      /* what each thread adds */
    double task_len;        /* what each of the first `tasks` threads adds to that */
    uint32_t tasks;
    double unused_len; /* address space that it will map, but hardly touch */
    bool calls_blas;
    bool is_service; /* its caches fill over time, and its requests overlap */

    bool is_coordinator;
    double matrix_len; /* of a node: its --memory */
};

enum budget_limit {
    BUDGET_CPUS,
    BUDGET_MEMORY,
    BUDGET_MEMORY_HIGH,
    BUDGET_ADDRESS_SPACE,
    BUDGET_COMMIT,
    BUDGET_BLAS,
    BUDGET_MEMORY_OPTION,
    BUDGET_USER_THREADS, /* for this and the next, allowed_len is a number of threads */
    BUDGET_CGROUP_THREADS,
    BUDGET_FAILED_START /* set by a caller that could not start the threads of its budget */
};

struct budget {
    uint32_t cpus;                  /* within the quota, for all processes together */
    uint32_t wanted, threads;       /* no threads: the job is refused */
    enum budget_limit limit;        /* why there are no more */
    double needed_len, allowed_len; /* of that limit: for `wanted` threads, or one if refused */
    uint32_t spare_threads; /* that may also start and need only a stack; at most `threads` */
    uint32_t blas_callers;
    uint32_t heap_arenas; /* of malloc; 0: any number */
    uint64_t scratch_len; /* for all threads together, if their tiles need much of it */
    uint64_t heap_len;    /* all that those threads may allocate, beside the fixed demand */

    /* A node's panels and results, and the part of them that is not for cached matrices. */
    uint64_t matrix_len, working_len;
    uint64_t working_len_max; /* to which a large job may raise working_len */

    /* The tiles that a coordinator has memory to work on.  Those beyond its threads read and write
     * while the others are in the BLAS. */
    uint32_t tiles;

    /* A coordinator's cache of panels, and the results that may be on their way to it. */
    uint64_t read_cache_len, results_len;
};

struct budget budget_for(const struct machine_limits *machine, const struct demand *demand);

/* What a refusal adds to a job's lower bound: under memory.high, what the process already uses.
 * A job that narrowly exceeds a different limit is killed, but there it would stall for ever. */
double budget_held_len(const struct machine_limits *machine);

/* How many of `threads` may each hold `thread_len` bytes of `scratch_len`.  At least 1. */
uint32_t budget_threads_within(uint64_t scratch_len, uint32_t threads, size_t thread_len);

/* One line on why the job is refused, or has fewer threads than wanted.  false: neither is so. */
bool budget_explain(const struct budget *budget, char *text, size_t cap);

/* The end of a message about memory that was refused, which names the limit: a space and words in
 * parentheses.  It is empty if the machine has no limit that would explain a refusal. */
const char *budget_hint(const struct machine_limits *machine);

#endif
