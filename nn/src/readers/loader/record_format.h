/* SPDX-License-Identifier: MIT */
#ifndef NN_RECORD_FORMAT_H
#define NN_RECORD_FORMAT_H

/* Recognizes the format of a file of records by its name and its first bytes. */

#include "nn/records.h"

/* Text counts as a table unless it clearly is something else.  A file that cannot be read counts
 * as .npy, whose reader says why. */
enum nn_record_format nn_record_format_of(const char *path, enum nn_header header);

#endif
