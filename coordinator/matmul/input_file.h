/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_INPUT_FILE_H
#define COORDINATOR_MATMUL_INPUT_FILE_H

/* One input of `matmul`, as a matrix with random access: its own file, or a temporary copy of its
 * records.  Functions that return false have set the failure. */

#include <blocks/matrix_file.h>
#include <coordinator/matmul/records/record_source.h>
#include <coordinator/store/product_dir.h>
#include <coordinator/store/tile_journal.h>
#include <nn/matrix_files.h>

#include <sys/stat.h>

/* Zero it first, do not move it, and close it even after a failure. */
struct input_file {
    const char *path; /* borrowed; NULL: not open */
    struct failure *failure;
    struct record_source source;
    int fd, converted_fd;        /* negative: none; a folder has no fd */
    struct nn_npy_layout layout; /* of the converted file, if there is one */
    struct row_ids *ids;         /* after the conversion; NULL: it has none */
    uint64_t *samples;           /* (shards) hashes from input_file_sample; 0: unreadable */
    int watch_fd;                /* of inotify; negative: none */
    size_t watched;              /* so many shards, from the first, have had no unwatched change */
    bool is_table;
    bool is_integer; /* the dtype is, or every value of a converted table */
};

/* Finds the shape. */
bool input_file_open(struct input_file *file, const struct input_request *request);
void input_file_close(struct input_file *file);

/* NULL unless it is a single table that has not been converted yet. */
const struct nn_matrix_table *input_file_table(const struct input_file *file);

/* Is it a single .npy file?  Nodes can read only those by themselves. */
bool input_file_is_npy(const struct input_file *file);

/* Is this path its file, or one of its shards? */
bool input_file_includes(const struct input_file *file, const char *path);

/* The path of the file that has this row, which becomes the row's number in that file. */
const char *input_file_locate(const struct input_file *file, uint64_t *row);

/* The disk space that the conversion needs, apart from the ids' text, and the conversion. */
uint64_t input_file_converted_len(const struct input_file *file);
bool input_file_convert(struct input_file *file, const struct product_dir *dir,
                        enum block_side side);

/* A hash of the metadata.  It changes when the file is written or replaced, and on some file
 * systems also at a remount. */
uint64_t input_file_identity(const struct input_file *file);
bool input_file_check_unchanged(const struct input_file *file);

/* Call it before the functions below, and before the elements are used.  It reads a few dozen
 * pages, or one of each shard, which help them to tell a write from a new owner or mode. */
bool input_file_sample(struct input_file *file);

/* From now on, the functions below know of writes on this machine, but closing takes some 15 ms.
 * It may be called again, but not while they run. */
void input_file_watch(struct input_file *file);

/* Adds the next few MB of the file, if there are any.  Returns 0 or an errno, and sets no failure.
 * ESTALE: it was written since it was opened.  For any thread. */
int input_file_extend_digest(const struct input_file *file, struct input_digest *digest);

/* Its present stamp, which is zero if it was written or cannot be read.  For any thread. */
struct input_stamp input_file_stamp(const struct input_file *file, struct input_access *access);
bool input_file_has_stamp(const struct input_file *file, struct input_stamp stamp);

/* Are these the stamp's files, apart from a new owner or mode and the status change time? */
bool input_file_has_new_permissions(const struct input_file *file, struct input_stamp stamp,
                                    struct input_access access);

/* Describes the file with its shards in the former order of shard_order.h, only for the functions
 * above that identify it.  It borrows from the file.  false: the order is the same, or the failure
 * is set.  Close it in either case. */
bool input_file_open_former(struct input_file *former, const struct input_file *file);
void input_file_close_former(struct input_file *former);

/* An arrangement of the file's elements as a matrix.  A step is the number of elements from one
 * row or column to the next in the file, and is 0 where the file is broadcast. */
struct input_view {
    const struct input_file *file;
    size_t shape[2], steps[2];
    bool is_transposed;
};

static inline uint32_t input_view_rank(const struct input_view *view)
{
    return view->file->layout.rank;
}

struct input_view input_view_of(const struct input_file *file);
void input_view_transpose(struct input_view *view);

/* Reads it as that side of the block.  For any thread, after the conversion. */
bool input_view_read(const struct input_view *view, const struct block *block, enum block_side side,
                     const struct panel *panel, void *out);

/* After the conversion, for a search of its rows: records a doubt if a column of an array looks
 * like ids. */
bool input_file_check_id_column(const struct input_file *file);

#endif
