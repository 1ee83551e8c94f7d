/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* F_OFD_SETLK */

#include <cluster/util/cpu_group.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/budget.h>
#include <cluster/util/cpus.h>
#include <cluster/util/numbers.h>

#include <assert.h>
#include <fcntl.h>
#include <math.h>
#include <stdlib.h>
#include <unistd.h>

/*
 * DESIGN: a process holds a read lock on one byte for each thread that it uses, at an offset that
 * follows from its group and its process ID.  The locked file is the kernel's handle of the PID
 * namespace, in which those IDs are unique.  Read locks never wait for each other, and the kernel
 * drops them when a process dies, so there is nothing to clean up and no process can block another.
 *
 * A share that is fixed at the start would not do: the first fit of a sweep cannot know that others
 * will follow, and the last one would leave most CPUs idle.
 */

enum {
    PIDS_MAX = 1 << 22, /* Linux's PID_MAX_LIMIT */
    PROCESS_LEN = BUDGET_THREADS_MAX,
    GROUP_LEN = PIDS_MAX * PROCESS_LEN,
    COUNT_INTERVAL_NS = 10000000 /* for each process, since a count takes longer with more */
};

struct others {
    uint32_t processes, threads;
};

static struct flock byte_range(short type, int64_t start, int64_t end)
{
    assert(start < end); /* a length of 0 would mean the rest of the file */
    return (struct flock){
        .l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = end - start};
}

static void set_lock(const struct cpu_group *group, short type, uint32_t first, uint32_t end)
{
    struct flock lock = byte_range(type, group->own_start + first, group->own_start + end);

    fcntl(group->fd, F_OFD_SETLK, &lock);
}

void cpu_group_join(struct cpu_group *group)
{
    const char *number = getenv("GRADWIRE_CPU_GROUP");

    *group = (struct cpu_group){.is_joined = false};
    if (number && number[0])
        cpu_group_join_number(group, (uint32_t)strtoul(number, NULL, 10));
}

void cpu_group_join_number(struct cpu_group *group, uint32_t number)
{
    const int fd = open("/proc/self/ns/pid", O_RDONLY | O_CLOEXEC);

    *group = (struct cpu_group){.is_joined = fd >= 0, .fd = fd};
    if (fd < 0)
        return;
    group->start = (int64_t)number * GROUP_LEN;
    group->own_start = group->start + (int64_t)getpid() * PROCESS_LEN;
    group->cpus = cpus_available();
}

void cpu_group_leave(struct cpu_group *group)
{
    if (group->is_joined)
        close(group->fd);
    group->is_joined = false;
}

/* The kernel names any one lock in a range, so the range shrinks until no lower one is left. */
static bool find_first_lock(int fd, int64_t start, int64_t end, struct flock *first)
{
    bool is_found = false;

    while (start < end) {
        struct flock lock = byte_range(F_WRLCK, start, end);

        if (fcntl(fd, F_OFD_GETLK, &lock) < 0 || lock.l_type == F_UNLCK)
            break;
        *first = lock;
        end = lock.l_start;
        is_found = true;
    }
    return is_found;
}

static struct others count_others(const struct cpu_group *group)
{
    const int64_t end = group->start + GROUP_LEN;
    struct others others = {.processes = 0};
    struct flock lock;

    for (int64_t start = group->start; find_first_lock(group->fd, start, end, &lock);) {
        const bool is_of_a_member =
            lock.l_start >= start && lock.l_len > 0 && lock.l_len <= PROCESS_LEN;

        if (!is_of_a_member)
            break;
        others.processes++;
        others.threads += (uint32_t)lock.l_len;
        start = lock.l_start + PROCESS_LEN;
    }
    return others;
}

uint32_t cpu_group_allows(struct cpu_group *group, uint32_t wanted)
{
    if (!group->is_joined || wanted == 1)
        return wanted;
    const uint64_t now_ns = thread_clock_ns();

    if (now_ns >= group->next_count_ns) {
        const struct others others = count_others(group);
        const uint32_t processes = others.processes + 1;
        const uint32_t equal_part = group->cpus / processes;
        const uint32_t left = group->cpus - min32(others.threads, group->cpus);

        group->allowed = (uint32_t)fmax(1, fmax(equal_part, left));
        group->next_count_ns = now_ns + (uint64_t)processes * COUNT_INTERVAL_NS;
    }
    return min32(wanted, group->allowed);
}

void cpu_group_use(struct cpu_group *group, uint32_t threads)
{
    if (!group->is_joined)
        return;
    threads = min32(threads, PROCESS_LEN);
    if (threads > group->used)
        set_lock(group, F_RDLCK, 0, threads);
    else if (threads < group->used)
        set_lock(group, F_UNLCK, threads, group->used);
    group->used = threads;
}
