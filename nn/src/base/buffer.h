/* SPDX-License-Identifier: MIT */
#ifndef NN_BUFFER_H
#define NN_BUFFER_H

/* Bytes that grow at the end.  Zeroed, it is empty.  Check `failed` once, after a run of calls. */

#include <stdbool.h>
#include <stddef.h>

struct buffer {
    void *bytes; /* from malloc, with a NUL after the last; NULL before the first call */
    size_t len, capacity;
    bool failed; /* out of memory: nothing has been added since */
};

void nn_buffer_add(struct buffer *buffer, const void *bytes, size_t len);
void nn_buffer_repeat(struct buffer *buffer, char byte, size_t count);
void nn_buffer_close(struct buffer *buffer);

static inline const char *buffer_text(const struct buffer *buffer)
{
    return buffer->len > 0 ? buffer->bytes : "";
}

#endif
