/* SPDX-License-Identifier: MIT */
#ifndef LIB_ERROR_H
#define LIB_ERROR_H

/* Error messages: the calling thread's latest one, and the one that failed a group. */

#include <gradwire/gradwire.h>

enum { ERROR_TEXT_MAX = 320 };

/* Sets the text of gradwire_last_error and returns `code`. */
__attribute__((format(printf, 2, 3))) int error_set(int code, const char *format, ...);

struct failure {
    int32_t code; /* 0: none */
    char text[ERROR_TEXT_MAX];
};

/* Keeps only the first failure. */
__attribute__((format(printf, 3, 4))) void failure_set(struct failure *failure, int code,
                                                       const char *format, ...);

/* Its length as a message: the code, then the text without the NUL. */
size_t failure_len(const struct failure *failure);

/* Copies a caller's struct that begins with its size, which may be that of an older or newer
 * header.  GRADWIRE_EINVAL if the size is not set or a field unknown to this library is. */
int error_check_struct(void *out, size_t len, const void *given, const char *name);

#endif
