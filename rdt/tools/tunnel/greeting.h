/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_GREETING_H
#define RDT_TOOLS_TUNNEL_GREETING_H

/*
 * The first message of a side, which names the services that it offers.  docs/tunnel.md defines it.
 * Pure: no I/O and no allocation.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SERVICES_MAX = 32,
    SERVICE_NAME_MAX = 32,
    GREETING_TITLE_LEN = 17,
    GREETING_MAX = GREETING_TITLE_LEN + SERVICES_MAX * (SERVICE_NAME_MAX + 1),
};

struct greeting {
    bool is_version_1; /* a listener with one target, which has no name, and with no --from */
    size_t count;
    char names[SERVICES_MAX][SERVICE_NAME_MAX + 1];
};

/* Up to SERVICE_NAME_MAX letters, digits, '-' and '_'.  It may be empty. */
bool greeting_is_name(const char *text, size_t len);

/* false: the message is malformed, and *out is untouched. */
bool greeting_decode(struct greeting *out, const uint8_t *bytes, size_t len);

/* Returns the length. */
size_t greeting_encode(const struct greeting *greeting, uint8_t bytes[GREETING_MAX]);

/* The index of the service, or -1. */
int greeting_find(const struct greeting *greeting, const char *name);

#endif
