/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_SAVED_DATASET_H
#define COORDINATOR_MATMUL_RECORDS_SAVED_DATASET_H

/*
 * The manifests of a folder that Hugging Face's save_to_disk wrote.  That function deletes nothing,
 * so the shards and splits of an earlier save stay beside the current ones.  state.json lists the
 * current shards, and dataset_dict.json in the parent folder lists the current splits.
 *
 * Other programs use the name state.json too, so a file of a different form counts as absent.
 */

#include <limits.h>
#include <stdbool.h>

/* Zero it first.  It holds the manifests of the latest folder, so ask for paths in sorted order. */
struct saved_dataset {
    char folder[PATH_MAX]; /* with its final slash; "": none has been read */
    struct json_t *shards; /* an object with their names as keys; NULL: there is no manifest */
    bool is_removed_split;
};

void saved_dataset_close(struct saved_dataset *dataset);

/* Whether this is an .arrow file that the state.json beside it does not list. */
bool saved_dataset_omits(struct saved_dataset *dataset, const char *path);

/* Whether the library itself has left this file behind: as a shard of an earlier save, in a split
 * that no longer exists, or as a cache of `map` or `filter`. */
bool saved_dataset_left_behind(struct saved_dataset *dataset, const char *path);

#endif
