/* SPDX-License-Identifier: MIT */
#ifndef NN_FILE_H
#define NN_FILE_H

/*
 * Whole files: read exactly, replaced whole or not at all.  The one place of nn that asks the
 * system for files; formats live elsewhere.  error may be NULL everywhere.
 */

#include "../../base/file_bytes.h"
#include "nn/nn.h"

struct nn_contents;

/* Fills error with "PATH: reason" and returns code.  The end of a long path is kept. */
int file_fail(struct nn_error *error, int code, const char *path, const char *reason, ...)
    __attribute__((format(printf, 4, 5)));

static inline int file_no_memory(struct nn_error *error, const char *path)
{
    file_fail(error, NN_ENOMEM, path, "not enough memory to load it");
    return NN_ENOMEM;
}

/* Ignores case. */
bool file_has_suffix(const char *path, const char *suffix);

/* Reads the first len bytes, decompressed if the file is gzipped.  false: unreadable or too short.
 */
bool file_peek(const char *path, void *bytes, unsigned len);

/* Likewise, but returns how many there are. */
size_t file_peek_up_to(const char *path, void *bytes, unsigned len);

/* The most bytes that one-hot encoding or image decoding may produce. */
#define FILE_EXPANDED_MAX (UINT64_C(16) << 30)

/* NN_EFORMAT: `packed` bytes may not expand to `unpacked`. */
int file_check_expansion(uint64_t packed, uint64_t unpacked, const char *path,
                         struct nn_error *error);

struct file_in {
    const char *path; /* borrowed */
    uint64_t len;     /* of the whole file, when it was opened */
    uint64_t at;      /* the next byte to be read */
    int fd;
};

/* NN_EIO: missing, unreadable, a directory or anything else that is not a regular file. */
int file_open(struct file_in *file, const char *path, struct nn_error *error);
void file_close(struct file_in *file);

/* Reads exactly len bytes on from file->at, where the last read ended; NN_EFORMAT when the file
 * ends first: `what` says to a person what was being read. */
int file_read(struct file_in *file, void *bytes, size_t len, const char *what,
              struct nn_error *error);

/* What this thread's guard has in the place of the file, or NULL. */
const struct nn_contents *file_in_memory(const char *path);

/* The file may be closed afterwards.  NN_EFORMAT: it is empty, or a damaged stream. */
int file_load(struct file_bytes *out, struct file_in *file, struct nn_error *error);
int file_load_path(struct file_bytes *out, const char *path, struct nn_error *error);

/* Drops a mapped file's pages from *from (0 at first) to `to` from the resident set, and advances
 * *from.  They stay readable. */
void file_release(const struct file_bytes *bytes, size_t *from, size_t to);

/* The metadata that a write changes.  It is zero unless the path, which may be NULL, is a file. */
struct file_stamp {
    uint64_t inode, len, modified_ns;
};

struct file_stamp file_stamp(const char *path);

/* NN_EIO: the file has been written since the stamp.  Replacing or removing it does not count,
 * because a reader keeps the file that it has opened. */
int file_check_stamp(const char *path, struct file_stamp stamp, struct nn_error *error);

struct file_span {
    const void *bytes;
    size_t len;
};

/* Writes the spans one after the other to a file of no name, or of a temporary one where the file
 * system wants that, beside path; syncs them and renames: path holds either what it held before or
 * all of the spans, also after a power cut.  On failure nothing else is left and error carries
 * errno's text. */
int file_replace(const char *path, const struct file_span *spans, size_t count,
                 struct nn_error *error);

/* The same, but only this user can read the file. */
int file_replace_private(const char *path, const struct file_span *spans, size_t count,
                         struct nn_error *error);

#endif
