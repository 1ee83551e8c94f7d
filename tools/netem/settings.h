/* SPDX-License-Identifier: MIT */
#ifndef NETEM_SETTINGS_H
#define NETEM_SETTINGS_H

/*
 * A node's link as text: the keys of rdt/link.h, and two that only a whole network can have.
 *
 *     medium=shared                  the node is on the shared medium
 *     outage=START:LENGTH[:PERIOD]   it neither sends nor receives; join several with "+"
 *
 * On failure the parsers write one line to `why`.
 */

#include <rdt/link.h>

enum { OUTAGES_MAX = 16, SETTINGS_TEXT_MAX = 1024 };

struct outages {
    struct outage {
        uint64_t start_ns, length_ns;
        uint64_t period_ns; /* 0: once */
    } all[OUTAGES_MAX];
    int count;
};

struct settings {
    struct rdt_link_config link;
    bool is_shared;
    struct outages outages;
};

bool settings_parse(struct settings *out, const char *text, char *why, size_t cap);

/* The value of "outage=", or "none". */
bool outages_parse(struct outages *out, const char *text, char *why, size_t cap);

/* `time_ns` counts from the start of the schedule. */
bool outages_cover(const struct outages *outages, uint64_t time_ns);

#endif
