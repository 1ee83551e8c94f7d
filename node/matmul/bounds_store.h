/* SPDX-License-Identifier: MIT */
#ifndef NODE_MATMUL_BOUNDS_STORE_H
#define NODE_MATMUL_BOUNDS_STORE_H

/* The bounds of a search's rows, in slots that the coordinator fills and its blocks name. */

#include <cluster/proto/matches.h>
#include <cluster/runtime/step.h>

/* It starts zeroed. */
struct bounds_store {
    struct stored_bounds {
        float *values;
        size_t count, received;
    } slots[MATCH_BOUNDS_SLOTS];
};

void bounds_store_close(struct bounds_store *store);

/* Takes a BOUNDS.  Returns NULL, or why the node must drop its connection. */
const char *bounds_store_add(struct bounds_store *store, const struct input *input);

/* Whether `names`, the rest of a BLOCK's body, is what the block needs. */
bool bounds_store_has(const struct bounds_store *store, const struct block *block,
                      const uint8_t *names, size_t len);

/* If so, this copies its matches_bounds_count bounds. */
void bounds_store_copy(const struct bounds_store *store, const struct block *block,
                       const uint8_t *names, float *out);

#endif
