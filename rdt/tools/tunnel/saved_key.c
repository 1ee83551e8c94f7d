/* SPDX-License-Identifier: MIT */
#include "saved_key.h"

#include <errno.h>
#include <rdt/key.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { DIGEST_BYTES = 16 };

/* Follows the XDG Base Directory Specification, which ignores relative paths. */
static bool name_directory(char path[PATH_MAX])
{
    enum { DIRECTORY_MAX = PATH_MAX - NAME_MAX };
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");

    if (state && state[0] == '/')
        return snprintf(path, DIRECTORY_MAX, "%s/rdt-cat/", state) < DIRECTORY_MAX;
    if (home && home[0] == '/')
        return snprintf(path, DIRECTORY_MAX, "%s/.local/state/rdt-cat/", home) < DIRECTORY_MAX;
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

/* "HOST,ADDRESS,SERVICES", which the caller frees.  NULL: out of memory. */
static char *describe_listener(const char *address, const struct services *to,
                               const struct services *from)
{
    char host[HOST_NAME_MAX + 1] = ""; /* machines may share a home directory */
    char *text = NULL;
    size_t len;
    FILE *out = open_memstream(&text, &len);

    if (!out)
        return NULL;
    gethostname(host, sizeof host - 1);
    fprintf(out, "%s,%s", host, address);
    for (size_t i = 0; i < to->named.count; i++)
        fprintf(out, ",%s", to->texts[i]);
    for (size_t i = 0; i < from->named.count; i++)
        fprintf(out, ",from,%s", from->texts[i]);
    if (fclose(out) == 0)
        return text;
    free(text);
    return NULL;
}

/* A description that is no file name is replaced by its hash.  false: out of memory. */
static bool name_file(char name[NAME_MAX + 1], const char *description)
{
    uint8_t digest[RDT_KEY_BYTES];

    if (snprintf(name, NAME_MAX + 1, "%s.key", description) <= NAME_MAX && !strchr(name, '/'))
        return true;
    if (rdt_key_derive(digest, description, strlen(description)))
        return false;
    for (size_t i = 0; i < DIGEST_BYTES; i++)
        name += sprintf(name, "%02x", digest[i]);
    memcpy(name, ".key", sizeof ".key");
    return true;
}

int saved_key_find(char path[PATH_MAX], const char *address, const struct services *to,
                   const struct services *from, char *why, size_t why_cap)
{
    if (!name_directory(path)) {
        snprintf(why, why_cap, "neither XDG_STATE_HOME nor HOME is an absolute path");
        return RDT_EINVAL;
    }
    const char *problem = make_private_directory(path);

    if (problem) {
        snprintf(why, why_cap, "%s: %s", path, problem);
        return RDT_ESYS;
    }
    char *description = describe_listener(address, to, from);
    const bool has_name = description && name_file(path + strlen(path), description);

    free(description);
    if (!has_name) {
        snprintf(why, why_cap, "out of memory");
        return RDT_ENOMEM;
    }
    return access(path, F_OK) == 0 ? 0 : rdt_key_create(path, why, why_cap);
}
