/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LINK_PROFILE_H
#define RDT_CORE_LINK_PROFILE_H

/*
 * Generated traces.  rdt_link_model_load(3) compares them with the recordings that they imitate.
 */

#include "text.h"
#include "timeline.h"

#include <rdt/link.h>

struct link_profile; /* opaque and static */

/* NULL if there is no such profile. */
const struct link_profile *link_profile_find(struct text name);

/* The settings that hold unless the user gives others. */
const char *link_profile_defaults(const struct link_profile *profile);

/* Fills the empty `out` from config->seed, with a mean of config->rate_bps.  Returns false if there
 * is no memory.  The caller frees `out` in either case. */
bool link_profile_generate(const struct link_profile *profile, const struct rdt_link_config *config,
                           struct timelines *out);

#endif
