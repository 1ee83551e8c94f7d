/* SPDX-License-Identifier: MIT */
#ifndef NN_RECORD_ARRAYS_H
#define NN_RECORD_ARRAYS_H

/* Records in a binary file: one array has the vectors, and a second may have the ids.  The
 * functions are those of nn/records.h. */

#include "record_request.h"

struct record_arrays;

/* info->format is set already.  Free *out even after a failure. */
int nn_record_arrays_open(struct record_arrays **out, struct nn_records_info *info,
                          const struct record_request *request);
void nn_record_arrays_free(struct record_arrays *arrays);

int nn_record_arrays_read(struct record_arrays *arrays, void *out, size_t count,
                          struct nn_error *error);
int nn_record_arrays_read_id(struct record_arrays *arrays, char out[NN_ID_LEN_MAX + 1],
                             struct nn_error *error);

#endif
