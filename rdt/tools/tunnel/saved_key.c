/* SPDX-License-Identifier: MIT */
#include "saved_key.h"

#include <errno.h>
#include <rdt/key.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Follows the XDG Base Directory Specification, which ignores relative paths. */
static bool name_directory(char path[PATH_MAX])
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");

    if (state && state[0] == '/')
        return snprintf(path, PATH_MAX, "%s/rdt-cat/", state) < PATH_MAX;
    if (home && home[0] == '/')
        return snprintf(path, PATH_MAX, "%s/.local/state/rdt-cat/", home) < PATH_MAX;
    return false;
}

/* `path` ends in a slash.  Returns the problem, or NULL. */
static const char *make_private_directory(char *path)
{
    struct stat status;

    for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        const bool exists = mkdir(path, S_IRWXU) == 0 || errno == EEXIST;

        *slash = '/';
        if (!exists)
            return strerror(errno);
    }
    if (stat(path, &status) < 0)
        return strerror(errno);
    if (status.st_uid != geteuid() || (status.st_mode & (S_IWGRP | S_IWOTH)))
        return "a different user can write to it";
    return NULL;
}

int saved_key_find(char path[PATH_MAX], const char *address, const char *target, char *why,
                   size_t why_cap)
{
    char host[HOST_NAME_MAX + 1] = ""; /* machines may share a home directory */

    if (!name_directory(path)) {
        snprintf(why, why_cap, "neither XDG_STATE_HOME nor HOME is an absolute path");
        return RDT_EINVAL;
    }
    const char *problem = make_private_directory(path);

    if (problem) {
        snprintf(why, why_cap, "%s: %s", path, problem);
        return RDT_ESYS;
    }
    char *name = path + strlen(path);
    const int name_cap = PATH_MAX - (int)strlen(path);

    gethostname(host, sizeof host - 1);
    if (snprintf(name, (size_t)name_cap, "%s,%s,%s.key", host, address, target) >= name_cap ||
        strchr(name, '/')) {
        snprintf(why, why_cap, "the addresses do not form a file name");
        return RDT_EINVAL;
    }
    return access(path, F_OK) == 0 ? 0 : rdt_key_create(path, why, why_cap);
}
