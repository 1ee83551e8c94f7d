/* SPDX-License-Identifier: MIT */
#include <coordinator/store/run_index.h>

#include <cluster/util/cache_directory.h>
#include <cluster/util/text.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/summary.h>
#include <coordinator/store/text_file.h>

#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct entry {
    char folder[PATH_MAX], link[PATH_MAX];
};

/* An absolute --out needs no entry, because it names the same directory from anywhere. */
static bool locate(struct entry *entry, const char *config_path, const char *out)
{
    char command[2 * PATH_MAX];

    if ((out && out[0] == '/') || !cache_directory("latest-runs", entry->folder) ||
        !realpath(config_path, command))
        return false;
    text_append_option(command, sizeof command, "--out", out);
    text_format(entry->link, sizeof entry->link, "%s/%016" PRIx64, entry->folder,
                nn_hash64(command, strlen(command)));
    return true;
}

/* Other commands keep private files in the cache, so only its owner may enter it. */
static bool make_folder(const char *folder)
{
    char cache[PATH_MAX], parent[PATH_MAX];

    text_format(parent, sizeof parent, "%s", folder);
    text_format(cache, sizeof cache, "%s", dirname(parent));
    rundir_make(dirname(parent));
    mkdir(cache, S_IRWXU);
    return mkdir(folder, S_IRWXU) == 0 || errno == EEXIST;
}

/* An entry is a symbolic link, or a file with the path where the cache cannot hold links. */
static bool follow(const char *link, char dir[PATH_MAX])
{
    char target[PATH_MAX];
    FILE *file = text_file_open(AT_FDCWD, link);

    if (!file)
        return realpath(link, dir) != NULL;
    target[fread(target, 1, sizeof target - 1, file)] = '\0';
    fclose(file);
    return realpath(target, dir) != NULL;
}

static void prune(const char *folder)
{
    DIR *entries = opendir(folder);
    struct saved_summary summary;
    char link[PATH_MAX], dir[PATH_MAX];

    if (!entries)
        return;
    for (const struct dirent *at; (at = readdir(entries));) {
        text_format(link, sizeof link, "%s/%s", folder, at->d_name);
        if (!follow(link, dir) || (summary_read(dir, &summary) && summary.is_done))
            unlink(link);
    }
    closedir(entries);
}

void run_index_add(const char *config_path, const char *out, const char *dir)
{
    struct entry entry;
    char target[PATH_MAX];

    if (!locate(&entry, config_path, out) || !realpath(dir, target) || !make_folder(entry.folder))
        return;
    unlink(entry.link);
    if (symlink(target, entry.link) == 0 || text_file_replace(AT_FDCWD, entry.link, target, false))
        prune(entry.folder);
}

bool run_index_find(const char *config_path, const char *out, char dir[PATH_MAX])
{
    struct entry entry;

    return locate(&entry, config_path, out) && follow(entry.link, dir);
}
