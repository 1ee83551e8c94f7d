/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_PANEL_HASH_H
#define BLOCKS_PANEL_HASH_H

/* A panel's hash is the sum of those of its parts, so they may arrive in any order. */

#include <cluster/proto/panels.h>
#include <nn/nn.h>

static inline uint64_t panel_hash_part(size_t offset, const void *bytes, size_t len)
{
    return nn_hash64(bytes, len) * (2 * offset + 1);
}

static inline uint64_t panel_hash(const uint8_t *bytes, size_t len)
{
    uint64_t hash = 0;

    for (size_t offset = 0; offset < len; offset += PANEL_PART_LEN)
        hash += panel_hash_part(offset, bytes + offset, panel_part_len(len, offset));
    return hash;
}

#endif
