/* SPDX-License-Identifier: MIT */
#include <node/federated/state_dir.h>

#include <cluster/util/state_directory.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static int fail(const char *path, const char *problem, char *why, size_t cap)
{
    text_format(why, cap, "%s: %s", path, problem);
    return -1;
}

void state_dir_path(const char *prefix, const char *name, char path[STATE_PATH_MAX])
{
    static_assert(STATE_PATH_MAX == PATH_MAX, "the directory's path fits");
    path[0] = '\0';
    if (state_directory_path(prefix, path))
        text_append(path, STATE_PATH_MAX, "%s", name);
}

int state_dir_open(struct offers *offers, char *why, size_t cap)
{
    char problem[CONFIG_WHY_MAX];

    offers->has_state_dir = state_directory_make(problem, sizeof problem);
    if (offers->has_state_dir || offers->secure_min == 0)
        return 0;
    text_format(why, cap,
                "a site must remember its group, so set XDG_STATE_HOME to a lasting directory that "
                "it can write; %s",
                problem);
    return -1;
}

int state_dir_lock(char *why, size_t cap)
{
    char path[STATE_PATH_MAX];

    state_dir_path("sums.lock", "", path);
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);

    if (fd >= 0 && flock(fd, LOCK_EX) == 0)
        return fd;
    fail(path, strerror(errno), why, cap);
    if (fd >= 0)
        close(fd);
    return -1;
}

int state_dir_append(const char *path, const char *lines, bool is_durable, char *why, size_t cap)
{
    const size_t len = strlen(lines);
    const int fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
    int err = 0;

    if (fd < 0)
        return fail(path, strerror(errno), why, cap);
    const off_t old_len = lseek(fd, 0, SEEK_END);

    errno = ENOSPC; /* for a short write */
    if (write(fd, lines, len) != (ssize_t)len || (is_durable && fsync(fd) < 0))
        err = fail(path, strerror(errno), why, cap);
    if (err < 0 && is_durable && ftruncate(fd, old_len) < 0)
        text_append(why, cap, "; it may now end within a record");
    close(fd);
    return err;
}

int state_dir_write_saved(const struct saved_run *run, char *why, size_t cap)
{
    char path[STATE_PATH_MAX], line[FEDERATED_HEX_MAX + 1];

    state_dir_path("saved-", run->approved, path);
    snprintf(line, sizeof line, "%s\n", run->resumed);
    return state_dir_append(path, line, false, why, cap);
}

bool state_dir_has_saved(const char *approved, const char *resumed)
{
    char path[STATE_PATH_MAX], line[2 * FEDERATED_HEX_MAX];
    bool is_found = false;

    state_dir_path("saved-", approved, path);
    FILE *file = fopen(path, "re");

    if (!file)
        return false;
    while (!is_found && fgets(line, sizeof line, file))
        is_found = strstr(line, resumed) != NULL;
    fclose(file);
    return is_found;
}
