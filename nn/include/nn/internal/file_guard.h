/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_FILE_GUARD_H
#define NN_INTERNAL_FILE_GUARD_H

/* libnn maps the files that it loads, so one that shrinks raises SIGBUS.  A library that must not
 * end its host process takes that over with a guard. */

#include <stddef.h>

struct nn_contents;

struct nn_file_guard {
    /* Sets *bytes to a mapping that outlives the loaded data, or leaves it NULL, and libnn then
     * reads the file into memory.  NN_ENOMEM ends the whole load. */
    int (*map)(void *context, const char *path, int fd, size_t len, const void **bytes);
    void *context;

    /* For nn_data_load, these replace the table or the arrays whose paths are their names.  Each is
     * a whole file, except that an array of samples may have its `elements` apart. */
    const struct nn_contents *contents;
    size_t contents_count;
};

/* For the loads of this thread.  It is borrowed, and NULL removes it. */
void nn_set_file_guard(const struct nn_file_guard *guard);

#endif
