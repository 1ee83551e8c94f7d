/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_SUBTREES_H
#define CLUSTER_COLLECTIVE_SUBTREES_H

/*
 * Leaves for a plain sum in which each rank has one term, and whose caller promises no order of the
 * additions.  With one leaf each, a host of three ranks would be two subtrees, and send two sums.
 */

#include <cluster/collective/layout.h>

/* Writes `cuts` as in struct collective_call, so that each rank is one subtree, and so is each host
 * and zone whose ranks are consecutive.  false: the layout is flat, or too deep for the tree. */
bool subtrees_cut(const struct layout *layout, uint32_t size, uint32_t *cuts);

#endif
