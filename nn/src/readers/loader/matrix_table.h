/* SPDX-License-Identifier: MIT */
#ifndef NN_MATRIX_TABLE_H
#define NN_MATRIX_TABLE_H

/* What a table of nn/matrix_files.h needs to serve nn/records.h. */

#include "record_request.h"

int nn_matrix_table_open_records(struct nn_matrix_table **out, struct nn_records_info *info,
                                 const struct record_request *request);
int nn_matrix_table_read_id(struct nn_matrix_table *table, char out[NN_ID_LEN_MAX + 1],
                            struct nn_error *error);

#endif
