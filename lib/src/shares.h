/* SPDX-License-Identifier: MIT */
#ifndef LIB_SHARES_H
#define LIB_SHARES_H

/*
 * How much of a large call each stripe takes.  A share follows the rate at which the stripe has
 * finished its earlier parts, so that links of unequal speed finish together.  All ranks must
 * arrive at the same shares, so this is integer arithmetic on the sums of their measurements.
 */

#include <gradwire/gradwire.h>
#include <stdbool.h>

/* Finished parts of one stripe, as on the wire. */
struct work {
    uint64_t len_kib, taken_us;
};

struct shares {
    uint32_t count; /* of stripes */
    uint32_t weights[GRADWIRE_IO_THREADS_MAX];
    struct work history[GRADWIRE_IO_THREADS_MAX]; /* older work counts less */
};

/* They start equal. */
void shares_init(struct shares *shares, uint32_t count);

/* `latest` has an entry for each stripe, which may hold any numbers.  No weight becomes 0. */
void shares_update(struct shares *shares, const struct work *latest);

/* Sets the weights of stripes to 0 that would add little but their round trip to a call. */
void shares_omit_slow(struct shares *shares);

/* Where range `idx` starts if `count` elements are divided among the first `ranges_count` stripes.
 * From `ranges_count` on, that is the end. */
size_t shares_border(const struct shares *shares, uint32_t ranges_count, uint32_t idx,
                     size_t count);

#endif
