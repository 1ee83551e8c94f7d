/* SPDX-License-Identifier: MIT */
#include "buffers.h"

#include <assert.h>
#include <stdalign.h>
#include <sys/mman.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(bytes, len)   ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(bytes, len) ((void)0)
#endif

enum {
    SMALLEST_BLOCK = 8 << 10,
    CLASSES_PER_DOUBLING = 4,
    SHARED_BLOCK = 64 << 10,
    SHORT_MAX = 8 << 10,
    ALIGNMENT = 16,
};

/* The start of a mapping.  Its buffers follow. */
struct buffer_block {
    alignas(ALIGNMENT) struct list_link in_class;
    struct list_link in_age;
    struct buffer_cursor *cursor; /* the one that points here, or NULL */
    uint64_t trim_count;          /* when it became free */
    size_t len;
    size_t used_len;
    unsigned size_class;
    unsigned buffer_count;
};

/* It precedes each buffer. */
struct prefix {
    alignas(ALIGNMENT) struct buffer_block *block;
    size_t len;
};

void buffers_open(struct buffers *b)
{
    *b = (struct buffers){.spare_bytes = 0};
    pthread_mutex_init(&b->lock, NULL);
}

static void remove_spare(struct buffers *b, struct buffer_block *block)
{
    list_remove(&b->spare[block->size_class], &block->in_class);
    list_remove(&b->by_age, &block->in_age);
    b->spare_bytes -= block->len;
}

static void unmap(struct buffers *b, struct buffer_block *block)
{
    remove_spare(b, block);
    b->mapped_bytes -= block->len;
    ASAN_UNPOISON_MEMORY_REGION(block, block->len);
    munmap(block, block->len);
}

void buffers_close(struct buffers *b)
{
    while (!list_is_empty(&b->by_age))
        unmap(b, b->by_age.head->item);
    assert(b->mapped_bytes == 0);
    pthread_mutex_destroy(&b->lock);
}

static uint64_t class_len(unsigned size_class)
{
    const uint64_t power = (uint64_t)SMALLEST_BLOCK << (size_class / CLASSES_PER_DOUBLING);

    return power + power / CLASSES_PER_DOUBLING * (size_class % CLASSES_PER_DOUBLING);
}

static struct buffer_block *map(struct buffers *b, unsigned size_class)
{
    const size_t len = (size_t)class_len(size_class);

    if (len != class_len(size_class))
        return NULL;
    struct buffer_block *block =
        mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (block == MAP_FAILED)
        return NULL;
    *block = (struct buffer_block){.len = len, .used_len = sizeof *block, .size_class = size_class};
    ASAN_POISON_MEMORY_REGION(block + 1, len - sizeof *block);
    b->mapped_bytes += len;
    return block;
}

/* A spare block of up to twice the length will do, so that mixed sizes need fewer of them. */
static struct buffer_block *take_block(struct buffers *b, uint64_t len)
{
    unsigned smallest = 0;

    if (len > class_len(BUFFERS_CLASSES - 1))
        return NULL;
    while (class_len(smallest) < len)
        smallest++;
    for (unsigned i = smallest; i < smallest + CLASSES_PER_DOUBLING && i < BUFFERS_CLASSES; i++) {
        struct buffer_block *block = list_last(&b->spare[i]);

        if (block) {
            remove_spare(b, block);
            return block;
        }
    }
    return map(b, smallest);
}

static struct buffer_block *shared_block(struct buffers *b, struct buffer_cursor *cursor,
                                         uint64_t len)
{
    if (cursor->block && cursor->block->used_len + len <= cursor->block->len)
        return cursor->block;
    if (cursor->block)
        cursor->block->cursor = NULL;
    cursor->block = take_block(b, SHARED_BLOCK);
    if (cursor->block)
        cursor->block->cursor = cursor;
    return cursor->block;
}

void *buffers_take(struct buffers *b, struct buffer_cursor *cursor, uint64_t len)
{
    const uint64_t whole_len =
        sizeof(struct prefix) + (len + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    void *buffer = NULL;

    pthread_mutex_lock(&b->lock);
    struct buffer_block *block = len <= SHORT_MAX ? shared_block(b, cursor, whole_len)
                                                  : take_block(b, sizeof *block + whole_len);

    if (block) {
        struct prefix *prefix = (void *)((uint8_t *)block + block->used_len);

        ASAN_UNPOISON_MEMORY_REGION(prefix, sizeof *prefix + len);
        *prefix = (struct prefix){.block = block, .len = (size_t)whole_len};
        block->used_len += prefix->len;
        block->buffer_count++;
        buffer = prefix + 1;
    }
    pthread_mutex_unlock(&b->lock);
    return buffer;
}

static void add_spare(struct buffers *b, struct buffer_block *block)
{
    if (block->cursor)
        block->cursor->block = NULL;
    block->cursor = NULL;
    block->used_len = sizeof *block;
    block->trim_count = b->trim_count;
    list_append(&b->spare[block->size_class], &block->in_class, block);
    list_append(&b->by_age, &block->in_age, block);
    b->spare_bytes += block->len;
    if (block->len > BUFFERS_SPARE_MAX)
        unmap(b, block);
    while (b->spare_bytes > BUFFERS_SPARE_MAX && !list_is_empty(&b->by_age))
        unmap(b, b->by_age.head->item);
}

void buffers_give(struct buffers *b, void *buffer)
{
    const struct prefix *prefix = (struct prefix *)buffer - 1;
    struct buffer_block *block = prefix->block;

    ASAN_POISON_MEMORY_REGION(prefix, prefix->len);
    pthread_mutex_lock(&b->lock);
    assert(block->buffer_count > 0);
    if (--block->buffer_count == 0)
        add_spare(b, block);
    pthread_mutex_unlock(&b->lock);
}

uint64_t buffers_trim(struct buffers *b, uint64_t now_ns)
{
    if (now_ns >= b->trim_ns) {
        struct buffer_block *oldest;

        pthread_mutex_lock(&b->lock);
        while ((oldest = list_first(&b->by_age)) != NULL && oldest->trim_count < b->trim_count)
            unmap(b, oldest);
        b->trim_count++;
        pthread_mutex_unlock(&b->lock);
        b->trim_ns = now_ns + BUFFERS_IDLE_NS;
    }
    return b->mapped_bytes > 0 ? b->trim_ns : UINT64_MAX;
}
