/* SPDX-License-Identifier: MIT */
#include "generation.h"

#include <pthread.h>

static unsigned current = 1; /* changes only while the process has a single thread */

static void on_fork(void)
{
    current++;
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, on_fork);
}

unsigned generation_current(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    return current;
}

/* Handlers run in the order of their registration, and the program's own may close its sockets.
 * The priority puts this before the constructors of a program that links the static library. */
__attribute__((constructor(101))) static void watch_forks_early(void)
{
    generation_current();
}

bool generation_is_past(unsigned generation)
{
    return generation != 0 && generation != current;
}
