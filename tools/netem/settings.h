/* SPDX-License-Identifier: MIT */
#ifndef NETEM_SETTINGS_H
#define NETEM_SETTINGS_H

/*
 * A node's link as text: the keys of rdt/link.h, and those that only a whole network can have.
 *
 *     medium=shared                  the node is on the shared medium
 *     outage=START:LENGTH[:PERIOD]   it neither sends nor receives; join several with "+"
 *     down.KEY=VALUE                 a key of rdt/link.h, for what the node receives
 *
 * The downlink inherits only the seed.  On failure the parsers write one line to `why`.
 */

#include <rdt/link.h>

enum { OUTAGES_MAX = 16, SETTINGS_TEXT_MAX = 8192, SETTINGS_WARNING_MAX = 256 };

struct outages {
    struct outage {
        uint64_t start_ns, length_ns;
        uint64_t period_ns; /* 0: once */
    } all[OUTAGES_MAX];
    int count;
};

struct direction {
    struct rdt_link_config config;
    struct rdt_link_model *model;       /* NULL: the link is steady */
    char warning[SETTINGS_WARNING_MAX]; /* of rdt_link_warning, or empty */
};

struct settings {
    struct direction up, down;
    bool has_down;
    bool is_shared;
    struct outages outages;
};

/* rdt_link_model_load, or a replacement that reads no files. */
typedef int settings_load_fn(struct rdt_link_model **out, struct rdt_link_config *config,
                             const char *text, char *why, size_t cap);

/* After success, the settings must be closed. */
bool settings_parse(struct settings *out, const char *text, settings_load_fn *load, char *why,
                    size_t cap);
void settings_close(struct settings *settings);

/* Makes a link follow these settings, and opens it if it is NULL.  `stream` gives each link its own
 * random numbers.  `flags` are those of rdt_link_follow.  Exits when memory runs out. */
void direction_apply(struct rdt_link **link, const struct direction *direction, int stream,
                     unsigned flags, uint64_t now_ns);

/* The value of "outage=", or "none". */
bool outages_parse(struct outages *out, const char *text, char *why, size_t cap);

/* `time_ns` counts from the start of the schedule. */
bool outages_cover(const struct outages *outages, uint64_t time_ns);

#endif
