/* SPDX-License-Identifier: MIT */
#include "buffer.h"

#include <stdlib.h>
#include <string.h>

/* Returns where the new bytes go, or NULL. */
static char *extend(struct buffer *buffer, size_t len)
{
    if (!buffer->failed && buffer->len + len >= buffer->capacity) {
        const size_t capacity = 2 * (buffer->len + len) + 1;
        void *bytes = realloc(buffer->bytes, capacity);

        buffer->failed = !bytes;
        if (bytes) {
            buffer->bytes = bytes;
            buffer->capacity = capacity;
        }
    }
    if (buffer->failed)
        return NULL;
    char *to = (char *)buffer->bytes + buffer->len;
    to[len] = '\0';
    buffer->len += len;
    return to;
}

void nn_buffer_add(struct buffer *buffer, const void *bytes, size_t len)
{
    char *to = extend(buffer, len);

    if (to)
        memcpy(to, bytes, len);
}

void nn_buffer_repeat(struct buffer *buffer, char byte, size_t count)
{
    char *to = extend(buffer, count);

    if (to)
        memset(to, byte, count);
}

void nn_buffer_close(struct buffer *buffer)
{
    free(buffer->bytes);
    *buffer = (struct buffer){.bytes = NULL};
}
