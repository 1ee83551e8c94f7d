/* SPDX-License-Identifier: MIT */
/* Each line has a key, a time in nanoseconds and the text of a plan.  The last line with a key
 * counts. */
#include "cache.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { ENTRY_MAX = 256 };

static const char *key_of(const struct simulation *simulation, char key[ENTRY_MAX])
{
    const struct scenario *scenario = simulation->scenario;

    text_format(key, ENTRY_MAX, "%s %016" PRIx64 " seed=%u whole=%d ", scenario->name,
                scenario->hash, simulation->seed, simulation->is_whole || scenario->is_whole);
    return key;
}

bool cache_find(const char *path, const struct simulation *simulation, struct best_plan *out)
{
    char key[ENTRY_MAX], line[ENTRY_MAX], *end;
    const size_t key_len = strlen(key_of(simulation, key));
    FILE *file = fopen(path, "r");
    bool is_found = false;

    if (!file)
        return false;
    while (fgets(line, sizeof line, file)) {
        if (strncmp(line, key, key_len) != 0)
            continue;
        const double time_ns = (double)strtoull(line + key_len, &end, 10);

        if (time_ns == 0 || *end++ != ' ')
            continue;
        *out = (struct best_plan){.time_ns = time_ns};
        text_format(out->text, sizeof out->text, "%.*s", (int)strcspn(end, "\n"), end);
        is_found = true;
    }
    fclose(file);
    return is_found;
}

bool cache_add(const char *path, const struct simulation *simulation, const struct best_plan *best)
{
    char key[ENTRY_MAX];
    FILE *file = fopen(path, "a");

    if (!file)
        return false;
    fprintf(file, "%s%.0f %s\n", key_of(simulation, key), best->time_ns, best->text);
    return fclose(file) == 0;
}
