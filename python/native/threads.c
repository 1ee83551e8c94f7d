/* SPDX-License-Identifier: MIT */
#include <python/native/threads.h>

#include <pthread.h>
#include <stddef.h>

static pthread_mutex_t loan = PTHREAD_MUTEX_INITIALIZER; /* for the two below */
static struct thread_pool *shared;
static uint32_t shared_threads;

/* The child has none of the pool's threads, so it cannot free the pool. */
static void forget_pool(void)
{
    pthread_mutex_init(&loan, NULL);
    shared = NULL;
    shared_threads = 0;
}

__attribute__((constructor)) static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, forget_pool);
}

struct thread_pool *compute_threads_take(uint32_t threads, bool waits)
{
    if (threads == 1 || (waits ? pthread_mutex_lock(&loan) : pthread_mutex_trylock(&loan)) != 0)
        return NULL;
    if (threads > shared_threads) {
        struct thread_pool *larger;

        if (thread_pool_open(&larger, threads, NULL) < 0) {
            pthread_mutex_unlock(&loan);
            return NULL;
        }
        thread_pool_free(shared);
        shared = larger;
        shared_threads = threads;
    }
    thread_pool_set_limit(shared, threads);
    return shared;
}

void compute_threads_return(struct thread_pool *pool)
{
    if (pool)
        pthread_mutex_unlock(&loan);
}
