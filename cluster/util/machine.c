/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* sched_getaffinity */

#include <cluster/util/machine.h>

#include <cluster/util/cgroup.h>
#include <cluster/util/memory.h>

#include <math.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

enum {
    MASKS = 8, /* Linux refuses a mask that is too short for its CPUs, which can be 8,192 */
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

static void limit_address_space(struct machine_limits *machine, rlim_t limit, const char *usage_key)
{
    if (limit == RLIM_INFINITY)
        return;
    const double mapped_len = status_len(usage_key);
    const double left_so_far = machine->address_space - machine->mapped_len;

    if (machine->address_space > 0 && left_so_far <= (double)limit - mapped_len)
        return;
    machine->address_space = (double)limit;
    machine->mapped_len = mapped_len;
}

struct machine_limits machine_here(void)
{
    const char *local_nodes = getenv(MACHINE_LOCAL_NODES);
    const double quota = cgroup_cpus("");
    struct rlimit space = {.rlim_cur = RLIM_INFINITY}, data = space, stack = space;

    getrlimit(RLIMIT_AS, &space);
    getrlimit(RLIMIT_DATA, &data);
    getrlimit(RLIMIT_STACK, &stack);
    struct machine_limits machine = {
        .cpus = count_cpus(),
        .quota = isinf(quota) ? 0 : quota,
        .memory = memory_here(),
        .resident_len = status_len("RssAnon:"),
        .stack_len = stack.rlim_cur == RLIM_INFINITY ? DEFAULT_STACK_LEN : (double)stack.rlim_cur,
        .local_nodes = local_nodes ? (uint32_t)strtoul(local_nodes, NULL, 10) : 0};

    limit_address_space(&machine, space.rlim_cur, "VmSize:");
    limit_address_space(&machine, data.rlim_cur, "VmData:");
    return machine;
}
