/* SPDX-License-Identifier: MIT */
#include <python/native/memory.h>

#include <cluster/util/budget.h>
#include <cluster/util/clock.h>
#include <cluster/util/numbers.h>

#include <pthread.h>
#include <sched.h>
#include <sys/resource.h>

static struct model_memory memory;

static pthread_mutex_t mutex; /* for the reading */
static struct {
    struct machine_limits machine;
    rlim_t space_limit, data_limit;
    uint64_t expiry_ns;
} reading;

/* A child lacks the threads that may hold a lock or a workspace, and it never uses the models of
 * its parent. */
static void start_empty(void)
{
    model_memory_init(&memory, 0);
    pthread_mutex_init(&mutex, NULL);
    reading.expiry_ns = 0;
}

__attribute__((constructor)) static void watch_forks(void)
{
    start_empty();
    pthread_atfork(NULL, NULL, start_empty);
}

struct model_memory *compute_memory(void)
{
    return &memory;
}

struct machine_limits compute_machine(bool wants_fresh)
{
    struct rlimit space = {.rlim_cur = RLIM_INFINITY}, data = space;
    const uint64_t now_ns = clock_now_ns();
    cpu_set_t cpus;

    getrlimit(RLIMIT_AS, &space);
    getrlimit(RLIMIT_DATA, &data);
    pthread_mutex_lock(&mutex);
    const bool has_changed =
        space.rlim_cur != reading.space_limit || data.rlim_cur != reading.data_limit;

    if (wants_fresh || has_changed || now_ns >= reading.expiry_ns) {
        reading.machine = machine_here();
        reading.space_limit = space.rlim_cur;
        reading.data_limit = data.rlim_cur;
        reading.expiry_ns = now_ns + NS_PER_S;
        model_memory_set_limit(
            &memory, budget_for(&reading.machine, &(struct demand){.threads = 1}).heap_len);
    }
    struct machine_limits machine = reading.machine;

    pthread_mutex_unlock(&mutex);
    if (sched_getaffinity(0, sizeof cpus, &cpus) == 0) /* each thread has its own mask */
        machine.cpus = (uint32_t)CPU_COUNT(&cpus);
    return machine;
}
