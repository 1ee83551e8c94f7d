/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_CACHE_DIRECTORY_H
#define COORDINATOR_STORE_CACHE_DIRECTORY_H

/* The user's cache, by GRADWIRE_CACHE, XDG_CACHE_HOME or HOME. */

#include <limits.h>
#include <stdbool.h>

/* The path of the cache's folder `name`, which may not exist.  false: there is no cache, and `out`
 * is untouched. */
bool cache_directory(const char *name, char out[PATH_MAX]);

#endif
