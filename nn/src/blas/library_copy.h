/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LIBRARY_COPY_H
#define NN_SRC_LIBRARY_COPY_H

/* Loads a shared library once more, with static variables of its own. */

/* Like dlopen, but the library uses its own functions even if the process has a global `symbol`. */
void *library_open_apart(const char *path, const char *symbol);

/* Copies the library that defines `symbol` for `handle`.  Returns a handle as dlopen does, and a
 * descriptor to close after dlclose.  NULL: this system or process does not allow it, and errno is
 * EFBIG if the cause is `ulimit -f`. */
void *library_copy_open(void *handle, const char *symbol, int *fd);

#endif
