/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_MATCHES_H
#define CLUSTER_PROTO_MATCHES_H

/* The result of a search's tile, and the bounds that it starts from: docs/protocol.md, "Blocks". */

#include <cluster/proto/blocks.h>

enum {
    MATCHES_MAX = 1 << 20,                        /* in one result */
    MATCH_BOUNDS_PART = BODY_MAX / sizeof(float), /* in one BOUNDS */
    MATCH_BOUNDS_SLOTS = 64,    /* of a node; a region has about half as many rows and columns */
    MATCH_BOUNDS_NAMES_LEN = 2, /* a BLOCK ends with the slots for the rows of A and of B */
    MATCH_BOUNDS_NONE = 255     /* in place of a slot */
};

/* A higher score is better, so that of a distance d is -d.  Among equal scores, a lower column is.
 *
 * In a result, the indices count from the start of the tile.  With `top`, a mirrored tile also has
 * the matches of B's rows: their `row` is m more than their index in B, and their `column` is in A.
 */
struct match {
    uint32_t row, column;
    double score;
};

enum matches_status {
    MATCHES_COMPLETE,
    MATCHES_TOO_MANY,    /* more than MATCHES_MAX reach the threshold */
    MATCHES_FAILED_CHECK /* the products did not pass Freivalds' test */
};

/* It is sent as it is. */
struct match_list {
    uint64_t status; /* unless it is MATCHES_COMPLETE, there are no matches */
    uint64_t count;
    struct match all[];
};

static inline bool match_is_better(struct match a, struct match b)
{
    return a.score > b.score || (a.score >= b.score && a.column < b.column);
}

/* The rows for which a tile finds matches, and the number of bounds that it starts from. */
size_t matches_rows(const struct block *block);
size_t matches_bounds_count(const struct block *block);

/* The bytes of a tile's matches with `top` and without bounds; 0 with a threshold. */
size_t matches_top_len(const struct block *block);

/* Rounds a score down to a float. */
float match_bound_of(double score);

/* The length of the result that begins with these bytes, or 0 if none does. */
size_t matches_len(const void *start, size_t len);

/* Whether the tile can have this result, of which all matches_len bytes are there. */
bool matches_ok(const struct match_list *list, const struct block *block);

#endif
