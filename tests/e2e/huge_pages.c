/* SPDX-License-Identifier: MIT */
/* Preloaded, it gives a program's anonymous mappings huge pages, as the setting `always` does.
 * GLIBC_TUNABLES=glibc.malloc.hugetlb=1 does the same for the heap. */
#define _GNU_SOURCE

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

void *mmap(void *addr, size_t len, int prot, int flags, int fd, off_t offset)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the system call returns an address. */
    void *memory = (void *)syscall(SYS_mmap, addr, len, prot, flags, fd, offset);

    if (memory != MAP_FAILED && (flags & MAP_ANONYMOUS))
        madvise(memory, len, MADV_HUGEPAGE);
    return memory;
}
