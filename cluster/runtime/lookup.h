/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_LOOKUP_H
#define CLUSTER_LOOKUP_H

/* Resolves a name in the background.  A step function polls for the result, so it never blocks. */

#include <rdt/rdt.h>

enum { LOOKUP_ADDRS_MAX = 8, LOOKUP_TEXT_MAX = 264, LOOKUP_PATH_MAX = 4096, LOOKUP_WHY_MAX = 200 };

struct lookup_result {
    struct rdt_addr addrs[LOOKUP_ADDRS_MAX];
    size_t count; /* 0: it failed, and `why` explains */
    char why[LOOKUP_WHY_MAX];
};

/* Copies the first entry of a list with commas, and advances `*list` to the next one, or to NULL.
 * An entry that does not fit is copied as "". */
void lookup_take_entry(const char **list, char entry[LOOKUP_TEXT_MAX]);

/* Blocks.  `text` is "HOST:PORT", or several of them with commas, of which any may fail. */
void lookup_resolve(struct lookup_result *out, const char *text);

struct lookup; /* opaque */

struct resolver {
    struct lookup *(*open)(const char *text); /* as above; NULL: no memory or no thread */
    bool (*poll)(struct lookup *lookup, struct lookup_result *out); /* false: not finished */
    void (*close)(struct lookup *lookup);                           /* at any time; never waits */
};

/* Asks the C library, on a thread for each lookup. */
extern const struct resolver system_resolver;

/* The same, but its text is the path of a file that holds "HOST:PORT". */
extern const struct resolver file_resolver;

/* The file that the environment names for this coordinator, or NULL. */
const char *lookup_address_file(const char *coordinator);

#endif
