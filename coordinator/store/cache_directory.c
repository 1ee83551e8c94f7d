/* SPDX-License-Identifier: MIT */
#include <coordinator/store/cache_directory.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool cache_directory(const char *name, char out[PATH_MAX])
{
    const char *own = getenv("GRADWIRE_CACHE"), *shared = getenv("XDG_CACHE_HOME");
    const char *home = getenv("HOME");

    if (own && strcmp(own, "off") == 0)
        return false;
    if (own && own[0])
        snprintf(out, PATH_MAX, "%s/%s", own, name);
    else if (shared && shared[0] == '/')
        snprintf(out, PATH_MAX, "%s/gradwire/%s", shared, name);
    else if (home && home[0])
        snprintf(out, PATH_MAX, "%s/.cache/gradwire/%s", home, name);
    else
        return false;
    return true;
}
