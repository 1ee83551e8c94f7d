/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_PLACEMENT_H
#define CLUSTER_COLLECTIVE_PLACEMENT_H

/*
 * Writes the segments of a message's body to their place in the result, as they arrive.  A total is
 * copied.  A term is added to the other terms in the order of the tree.  Elements are independent
 * of each other, so the bits depend neither on the segments' borders nor on their order.
 */

#include <cluster/collective/tree.h>

struct placement {
    uint8_t *out;
    size_t len;
    struct partial *terms; /* NULL: the body is a total */
    size_t terms_count;
    uint32_t leaves;
    struct element_op op;
    element_combine *combine;
    unsigned width_log2; /* of an element; a division for each packet would show */
};

/* Borrows `terms`, which are sorted and cover a tree.  The values of the one that is arriving are
 * NULL.  The array has space for 2 * count, and the second half is used as scratch. */
void placement_set_sum(struct placement *placement, struct element_op op, struct partial *terms,
                       size_t count);

/* `offset` and `len` are multiples of an element's width.  `bytes` need not be aligned. */
void placement_write(const struct placement *placement, size_t offset, const uint8_t *bytes,
                     size_t len);

#endif
