/* SPDX-License-Identifier: MIT */
#define _POSIX_C_SOURCE 200809L /* clock_gettime */

#include <cluster/threads/thread_system.h>

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdalign.h>
#include <stdlib.h>
#include <time.h>

enum { CACHE_LINE = 64 };

struct thread {
    pthread_t id;
};

/* A spinning thread reads its signal all the time, so no other data shares that cache line. */
struct thread_signal {
    alignas(CACHE_LINE) sem_t notifications;
};

static _Thread_local void *own_context;

uint64_t thread_clock_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

struct thread *thread_start(void *(*run)(void *arg), void *arg)
{
    struct thread *thread = malloc(sizeof *thread);

    if (thread && pthread_create(&thread->id, NULL, run, arg) == 0)
        return thread;
    free(thread);
    return NULL;
}

void thread_join(struct thread *thread)
{
    pthread_join(thread->id, NULL);
    free(thread);
}

void *thread_context(void)
{
    return own_context;
}

void thread_set_context(void *context)
{
    own_context = context;
}

struct thread_signal *thread_signal_new(void)
{
    struct thread_signal *signal = aligned_alloc(alignof(struct thread_signal), sizeof *signal);

    if (signal)
        sem_init(&signal->notifications, 0, 0);
    return signal;
}

void thread_signal_free(struct thread_signal *signal)
{
    if (signal)
        sem_destroy(&signal->notifications);
    free(signal);
}

void thread_signal_notify(struct thread_signal *signal)
{
    sem_post(&signal->notifications);
}

/* Leaves the core's resources to its other hardware thread for a moment. */
static void relax(void)
{
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    __asm__ volatile("yield");
#endif
}

/* The spin does not call sched_yield, because on a busy machine each yield costs a time slice. */
void thread_signal_wait(struct thread_signal *signal, uint64_t spin_ns)
{
    const uint64_t until_ns = thread_clock_ns() + spin_ns;

    do {
        if (sem_trywait(&signal->notifications) == 0)
            return;
        relax();
    } while (thread_clock_ns() < until_ns);
    while (sem_wait(&signal->notifications) != 0)
        assert(errno == EINTR);
}
