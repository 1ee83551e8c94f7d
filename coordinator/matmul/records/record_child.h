/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_RECORD_CHILD_H
#define COORDINATOR_MATMUL_RECORDS_RECORD_CHILD_H

/* The verbs of the Python child that read vectors and write results.  Without Python, the failure
 * gives the command that works. */

#include <cluster/runtime/python_child.h>
#include <coordinator/matmul/records/record_stream.h>
#include <coordinator/matmul/records/shard_list.h>

struct record_child {
    struct python_child process;
    struct record_stream stream;
};

/* NULL: the failure is set.  The request is borrowed until the child is closed, which kills it. */
struct record_child *record_child_read(const struct input_request *request,
                                       enum nn_record_format format, const struct shard_list *list);
void record_child_close(struct record_child *child);

/* Likewise for only the pickled ids of .npz files.  Each shard has its rows set. */
struct record_child *record_child_read_ids(const struct input_request *request,
                                           const struct shard_list *list);

/* Gives a verdict to the files that need Python for one.  `width` is the length of the vectors. */
bool record_child_examine(const struct input_request *request, struct shard_list *files,
                          size_t width);

/* For struct nn_column_chooser, whose `arg` is the request.  NN_EFORMAT: the failure is set. */
int record_child_choose_columns(void *arg, const char *description, size_t len, char *roles,
                                struct nn_error *error);

/* The request's path is that of the output.  The first only checks that the second can work. */
bool record_child_check_parquet(const struct input_request *request);
bool record_child_write_parquet(const struct input_request *request, const char *npz,
                                const char *parquet);

#endif
