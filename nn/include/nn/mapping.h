/* SPDX-License-Identifier: MIT */
#ifndef NN_MAPPING_H
#define NN_MAPPING_H

/*
 * Datasets whose values stay in a mapped file, which a different process may write to.
 *
 * Such a dataset has a checksum of 8 bytes for each sample, and never returns other values than
 * those of its digest.  For a sample that has changed, nn_dataset_gather returns NN_EIO and
 * nn_dataset_get returns false.  Reading beyond the end of a truncated file raises SIGBUS.
 */

#include <nn/nn.h>

#ifdef __cplusplus
extern "C" {
#endif

bool nn_dataset_is_mapped(const struct nn_dataset *data);

/* Sets the function that a thread calls when it finds a changed sample, before its call fails.  It
 * applies to the whole process, so set it before other threads start.  NULL removes it. */
void nn_set_changed_file_handler(void (*handler)(const char *path));

#ifdef __cplusplus
}
#endif

#endif
