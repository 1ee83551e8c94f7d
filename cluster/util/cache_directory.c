/* SPDX-License-Identifier: MIT */
#include <cluster/util/cache_directory.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CACHE_MIB = 4096, CACHE_MIB_DIGITS = 9 };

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

bool cache_limit(uint64_t *out, char *why, size_t why_cap)
{
    const char *mib = getenv("GRADWIRE_CACHE_MIB");

    if (mib && (strspn(mib, "0123456789") != strlen(mib) || strlen(mib) > CACHE_MIB_DIGITS)) {
        snprintf(why, why_cap,
                 "GRADWIRE_CACHE_MIB is '%.40s' (allowed: an integer from 0 to 999999999)", mib);
        return false;
    }
    *out = (uint64_t)(mib && mib[0] ? strtoull(mib, NULL, 10) : CACHE_MIB) << 20;
    return true;
}
