/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_OTHER_FILES_H
#define COORDINATOR_MATMUL_RECORDS_OTHER_FILES_H

/* Names choose the shards of a folder, but only its contents show that a file has no records.  So
 * each other file of a known format is opened, also in subfolders. */

#include <coordinator/matmul/records/shard_list.h>

/* Sets the verdict of each file in list->others.  `layout` is that of the shards together, with the
 * rank 1 if each of them is a single vector. */
bool other_files_examine(struct shard_list *list, const struct input_request *request,
                         const struct nn_npy_layout *layout);

#endif
