/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* O_CLOEXEC, pread */

#include <cluster/util/cgroup.h>

#include <cluster/util/text.h>

#include <fcntl.h>
#include <math.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, STATISTICS_BYTES = 4096, DEFAULT_WEIGHT = 100, DEFAULT_SHARES = 1024 };

/* The limit set in one group's directory; zero or negative if there is none. */
typedef double limit_fn(const char *dir, bool is_v2);

/* The number at position idx in a file; 0 if the file is missing or starts with "max". */
static double read_number(const char *dir, const char *name, int idx)
{
    char path[PATH_BYTES], line[64], *at = line;
    double number = 0;
    FILE *file;

    text_format(path, sizeof path, "%s/%s", dir, name);
    file = fopen(path, "r");
    if (!file)
        return 0;
    if (fgets(line, sizeof line, file))
        for (int i = 0; i <= idx; i++)
            number = strtod(at, &at);
    fclose(file);
    return number;
}

/* The number after `key` in a file such as cpu.stat; 0 without it. */
static double read_statistic(const char *dir, const char *name, const char *key)
{
    char path[PATH_BYTES], line[64];
    double number = 0;

    text_format(path, sizeof path, "%s/%s", dir, name);
    FILE *file = fopen(path, "r");

    if (!file)
        return 0;
    while (fgets(line, sizeof line, file))
        if (strncmp(line, key, strlen(key)) == 0)
            number = strtod(line + strlen(key), NULL);
    fclose(file);
    return number;
}

static bool has_controller(const char *list, const char *controller)
{
    char padded_list[256], padded_name[32];

    text_format(padded_list, sizeof padded_list, ",%s,", list);
    text_format(padded_name, sizeof padded_name, ",%s,", controller);
    return strstr(padded_list, padded_name) != NULL;
}

struct limit {
    double value;         /* HUGE_VAL: none */
    char dir[PATH_BYTES]; /* of the group that sets it */
    bool is_v2;
};

/* The walk includes the mount point, which is where a container sees its own group. */
static struct limit tightest_limit(const char *root, const char *controller, limit_fn *read_limit)
{
    char path[PATH_BYTES], line[PATH_BYTES];
    struct limit tightest = {.value = HUGE_VAL};
    FILE *file;

    text_format(path, sizeof path, "%s/proc/self/cgroup", root);
    file = fopen(path, "r");
    if (!file)
        return tightest;
    while (fgets(line, sizeof line, file)) { /* ID:CONTROLLERS:GROUP; v2 lists no controllers */
        char *list = strchr(line, ':');
        char *group = list ? strchr(++list, ':') : NULL;

        if (!group)
            continue;
        *group++ = '\0';
        const bool is_v2 = list[0] == '\0';
        if (!is_v2 && !has_controller(list, controller))
            continue;
        for (char *end = group + strcspn(group, "\n"); end; end = strrchr(group, '/')) {
            *end = '\0';
            text_format(path, sizeof path, "%s/sys/fs/cgroup/%s%s", root, is_v2 ? "" : controller,
                        group);
            const double limit = read_limit(path, is_v2);
            if (limit > 0 && limit < tightest.value) {
                tightest.value = limit;
                tightest.is_v2 = is_v2;
                text_format(tightest.dir, sizeof tightest.dir, "%s", path);
            }
        }
    }
    fclose(file);
    return tightest;
}

/* Version 1 also reports the limits of ancestors that a container cannot see. */
static double memory_max(const char *dir, bool is_v2)
{
    if (is_v2)
        return read_number(dir, "memory.max", 0);
    const double inherited = read_statistic(dir, "memory.stat", "hierarchical_memory_limit ");

    return inherited > 0 ? inherited : read_number(dir, "memory.limit_in_bytes", 0);
}

/* Some vendors' kernels have it in version 1 too.  That version's memory.soft_limit_in_bytes is no
 * limit: it only orders the reclaim when the whole machine is short of memory. */
static double memory_high(const char *dir, bool is_v2)
{
    (void)is_v2;
    return read_number(dir, "memory.high", 0);
}

double cgroup_memory_high_bytes(const char *root)
{
    return tightest_limit(root, "memory", memory_high).value;
}

double cgroup_memory_bytes(const char *root)
{
    return fmin(tightest_limit(root, "memory", memory_max).value, cgroup_memory_high_bytes(root));
}

static int open_in(const char *dir, const char *name)
{
    char path[PATH_BYTES];

    text_format(path, sizeof path, "%s/%s", dir, name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

bool cgroup_gauge_open(struct cgroup_gauge *gauge, const char *root)
{
    const struct limit high = tightest_limit(root, "memory", memory_high);

    if (isinf(high.value))
        return false;
    *gauge = (struct cgroup_gauge){.high = open_in(high.dir, "memory.high"),
                                   .current = open_in(high.dir, "memory.current"),
                                   .statistics = open_in(high.dir, "memory.stat")};
    return true;
}

/* The number after the first `key` in an open file; 0 without it. */
static double reread_number(int fd, const char *key)
{
    char text[STATISTICS_BYTES];
    const ssize_t len = fd < 0 ? 0 : pread(fd, text, sizeof text - 1, 0);

    text[len > 0 ? len : 0] = '\0';
    const char *found = strstr(text, key);

    return found ? strtod(found + strlen(key), NULL) : 0;
}

double cgroup_gauge_reached_limit(const struct cgroup_gauge *gauge)
{
    const double full_share = 0.95;
    const double limit = reread_number(gauge->high, "");
    const double cached = reread_number(gauge->statistics, "\nactive_file ") +
                          reread_number(gauge->statistics, "\ninactive_file ");
    const double held = reread_number(gauge->current, "") - cached;

    return held > full_share * limit ? limit : 0;
}

/* The root has a file cpu.shares too, but no other group to compete with. */
static bool is_v1_root(const char *dir)
{
    char path[PATH_BYTES];

    text_format(path, sizeof path, "%s/release_agent", dir);
    return access(path, F_OK) == 0;
}

static double cpu_weight(const char *dir, bool is_v2)
{
    if (read_number(dir, "cpu.idle", 0) > 0)
        return 1;
    if (is_v2)
        return read_number(dir, "cpu.weight", 0);
    const double shares = is_v1_root(dir) ? 0 : read_number(dir, "cpu.shares", 0);

    return ceil(shares * DEFAULT_WEIGHT / DEFAULT_SHARES);
}

double cgroup_cpu_weight(const char *root)
{
    return tightest_limit(root, "cpu", cpu_weight).value;
}

/* One more than are left, because a full group must not look like one without a limit. */
static double pids_left(const char *dir, bool is_v2)
{
    const double allowed = read_number(dir, "pids.max", 0);

    (void)is_v2;
    return allowed > 0 ? 1 + fmax(0, allowed - read_number(dir, "pids.current", 0)) : 0;
}

double cgroup_pids(const char *root, double *used)
{
    const struct limit left = tightest_limit(root, "pids", pids_left);

    *used = 0;
    if (isinf(left.value))
        return HUGE_VAL;
    *used = read_number(left.dir, "pids.current", 0);
    return read_number(left.dir, "pids.max", 0);
}

static double cpu_limit(const char *dir, bool is_v2)
{
    const double quota = read_number(dir, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    const double period =
        is_v2 ? read_number(dir, "cpu.max", 1) : read_number(dir, "cpu.cfs_period_us", 0);

    return period > 0 ? quota / period : 0;
}

double cgroup_cpus(const char *root)
{
    return tightest_limit(root, "cpu", cpu_limit).value;
}

double cgroup_cpu_seconds(const char *root)
{
    const struct limit quota = tightest_limit(root, "cpu", cpu_limit);

    if (isinf(quota.value))
        return 0;
    return quota.is_v2 ? read_statistic(quota.dir, "cpu.stat", "usage_usec ") / 1e6
                       : read_number(quota.dir, "cpuacct.usage", 0) / 1e9;
}
