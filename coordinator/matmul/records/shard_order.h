/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_SHARD_ORDER_H
#define COORDINATOR_MATMUL_RECORDS_SHARD_ORDER_H

/* The order in which shards are joined, which gives their records their indices. */

#include <coordinator/matmul/records/shard.h>

/* Decimal numbers in the paths count by their value.  So do hexadecimal ones, if they have the same
 * width in all paths, and are all that differs. */
void shard_order_sort(struct shard *shards, size_t count);

/* The order of the releases up to 0.9.0, in which only decimal numbers counted. */
void shard_order_sort_former(struct shard *shards, size_t count);

#endif
