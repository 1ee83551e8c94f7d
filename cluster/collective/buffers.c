/* SPDX-License-Identifier: MIT */
#include <cluster/collective/buffers.h>

#include <stdbool.h>
#include <stdlib.h>

enum { REUSED_LEN_MIN = 6 << 10, REUSED_LEN = 64 << 10, SPARE_MAX = 192 };

struct buffer {
    _Alignas(max_align_t) struct buffer *next;
    struct buffer **link; /* points to this buffer while it is taken */
    bool is_reused;
};

static void free_list(struct buffer *list)
{
    for (struct buffer *next; list; list = next) {
        next = list->next;
        free(list);
    }
}

void buffers_close(struct buffers *buffers)
{
    free_list(buffers->taken);
    free_list(buffers->spare);
    *buffers = (struct buffers){0};
}

void *buffers_take(struct buffers *buffers, size_t len)
{
    const bool is_reused = len >= REUSED_LEN_MIN && len <= REUSED_LEN;
    struct buffer *buffer = buffers->spare;

    if (is_reused && buffer) {
        buffers->spare = buffer->next;
        buffers->spare_count--;
    } else {
        buffer = malloc(sizeof *buffer + (is_reused ? REUSED_LEN : len));
        if (!buffer)
            return NULL;
    }
    *buffer = (struct buffer){buffers->taken, &buffers->taken, is_reused};
    if (buffer->next)
        buffer->next->link = &buffer->next;
    buffers->taken = buffer;
    return buffer + 1;
}

void buffers_give(struct buffers *buffers, void *bytes)
{
    struct buffer *buffer = (struct buffer *)bytes - 1;

    *buffer->link = buffer->next;
    if (buffer->next)
        buffer->next->link = buffer->link;
    if (buffer->is_reused && buffers->spare_count < SPARE_MAX) {
        buffer->next = buffers->spare;
        buffers->spare = buffer;
        buffers->spare_count++;
    } else {
        free(buffer);
    }
}
