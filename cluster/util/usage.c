/* SPDX-License-Identifier: MIT */
#include <cluster/util/usage.h>

#include <cluster/util/cgroup.h>
#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_BYTES = 4096, HEAD_BYTES = 4096, TICKS_PER_S = 100, UTIME_FIELD = 14 };
enum { OVERCOMMIT_NEVER = 2 };

/* The start of a file; "" if it cannot be read. */
static char *read_head(const char *root, const char *name, char out[HEAD_BYTES])
{
    char path[PATH_BYTES];

    text_format(path, sizeof path, "%s%s", root, name);
    FILE *file = fopen(path, "re");
    out[file ? fread(out, 1, HEAD_BYTES - 1, file) : 0] = '\0';
    if (file)
        fclose(file);
    return out;
}

static double number_after(const char *text, const char *key)
{
    const char *at = strstr(text, key);

    return at && *at ? strtod(at + strlen(key), NULL) : (double)NAN;
}

/* The second field is the program's name in parentheses, and may contain anything. */
static double cpu_seconds(char *stat)
{
    char *at = strrchr(stat, ')');

    for (int field = 2; at && field < UTIME_FIELD; field++)
        at = strchr(at + 1, ' ');
    if (!at)
        return (double)NAN;
    const double user = strtod(at, &at);
    return (user + strtod(at, NULL)) / TICKS_PER_S;
}

static double zone_number(const char *root, int zone, const char *file, const char *key)
{
    char name[128], text[HEAD_BYTES];

    text_format(name, sizeof name, "/sys/class/powercap/intel-rapl:%d/%s", zone, file);
    return number_after(read_head(root, name, text), key);
}

/* AMD's packages have the same names.  Other zones, such as psys, overlap the packages. */
static void find_zones(struct usage *usage, const char *root)
{
    usage->joules = (double)NAN;
    for (int i = 0; i < USAGE_ZONES_MAX; i++) {
        const double now_uj = zone_number(root, i, "energy_uj", "");

        if (isnan(now_uj) || isnan(zone_number(root, i, "name", "package-")))
            continue;
        usage->zones[i] =
            (struct usage_zone){now_uj, zone_number(root, i, "max_energy_range_uj", "")};
        usage->joules = 0;
    }
}

static void read_energy(struct usage *usage, const char *root)
{
    for (int i = 0; i < USAGE_ZONES_MAX; i++) {
        struct usage_zone *zone = &usage->zones[i];
        const double now_uj = zone->range_uj > 0 ? zone_number(root, i, "energy_uj", "") : -1;

        if (now_uj >= 0) {
            usage->joules += fmod(now_uj - zone->last_uj + zone->range_uj, zone->range_uj) / 1e6;
            zone->last_uj = now_uj;
        }
    }
}

void usage_read(struct usage *usage, const char *root)
{
    char text[HEAD_BYTES];

    if (!usage->has_read) {
        usage->has_read = true;
        usage->limit_bytes = cgroup_memory_bytes(root);
        find_zones(usage, root);
    }
    usage->cpu_s = cpu_seconds(read_head(root, "/proc/self/stat", text));
    usage->resident_bytes =
        1024 * number_after(read_head(root, "/proc/self/status", text), "\nVmRSS:");
    usage->free_bytes =
        1024 * number_after(read_head(root, "/proc/meminfo", text), "MemAvailable:");
    if (usage->limit_bytes - usage->resident_bytes < usage->free_bytes)
        usage->free_bytes = fmax(usage->limit_bytes - usage->resident_bytes, 0);
    read_energy(usage, root);
}

static double vm_setting(const char *root, const char *name)
{
    char path[64], text[HEAD_BYTES];

    text_format(path, sizeof path, "/proc/sys/vm/%s", name);
    return number_after(read_head(root, path, text), "");
}

/* Linux keeps some for the administrator, and some so that a user can still end a large process. */
double usage_commit_left(const char *root)
{
    char text[HEAD_BYTES];

    if (vm_setting(root, "overcommit_memory") != OVERCOMMIT_NEVER)
        return HUGE_VAL;
    const double mapped_kib = number_after(read_head(root, "/proc/self/status", text), "\nVmSize:");
    const double user_kib =
        fmin(mapped_kib / USAGE_MAPPED_PER_RESERVED, vm_setting(root, "user_reserve_kbytes"));
    const double reserved_kib =
        fmax(0, user_kib) + fmax(0, vm_setting(root, "admin_reserve_kbytes"));

    read_head(root, "/proc/meminfo", text);
    const double left_kib =
        number_after(text, "CommitLimit:") - number_after(text, "Committed_AS:");

    return isnan(left_kib) ? HUGE_VAL : 1024 * fmax(0, left_kib - reserved_kib);
}

double usage_huge_page_len(const char *root)
{
    char text[HEAD_BYTES];

    if (!strstr(read_head(root, "/sys/kernel/mm/transparent_hugepage/enabled", text), "[always]"))
        return 0;
    read_head(root, "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size", text);
    return fmax(0, number_after(text, ""));
}

double usage_oom_kills(const char *root)
{
    char path[PATH_BYTES], line[128];
    double count = (double)NAN;

    text_format(path, sizeof path, "%s/proc/vmstat", root);
    FILE *file = fopen(path, "re");
    while (file && isnan(count) && fgets(line, sizeof line, file))
        count = number_after(line, "oom_kill ");
    if (file)
        fclose(file);
    return count;
}
