/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "block.h"

#include <cluster/runtime/background.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    MAPPED_LEN_MIN = 2 << 20, /* the heap would keep longer ones after they are freed */
    SLOW_FILE_LEN = 256 << 20 /* closing a longer one frees so many pages that peers would notice */
};

static const size_t len_max = SIZE_MAX / 4;

static struct block *wrap(size_t len, void *bytes, int file)
{
    struct block *block = malloc(sizeof *block);

    if (block)
        *block = (struct block){.references = 1, .len = len, .bytes = bytes, .file = file};
    return block;
}

/* Huge pages make the first touch several times faster. */
static uint8_t *allocate(size_t len)
{
    if (len < MAPPED_LEN_MIN)
        return calloc(len + 1, 1);
    void *bytes = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (bytes == MAP_FAILED)
        return NULL;
    madvise(bytes, len, MADV_HUGEPAGE);
    return bytes;
}

static void deallocate(uint8_t *bytes, size_t len)
{
    if (len < MAPPED_LEN_MIN)
        free(bytes);
    else
        munmap(bytes, len);
}

struct block *block_new(size_t len)
{
    uint8_t *bytes = len < len_max ? allocate(len) : NULL;
    struct block *block = bytes ? wrap(len, bytes, -1) : NULL;

    if (bytes && !block)
        deallocate(bytes, len);
    return block;
}

/* Others may fill the disk meanwhile.  In memory, reserving would take as long as writing. */
static bool reserve(int file, size_t len)
{
    struct statfs space;

    if (fstatfs(file, &space) < 0 || space.f_bsize <= 0 ||
        space.f_bavail <= len / (size_t)space.f_bsize)
        return false;
    return len == 0 || space.f_type == TMPFS_MAGIC ||
           fallocate(file, FALLOC_FL_KEEP_SIZE, 0, (off_t)len) == 0 || errno == EOPNOTSUPP;
}

static int open_in(const char *directory, size_t len)
{
    char path[PATH_MAX];

    if (!directory[0] ||
        snprintf(path, sizeof path, "%s/gradwire-XXXXXX", directory) >= (int)sizeof path)
        return -1;
    const int file = mkostemp(path, O_CLOEXEC);

    if (file < 0)
        return -1;
    unlink(path);
    if (reserve(file, len))
        return file;
    close(file);
    return -1;
}

/* Closes the file if it fails. */
static struct block *wrap_file(size_t len, int file)
{
    struct block *block = file >= 0 && len < len_max ? wrap(len, NULL, file) : NULL;

    if (file >= 0 && !block)
        close(file);
    return block;
}

struct block *block_new_file(size_t len, const char *directory)
{
    struct block *block = directory ? block_new_disk_file(len, directory) : NULL;

    return block ? block : wrap_file(len, memfd_create("gradwire", MFD_CLOEXEC));
}

struct block *block_new_disk_file(size_t len, const char *directory)
{
    /* /tmp comes last, because it is often in memory. */
    const char *const directories[] = {directory, "/var/tmp", "/tmp"};
    int file = -1;

    for (size_t i = 0; file < 0 && i < sizeof directories / sizeof *directories; i++)
        file = open_in(directories[i], len);
    return wrap_file(len, file);
}

struct block *block_hold(struct block *block)
{
    assert(block->references > 0);
    block->references++;
    return block;
}

static void *close_and_free(void *block)
{
    close(((struct block *)block)->file);
    free(block);
    return NULL;
}

void block_release(struct block *block)
{
    if (!block || --block->references > 0)
        return;
    if (block->bytes) {
        deallocate(block->bytes, block->len);
        free(block);
    } else if (block->len < SLOW_FILE_LEN ||
               background_start(NULL, 0, close_and_free, block) != 0) {
        close_and_free(block);
    }
}

bool block_read(const struct block *block, size_t offset, void *out, size_t len)
{
    assert(offset <= block->len && len <= block->len - offset);
    if (block->bytes && len > 0)
        memcpy(out, block->bytes + offset, len);
    for (size_t done = 0; !block->bytes && done < len;) {
        const ssize_t got =
            pread(block->file, (uint8_t *)out + done, len - done, (off_t)(offset + done));

        if (got == 0 || (got < 0 && errno != EINTR))
            return false;
        done += got > 0 ? (size_t)got : 0;
    }
    return true;
}

bool block_write(struct block *block, size_t offset, const void *bytes, size_t len)
{
    assert(!block->bytes || (offset <= block->len && len <= block->len - offset));
    if (block->bytes && len > 0)
        memcpy(block->bytes + offset, bytes, len);
    for (size_t done = 0; !block->bytes && done < len;) {
        const ssize_t put =
            pwrite(block->file, (const uint8_t *)bytes + done, len - done, (off_t)(offset + done));

        if (put == 0 || (put < 0 && errno != EINTR))
            return false;
        done += put > 0 ? (size_t)put : 0;
    }
    if (offset + len > block->len)
        block->len = offset + len;
    return true;
}

uint8_t *block_map(const struct block *block)
{
    if (block->bytes)
        return block->bytes;
    void *bytes = mmap(NULL, block->len, PROT_READ | PROT_WRITE, MAP_PRIVATE, block->file, 0);

    return bytes == MAP_FAILED ? NULL : bytes;
}

void block_unmap(const struct block *block, uint8_t *bytes)
{
    if (bytes && !block->bytes)
        munmap(bytes, block->len);
}
