/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_LAYER_THREADS_H
#define BLOCKS_LAYER_THREADS_H

/*
 * The threads of a process that can help with the layers of a model.
 *
 * DESIGN: a thread that computes its own samples never waits for another, so that is the fastest
 * way to use a busy machine.  Layers are therefore shared only with the threads that no tile needs.
 * A caller finds out before each layer how many those are.  So it leaves threads to a request that
 * arrives, and gains those of one that ends.  One that starts without any stays alone.
 *
 * A pool takes one outside thread at a time.  The first caller that can use helpers keeps it to the
 * end of its samples, and the others compute alone until then.
 */

#include <cluster/threads/thread_pool.h>
#include <nn/parallel.h>

/* The owner zeroes it and fills in the first group. */
struct layer_threads {
    struct thread_pool *pool; /* borrowed; its limit is changed */
    uint32_t pool_size;
    uint32_t count;       /* that may compute at one time, with the callers */
    bool is_tuned;        /* the user has not named that number */
    bool is_nested;       /* the callers are parts of a loop of the pool */
    bool keeps_denormals; /* the pool's threads have not called nn_thread_init */

    _Atomic uint32_t tiles; /* being computed outside the pool, as counted by the owner */
    _Atomic bool is_taken;  /* by a lease */
};

/* The threads that a caller could use now, including itself. */
uint32_t layer_threads_expected(const struct layer_threads *threads);

/* thread_pool_run, with the floating-point mode of nn_thread_init in each part. */
void layer_threads_run(const struct layer_threads *threads, uint32_t parts, thread_part_fn *fn,
                       void *arg);

/* One caller's use of the threads, for one batch of samples. */
struct layer_lease {
    struct layer_threads *threads;
    uint32_t wanted;
    bool has_pool;
    bool is_in_loop; /* one of its loops is running, so further ones are nested */
    bool is_shared;  /* that loop runs on the pool */
    bool has_rivals; /* it has seen other tiles, so its time says little about `wanted` */
};

/* The parallel loops of whatever lease is at this address when they run. */
struct nn_pool_config layer_lease_config(struct layer_lease *lease, uint32_t pool_size);

/* The lease uses at most `wanted` threads, with its caller. */
void layer_lease_begin(struct layer_lease *lease, struct layer_threads *threads, uint32_t wanted);
void layer_lease_end(struct layer_lease *lease);

/* true: no other tile is being computed, and the lease has the pool until it ends. */
bool layer_lease_take_if_alone(struct layer_lease *lease);

#endif
