/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_MERGE_H
#define NN_INTERNAL_MERGE_H

/* nn_packed_merge that can fetch memory while it computes. */
#include "../parallel.h"

enum { NN_AHEAD_FLOATS = 32 };

/* A hint: NN_AHEAD_FLOATS will soon be used at each of first, first + stride ..., one place for
 * each row that is computed.  The places need not exist.  Zeroed, it asks for nothing. */
struct nn_ahead {
    const float *first;
    size_t stride;
};

/* The stack of tiles, as in nn_packed_merge. */
struct nn_merge {
    float *top; /* (tile->rows, tile->cols) */
    size_t merges, stride;
    struct nn_ahead ahead;
};

void nn_packed_merge_ahead(const struct nn_packed *packed, const struct nn_tile *tile,
                           const struct nn_merge *merge);

#endif
