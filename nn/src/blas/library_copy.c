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

/* If an original is linked or preloaded, a library's calls to itself would end up there. */
void *library_open_apart(const char *path, const char *symbol)
{
    if (dlsym(RTLD_DEFAULT, symbol) == NULL)
        return dlopen(path, RTLD_NOW | RTLD_LOCAL);
#ifdef RTLD_DEEPBIND
    return dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_DEEPBIND);
#else
    return NULL;
#endif
}

void *library_copy_open(void *handle, const char *symbol, int *fd)
{
    Dl_info original;
    char path[32];

    if (dladdr(dlsym(handle, symbol), &original) == 0)
        return NULL;
    const int file = memfd_create("library", MFD_CLOEXEC);
    if (file < 0)
        return NULL;
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    void *copy = copy_file(original.dli_fname, file) ? library_open_apart(path, symbol) : NULL;
    if (copy)
        *fd = file;
    else
        close(file);
    return copy;
}
