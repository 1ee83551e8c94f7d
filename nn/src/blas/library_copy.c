/* SPDX-License-Identifier: MIT */
/*
 * The loader recognizes a library by its name and inode, so it takes a copy in memory for a new
 * one.  dlmopen would need no copy, but it loads a second libc that knows nothing of our threads.
 */
#define _GNU_SOURCE /* dladdr, memfd_create */

#include "library_copy.h"

#include <stdbool.h>
#include <stdio.h>

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <unistd.h>

enum { PIECE_LEN = 16 << 20 };

static bool copy_file(const char *path, int to)
{
    const int from = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t len = 1;

    if (from < 0)
        return false;
    while (len > 0)
        len = sendfile(to, from, NULL, PIECE_LEN);
    close(from);
    return len == 0;
}

void *library_copy_open(void *handle, const char *symbol, int *fd)
{
    /* If the original is linked or preloaded, the copy's calls to itself would end up there. */
    const bool is_global = dlsym(RTLD_DEFAULT, symbol) != NULL;
    Dl_info original;
    char path[32];

    if (is_global || dladdr(dlsym(handle, symbol), &original) == 0)
        return NULL;
    const int file = memfd_create("library", MFD_CLOEXEC);
    if (file < 0)
        return NULL;
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    void *copy = copy_file(original.dli_fname, file) ? dlopen(path, RTLD_NOW | RTLD_LOCAL) : NULL;
    if (copy)
        *fd = file;
    else
        close(file);
    return copy;
}
