/* SPDX-License-Identifier: MIT */
/* The logs of Delta and Iceberg tables, and the names of Hudi's files and of sets of shards.  A
 * shard that a later commit removes is always refused. */
#include "fuzz.h"

#include <cluster/util/text.h>
#include <coordinator/driver/progress.h>
#include <coordinator/matmul/records/shard_sets.h>
#include <coordinator/matmul/records/table_log_format.h>

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static const char *const folders[] = {"_delta_log", "metadata"};
static const char *const logs[] = {"_delta_log/00000000000000000000.json",
                                   "_delta_log/_last_checkpoint", "metadata/v1.metadata.json",
                                   "_delta_log/00000000000000000001.json"};

enum { FOLDERS = sizeof folders / sizeof *folders, LOGS = sizeof logs / sizeof *logs };

static const char *in_root(const char *root, const char *name)
{
    static char path[PATH_MAX];

    text_format(path, sizeof path, "%s/%s", root, name);
    return path;
}

static void put(const char *path, const void *bytes, size_t len)
{
    FILE *file = fopen(path, "we");

    assert(file);
    const size_t written = len > 0 ? fwrite(bytes, 1, len, file) : 0;
    assert(written == len);
    fclose(file);
}

static bool is_doubted(const struct table_format *format, const char *root, char *const *file)
{
    struct table_check check = {.root = root, .files = file, .count = 1};

    format->check(&check);
    return check.doubt[0] != '\0';
}

/* The first two lines are the names. */
static void check_names(const char *root, const uint8_t *bytes, size_t len)
{
    char text[NAME_MAX + 1] = "", *rest = text;
    struct failure failure = {.code = 0};
    struct progress progress = {.json = false};
    const struct input_request request = {"folder", .progress = &progress, .failure = &failure};
    struct shard shards[2] = {{.path = NULL}, {.path = NULL}};

    memcpy(text, bytes, len < NAME_MAX ? len : NAME_MAX);
    shards[0].path = strsep(&rest, "\n");
    shards[1].path = strsep(&rest, "\n");
    is_doubted(&table_format_hudi, root, &shards[0].path);
    if (shards[1].path && strlen(shards[0].path) + strlen(shards[1].path) < NAME_MAX / 4) {
        const bool ok = shard_sets_check(shards, 2, &request, false);

        assert(ok == (failure.code == 0));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static const char removal[] = "{\"remove\": {\"path\": \"a%20b.parquet\"}}";
    char root[] = "/tmp/gradwire-fuzz-XXXXXX", name[] = "a b.parquet", *file = name;
    const char *made = mkdtemp(root);

    assert(made);
    for (size_t i = 0; i < FOLDERS; i++)
        mkdir(in_root(root, folders[i]), S_IRWXU);
    for (size_t i = 0; i + 1 < LOGS; i++)
        put(in_root(root, logs[i]), bytes, len);
    put(in_root(root, logs[LOGS - 1]), removal, strlen(removal));

    const bool is_refused = is_doubted(&table_format_delta, root, &file);
    assert(is_refused);
    is_doubted(&table_format_iceberg, root, &file);
    if (len > 0)
        check_names(root, bytes, len);

    for (size_t i = 0; i < LOGS; i++)
        unlink(in_root(root, logs[i]));
    for (size_t i = 0; i < FOLDERS; i++)
        rmdir(in_root(root, folders[i]));
    rmdir(root);
    return 0;
}
