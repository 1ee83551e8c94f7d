/* SPDX-License-Identifier: MIT */
#include <coordinator/store/finished.h>

#include <cluster/util/text.h>
#include <coordinator/store/rundir.h>

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_BYTES = RUNDIR_PATH_MAX + 64, SUMMARY_MAX = 4096, STEP_LINE_MAX = 1024 };

/* A file of the run; NULL: not there, or something that one would wait for. */
static FILE *open_file(const char *dir, const char *name)
{
    char path[PATH_BYTES];
    struct stat status;
    FILE *file = NULL;
    int fd;

    text_format(path, sizeof path, "%s/%s", dir, name);
    fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd >= 0 && fstat(fd, &status) == 0 && S_ISREG(status.st_mode))
        file = fdopen(fd, "r");
    if (fd >= 0 && !file)
        close(fd);
    return file;
}

/* A line of run.jsonl: is it that of the step which makes them `steps`? */
static bool is_step(const char *line, uint64_t steps)
{
    char begin[40];

    text_format(begin, sizeof begin, "{\"step\":%" PRIu64 ",", steps - 1);
    return steps > 0 && strncmp(line, begin, strlen(begin)) == 0;
}

/* Does run.jsonl end after so many steps, and did it have these weights after `with` of them? */
static bool log_ends(const char *dir, uint64_t steps, uint64_t with, const char *hash)
{
    char line[STEP_LINE_MAX], end[48];
    FILE *file = open_file(dir, "run.jsonl");
    bool had = false, ends = false;

    if (!file)
        return false;
    text_format(end, sizeof end, "\"weights_xxh3\":\"%.16s\"", hash);
    while (fgets(line, sizeof line, file)) {
        had |= is_step(line, with) && strstr(line, end);
        ends = is_step(line, steps);
    }
    fclose(file);
    return had && ends;
}

bool run_is_finished(const char *dir, uint64_t *steps)
{
    static const char key[] = "\"steps\": ", hash_key[] = "\"weights_xxh3\": \"";
    static const char best_key[] = "\"best_step\": ";
    FILE *file = open_file(dir, "summary.json");
    const char *at, *hash, *best;
    char text[SUMMARY_MAX];
    size_t len;

    if (!file)
        return false;
    len = fread(text, 1, sizeof text - 1, file);
    fclose(file);
    text[len] = '\0';
    at = strstr(text, key);
    hash = strstr(text, hash_key);
    best = strstr(text, best_key);
    if (!at || !hash || !strstr(text, "\"outcome\": \"done\""))
        return false;
    *steps = strtoull(at + sizeof key - 1, NULL, 10);
    return log_ends(dir, *steps, best ? strtoull(best + sizeof best_key - 1, NULL, 10) : *steps,
                    hash + sizeof hash_key - 1);
}
