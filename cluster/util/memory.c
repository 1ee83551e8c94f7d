/* SPDX-License-Identifier: MIT */
#include <cluster/util/memory.h>

#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { GROUP_MAX = 4096 };

/* "/a/b"; "": not known. */
static void find_group(char out[GROUP_MAX])
{
    static const char begin[] = "0::";
    FILE *file = fopen("/proc/self/cgroup", "r");
    char line[GROUP_MAX];

    out[0] = '\0';
    while (file && fgets(line, sizeof line, file)) {
        line[strcspn(line, "\n")] = '\0';
        if (strncmp(line, begin, sizeof begin - 1) == 0)
            text_format(out, GROUP_MAX, "%s", line + sizeof begin - 1);
    }
    if (file)
        fclose(file);
}

static double limit_of(const char *group)
{
    char path[GROUP_MAX + 32], text[32] = "", *end;
    FILE *file;
    double limit;

    text_format(path, sizeof path, "/sys/fs/cgroup%s/memory.max", group);
    file = fopen(path, "r");
    if (!file)
        return HUGE_VAL;
    if (!fgets(text, sizeof text, file))
        text[0] = '\0';
    fclose(file);
    limit = strtod(text, &end);
    return end > text ? limit : HUGE_VAL; /* "max" */
}

double memory_here(void)
{
    double least = (double)sysconf(_SC_PHYS_PAGES) * (double)sysconf(_SC_PAGESIZE);
    char group[GROUP_MAX], *slash;

    find_group(group);
    do { /* the limits of those above hold as well */
        const double limit = limit_of(group);

        least = limit < least ? limit : least;
        slash = strrchr(group, '/');
        if (slash)
            *slash = '\0';
    } while (slash);
    return least;
}
