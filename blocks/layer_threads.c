/* SPDX-License-Identifier: MIT */
#include <blocks/layer_threads.h>

#include <cluster/util/numbers.h>

#include <fenv.h>
#include <stdatomic.h>

static bool take_pool(struct layer_lease *lease)
{
    if (!lease->has_pool)
        lease->has_pool = !atomic_exchange(&lease->threads->is_taken, true);
    return lease->has_pool;
}

uint32_t layer_threads_expected(const struct layer_threads *threads)
{
    if (threads->is_nested)
        return thread_pool_available(threads->pool);
    const uint32_t tiles = threads->tiles;
    const uint32_t other_tiles = tiles > 1 ? tiles - 1 : 0;
    const uint32_t idle = other_tiles < threads->count ? threads->count - other_tiles : 1;

    return min32(idle, threads->pool_size);
}

struct loop {
    thread_part_fn *fn;
    void *arg;
};

static void run_in_mode_of_models(void *arg, uint32_t part, uint32_t thread)
{
    const struct loop *loop = arg;
    fenv_t mode;

    fegetenv(&mode);
    nn_thread_init();
    loop->fn(loop->arg, part, thread);
    fesetenv(&mode);
}

void layer_threads_run(const struct layer_threads *threads, uint32_t parts, thread_part_fn *fn,
                       void *arg)
{
    if (threads->keeps_denormals)
        thread_pool_run(threads->pool, parts, run_in_mode_of_models, &(struct loop){fn, arg});
    else
        thread_pool_run(threads->pool, parts, fn, arg);
}

/* For a caller outside the pool, between its loops. */
static uint32_t claim_threads(struct layer_lease *lease)
{
    const struct layer_threads *threads = lease->threads;
    const uint32_t usable = min32(layer_threads_expected(threads), lease->wanted);

    lease->has_rivals |= threads->tiles > 1;
    if (usable == 1 || !take_pool(lease))
        return 1;
    thread_pool_set_limit(threads->pool, usable);
    return usable;
}

static uint32_t available(void *context)
{
    struct layer_lease *lease = context;

    if (lease->is_in_loop && !lease->is_shared)
        return 1;
    if (lease->is_in_loop || lease->threads->is_nested)
        return min32(thread_pool_available(lease->threads->pool), lease->wanted);
    return claim_threads(lease);
}

static void run_parts(const struct layer_lease *lease, uint32_t parts, nn_part_fn *fn, void *arg)
{
    if (lease->is_shared) {
        layer_threads_run(lease->threads, parts, fn, arg);
        return;
    }
    for (uint32_t part = 0; part < parts; part++)
        fn(arg, part, 0);
}

static void run(void *context, uint32_t parts, nn_part_fn *fn, void *arg)
{
    struct layer_lease *lease = context;

    if (lease->is_in_loop) {
        run_parts(lease, parts, fn, arg);
        return;
    }
    lease->is_shared = available(lease) > 1;
    lease->is_in_loop = true;
    run_parts(lease, parts, fn, arg);
    lease->is_in_loop = false;
}

struct nn_pool_config layer_lease_config(struct layer_lease *lease, uint32_t pool_size)
{
    return (struct nn_pool_config){pool_size, available, run, lease};
}

void layer_lease_begin(struct layer_lease *lease, struct layer_threads *threads, uint32_t wanted)
{
    *lease = (struct layer_lease){.threads = threads, .wanted = wanted};
}

void layer_lease_end(struct layer_lease *lease)
{
    if (lease->has_pool)
        lease->threads->is_taken = false;
}

bool layer_lease_take_if_alone(struct layer_lease *lease)
{
    const struct layer_threads *threads = lease->threads;

    return !threads->is_nested && threads->tiles <= 1 && take_pool(lease);
}
