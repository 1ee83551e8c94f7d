/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_SERVICES_H
#define RDT_TOOLS_TUNNEL_SERVICES_H

/* The values of a repeated --to or --from, each [NAME=][HOST:]PORT. */

#include "greeting.h"

/* All zero is empty. */
struct services {
    struct greeting named;           /* their count and names */
    const char *texts[SERVICES_MAX]; /* borrowed, as they were given */
};

/* Returns the problem, or NULL. */
const char *services_add(struct services *s, const char *text);

/* The text without its name. */
const char *services_address(const struct services *s, size_t idx);

/* Whether one of the addresses is "-". */
bool services_use_stdio(const struct services *s);

#endif
