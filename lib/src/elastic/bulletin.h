/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_BULLETIN_H
#define LIB_ELASTIC_BULLETIN_H

/* A few bytes that one member's caller posts for all others.  Each replaces the one before. */

#include <cluster/proto/elastic.h>

/* Starts zeroed. */
struct bulletin {
    bool is_new; /* it has not been sent yet, or not been read by the caller */
    size_t len;
    uint8_t bytes[ELASTIC_BULLETIN_MAX];
};

/* false: it is empty or too long, and nothing has changed. */
static inline bool bulletin_set(struct bulletin *bulletin, const void *bytes, size_t len)
{
    if (len == 0 || len > sizeof bulletin->bytes)
        return false;
    memcpy(bulletin->bytes, bytes, len);
    bulletin->len = len;
    bulletin->is_new = true;
    return true;
}

#endif
