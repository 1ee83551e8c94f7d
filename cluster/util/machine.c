/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* sched_getaffinity */

#include <cluster/util/machine.h>

#include <cluster/util/cgroup.h>
#include <cluster/util/memory.h>
#include <cluster/util/text.h>
#include <cluster/util/usage.h>

#include <ctype.h>
#include <dirent.h>
#include <math.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <unistd.h>

enum {
    MASKS = 8, /* Linux refuses a mask that is too short for its CPUs, which can be 8,192 */
    AMPLE_THREADS = 4096,
    DEFAULT_STACK_LEN = 8 << 20
};

static uint32_t count_cpus(void)
{
    cpu_set_t masks[MASKS];

    if (sched_getaffinity(0, sizeof masks, masks) < 0)
        return 1;
    return (uint32_t)CPU_COUNT_S(sizeof masks, masks);
}

/* The bytes in a line of /proc/self/status, or 0 without it. */
static double status_len(const char *key)
{
    FILE *file = fopen("/proc/self/status", "r");
    char line[128];
    double kib = 0;

    if (!file)
        return 0;
    while (fgets(line, sizeof line, file))
        if (strncmp(line, key, strlen(key)) == 0)
            kib = strtod(line + strlen(key), NULL);
    fclose(file);
    return kib * 1024;
}

static double rlimit_left(rlim_t limit, double used_len)
{
    return limit == RLIM_INFINITY ? HUGE_VAL : (double)limit - used_len;
}

/* `ulimit -v` counts all mappings, and the other two limits count the writable ones. */
static void limit_address_space(struct machine_limits *machine)
{
    struct rlimit space = {.rlim_cur = RLIM_INFINITY}, data = space;

    getrlimit(RLIMIT_AS, &space);
    getrlimit(RLIMIT_DATA, &data);
    const double all_len = status_len("VmSize:"), writable_len = status_len("VmData:");
    const double addresses_left = rlimit_left(space.rlim_cur, all_len);
    const double commit_left = usage_commit_left("");
    const double writable_left = fmin(rlimit_left(data.rlim_cur, writable_len), commit_left);
    const double left = fmin(addresses_left, writable_left);

    if (isinf(left))
        return;
    machine->mapped_len = addresses_left <= writable_left ? all_len : writable_len;
    machine->address_space = machine->mapped_len + left;
    machine->is_commit_limit = commit_left <= left;
    machine->spare_addresses = addresses_left - left;
}

/* A process's directory `task` has two links, and one more for each thread. */
static double count_threads_of(uid_t user)
{
    DIR *processes = opendir("/proc");
    double count = 0;

    if (!processes)
        return 0;
    for (const struct dirent *entry; (entry = readdir(processes));) {
        char path[64];
        struct stat status;

        if (!isdigit((unsigned char)entry->d_name[0]))
            continue;
        text_format(path, sizeof path, "/proc/%s/task", entry->d_name);
        if (stat(path, &status) == 0 && status.st_uid == user)
            count += fmax(1, (double)status.st_nlink - 2);
    }
    closedir(processes);
    return count;
}

/* Linux exempts root.  The usual limit is far above all threads of the machine, and is ignored. */
static struct thread_limit user_threads(void)
{
    struct rlimit limit = {.rlim_cur = RLIM_INFINITY};
    struct sysinfo system = {.procs = 0};

    getrlimit(RLIMIT_NPROC, &limit);
    sysinfo(&system);
    if (getuid() == 0 || limit.rlim_cur > (rlim_t)system.procs + AMPLE_THREADS)
        return (struct thread_limit){.allowed = 0};
    return (struct thread_limit){(double)limit.rlim_cur, count_threads_of(getuid())};
}

static struct thread_limit cgroup_threads(void)
{
    double used;
    const double allowed = cgroup_pids("", &used);

    return (struct thread_limit){isinf(allowed) ? 0 : allowed, used};
}

static double free_len(void)
{
    struct usage usage = {.has_read = false};

    usage_read(&usage, "");
    return isnan(usage.free_bytes) ? 0 : usage.free_bytes;
}

static uint32_t count_in_variable(const char *name)
{
    const char *value = getenv(name);

    return value ? (uint32_t)strtoul(value, NULL, 10) : 0;
}

struct machine_limits machine_here(void)
{
    const double quota = cgroup_cpus("");
    struct rlimit stack = {.rlim_cur = RLIM_INFINITY};

    getrlimit(RLIMIT_STACK, &stack);
    struct machine_limits machine = {
        .cpus = count_cpus(),
        .quota = isinf(quota) ? 0 : quota,
        .cpu_share = count_in_variable(MACHINE_CPU_SHARE),
        .memory = memory_here(),
        .free_len = free_len(),
        .resident_len = status_len("RssAnon:"),
        .stack_len = stack.rlim_cur == RLIM_INFINITY ? DEFAULT_STACK_LEN : (double)stack.rlim_cur,
        .huge_page_len = usage_huge_page_len(""),
        .user_threads = user_threads(),
        .cgroup_threads = cgroup_threads(),
        .local_nodes = count_in_variable(MACHINE_LOCAL_NODES)};

    machine.is_memory_high = cgroup_memory_high_bytes("") <= machine.memory;
    limit_address_space(&machine);
    return machine;
}
