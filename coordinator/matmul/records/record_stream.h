/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_RECORD_STREAM_H
#define COORDINATOR_MATMUL_RECORDS_RECORD_STREAM_H

/* Parses what the Python readers send: gradwire/_records/__init__.py.  Their notes are printed,
 * and their error becomes the failure. */

#include <coordinator/matmul/records/record_copy.h>
#include <coordinator/matmul/records/shard.h>

/* The owner zeroes it, and sets the first two. */
struct record_stream {
    const struct input_request *request;
    int fd;
    struct nn_records_info *info; /* while the shape is read */
    size_t at, len;               /* in the buffer */
    char buffer[64 << 10];
};

/* Sets the layout, the ids and the names. */
bool record_stream_read_shape(struct record_stream *stream, struct nn_records_info *info);

/* Reads the chooser's answer into the string `roles`, and the end.  It sets *has_lists instead if
 * the vectors are lists. */
bool record_stream_read_roles(struct record_stream *stream, char *roles, bool *has_lists);

/* Reads the type of pickled ids.  They follow as rows without elements. */
bool record_stream_read_id_type(struct record_stream *stream, enum nn_id_type *out);
bool record_stream_read_verdict(struct record_stream *stream, enum shard_verdict *out);

/* Reads all rows, and the end. */
bool record_stream_copy(struct record_stream *stream, const struct nn_records_info *info,
                        struct record_copy *copy);
bool record_stream_read_end(struct record_stream *stream);

#endif
