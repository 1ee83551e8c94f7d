/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LINK_PARSE_H
#define RDT_CORE_LINK_PARSE_H

/* The text of a link with the keys of a model, before any file is read. */

#include "../util/complaint.h"
#include "bottleneck.h"
#include "link_profile.h"

enum { LINK_FILE_NAME_MAX = 4095 };

/* The range of the time between two bunches.  max_ns 0: delivery is not bunched. */
struct bunching {
    uint64_t min_ns;
    uint64_t max_ns;
};

struct link_settings {
    struct rdt_link_config steady;
    struct bottleneck_config bottleneck;
    struct bunching bunching;
    const struct link_profile *profile; /* NULL: none */
    struct text trace;                  /* names of files, inside the text; empty: none */
    struct text delays;
};

/* Returns 0 or RDT_EINVAL. */
int link_settings_parse(struct link_settings *out, const char *text, struct complaint *c);

#endif
