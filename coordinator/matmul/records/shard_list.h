/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_SHARD_LIST_H
#define COORDINATOR_MATMUL_RECORDS_SHARD_LIST_H

/* The files of one input: a single file, the shards in a folder, or those that a pattern matches.
 * The rules are in docs/reference/input-formats.md. */

#include <coordinator/matmul/records/input_request.h>
#include <coordinator/matmul/records/shard.h>

#include <limits.h>

/* Zero it first, and close it even after a failure. */
struct shard_list {
    struct shard *shards; /* in the order of shard_order.h */
    size_t count, capacity;
    uint64_t len;              /* of all files */
    uint64_t log_hash;         /* of what a table's log changes in the files' rows; 0: nothing */
    bool is_folder;            /* or a pattern */
    struct shard_list *others; /* a folder's files that may have records too; or NULL */
};

/* It names the files that it leaves out, and keeps none open. */
bool shard_list_open(struct shard_list *list, const struct input_request *request);
void shard_list_close(struct shard_list *list);

/* Acts on the verdicts of the other files, and forgets them.  One with records becomes a shard if
 * only its name set it apart, and otherwise is a doubt. */
bool shard_list_take_others(struct shard_list *list, const struct input_request *request);

/* The shard that has this byte of the concatenated files. */
const struct shard *shard_list_at(const struct shard_list *list, uint64_t offset);

/* For a table that is read without the columns of its partitions.  It records a doubt if one of
 * them might belong to the vectors or be the ids. */
void shard_check_partitions(const struct shard *shard, const struct input_request *request);

/* Fails because two shards do not belong together, with a pattern for the usual names if there are
 * others. */
bool shard_list_refuse(const struct shard_list *list, const struct input_request *request,
                       const char *problem);

#endif
