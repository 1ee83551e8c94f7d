/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/guarded_map.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/resource.h>

enum { MAPS_MAX = 1024, LEVELS = 3 };

/* The handler may look at an entry at any time, so entries are static. */
static struct entry {
    struct operand_map map; /* first, so that it has the entry's address */
    _Atomic bool is_taken;
    uint8_t *_Atomic start;
    _Atomic size_t len; /* 0: nothing is mapped */
} entries[MAPS_MAX];

/*
 * A handler that is installed while a mapping is open remembers ours, and may pass a signal back to
 * it.  If the same function went on top again, the two would call each other for ever.  So each
 * level has a function of its own, which passes other faults to the action that it has displaced.
 */
static struct sigaction displaced[LEVELS];

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* for those, and for the two below */
static size_t levels_count;                               /* that are in use */
static size_t maps_count;

/* false: the address is not within the entry, or the kernel has refused. */
static bool replace_by_zeros(struct entry *entry, const void *address)
{
    const size_t len = entry->len;
    uint8_t *start = entry->start;

    if ((uintptr_t)address - (uintptr_t)start >= len)
        return false;
    entry->map.is_lost = true; /* before any thread can read a zero */
    return mmap(start, len, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == start;
}

static void on_bus_error(const struct sigaction *earlier, int number, siginfo_t *info,
                         void *context)
{
    const int earlier_errno = errno;
    bool is_handled = false;

    for (size_t i = 0; i < MAPS_MAX && info->si_code == BUS_ADRERR && !is_handled; i++)
        is_handled = replace_by_zeros(&entries[i], info->si_addr);
    errno = earlier_errno;
    if (is_handled)
        return;
    const bool was_sent = info->si_code <= 0;

    if (earlier->sa_handler == SIG_IGN && was_sent)
        return;
    if (earlier->sa_handler == SIG_DFL || earlier->sa_handler == SIG_IGN) {
        signal(number, SIG_DFL);
        raise(number);
    } else if (earlier->sa_flags & SA_SIGINFO) {
        earlier->sa_sigaction(number, info, context);
    } else {
        earlier->sa_handler(number);
    }
}

static void on_level_0(int number, siginfo_t *info, void *context)
{
    on_bus_error(&displaced[0], number, info, context);
}

static void on_level_1(int number, siginfo_t *info, void *context)
{
    on_bus_error(&displaced[1], number, info, context);
}

static void on_level_2(int number, siginfo_t *info, void *context)
{
    on_bus_error(&displaced[2], number, info, context);
}

static void (*const handlers[LEVELS])(int, siginfo_t *, void *) = {on_level_0, on_level_1,
                                                                   on_level_2};

/* Whether the current handler is ours.  The levels above it are then no longer in use. */
static bool is_on_top(void)
{
    struct sigaction current;

    sigaction(SIGBUS, NULL, &current);
    for (size_t level = 0; level < LEVELS; level++) {
        if (current.sa_sigaction == handlers[level]) {
            levels_count = level + 1;
            return true;
        }
    }
    return false;
}

/* The highest level is reused if all are taken. */
static void install_handler(void)
{
    if (is_on_top())
        return;
    const size_t level = levels_count < LEVELS ? levels_count++ : LEVELS - 1;
    struct sigaction action = {.sa_sigaction = handlers[level], .sa_flags = SA_SIGINFO};

    sigemptyset(&action.sa_mask);
    sigaction(SIGBUS, &action, &displaced[level]);
}

static void lock(void)
{
    pthread_mutex_lock(&mutex);
}

static void unlock(void)
{
    pthread_mutex_unlock(&mutex);
}

__attribute__((constructor)) static void watch_forks(void)
{
    pthread_atfork(lock, unlock, unlock);
}

static struct entry *take_entry(void)
{
    for (size_t i = 0; i < MAPS_MAX; i++)
        if (!atomic_exchange(&entries[i].is_taken, true))
            return &entries[i];
    return NULL;
}

struct operand_map *guarded_map_open(int fd, size_t len)
{
    struct rlimit limit;

    /* The budget has given all of a limited address space to threads and buffers. */
    if (getrlimit(RLIMIT_AS, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY)
        return NULL;
    struct entry *entry = take_entry();
    if (!entry)
        return NULL;
    uint8_t *bytes = mmap(NULL, len, PROT_READ, MAP_SHARED, fd, 0);
    if (bytes == MAP_FAILED) {
        entry->is_taken = false;
        return NULL;
    }
    /* Pages that have left the memory then come back in runs of megabytes. */
    madvise(bytes, len, MADV_HUGEPAGE);
    entry->map.bytes = bytes;
    entry->map.is_lost = false;
    entry->start = bytes;
    entry->len = len;
    lock();
    maps_count++;
    install_handler();
    unlock();
    return &entry->map;
}

void guarded_map_renew(void)
{
    lock();
    if (maps_count > 0)
        install_handler();
    unlock();
}

void guarded_map_close(struct operand_map *map)
{
    struct entry *entry = (struct entry *)map;

    munmap(entry->start, atomic_exchange(&entry->len, 0));
    entry->is_taken = false;
    lock();
    if (--maps_count == 0 && is_on_top())
        sigaction(SIGBUS, &displaced[--levels_count], NULL);
    unlock();
}
