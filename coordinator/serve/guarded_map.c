/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/guarded_map.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/resource.h>

enum { MAPS_MAX = 1024 };

/* The handler may look at an entry at any time, so entries are static. */
static struct entry {
    struct operand_map map; /* first, so that it has the entry's address */
    _Atomic bool is_taken;
    uint8_t *_Atomic start;
    _Atomic size_t len; /* 0: nothing is mapped */
} entries[MAPS_MAX];

static struct sigaction earlier_action;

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

static void on_bus_error(int number, siginfo_t *info, void *context)
{
    const int earlier_errno = errno;
    bool is_handled = false;

    for (size_t i = 0; i < MAPS_MAX && info->si_code == BUS_ADRERR && !is_handled; i++)
        is_handled = replace_by_zeros(&entries[i], info->si_addr);
    errno = earlier_errno;
    if (is_handled)
        return;
    if (earlier_action.sa_flags & SA_SIGINFO) {
        earlier_action.sa_sigaction(number, info, context);
    } else if (earlier_action.sa_handler != SIG_DFL && earlier_action.sa_handler != SIG_IGN) {
        earlier_action.sa_handler(number);
    } else {
        signal(number, SIG_DFL);
        raise(number);
    }
}

static void install_handler(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO};

    sigemptyset(&action.sa_mask);
    sigaction(SIGBUS, &action, &earlier_action);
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
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct rlimit limit;

    /* The budget has given all of a limited address space to threads and buffers. */
    if (getrlimit(RLIMIT_AS, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY)
        return NULL;
    pthread_once(&once, install_handler);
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
    return &entry->map;
}

void guarded_map_close(struct operand_map *map)
{
    struct entry *entry = (struct entry *)map;

    munmap(entry->start, atomic_exchange(&entry->len, 0));
    entry->is_taken = false;
}
