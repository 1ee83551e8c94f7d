/* SPDX-License-Identifier: MIT */
/* Preloaded, it takes a program's spare memory just as OpenBLAS asks for a buffer.  A different
 * process can do that under vm.overcommit_memory=2. */
#define _GNU_SOURCE

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { BUFFER_LEN = 128 << 20, MIB = 1 << 20 };

void *mmap(void *addr, size_t len, int prot, int flags, int fd, off_t offset)
{
    if (len / MIB == BUFFER_LEN / MIB && (prot & PROT_WRITE))
        setrlimit(RLIMIT_DATA, &(struct rlimit){.rlim_cur = BUFFER_LEN, .rlim_max = BUFFER_LEN});
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the system call returns an address. */
    return (void *)syscall(SYS_mmap, addr, len, prot, flags, fd, offset);
}
