/* SPDX-License-Identifier: MIT */
#include "reservation.h"

#include <stdint.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

void *reservation_open(size_t len)
{
    void *memory = mmap(NULL, len, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (memory == MAP_FAILED)
        return NULL;
    /* Where transparent huge pages are always on, each connection's first message would take
     * several megabytes.  A kernel without them refuses the advice, and does not need it. */
    madvise(memory, len, MADV_NOHUGEPAGE);
    return memory;
}

void reservation_close(void *memory, size_t len)
{
    munmap(memory, len);
}

bool reservation_commit(void *part, size_t len)
{
    const size_t offset = (uintptr_t)part % (size_t)sysconf(_SC_PAGESIZE);

    return mprotect((uint8_t *)part - offset, offset + len, PROT_READ | PROT_WRITE) == 0;
}

/* After mlockall(MCL_FUTURE), a mapping takes all of its memory at once and cannot return any. */
static bool can_discard(void)
{
    void *page = reservation_open(RESERVATION_PAGE);

    if (!page)
        return false;
    const bool is_discarded = madvise(page, RESERVATION_PAGE, MADV_DONTNEED) == 0;

    reservation_close(page, RESERVATION_PAGE);
    return is_discarded;
}

/* The commit limit is the whole machine's, so even a brief probe could fail a different process. */
bool reservation_is_plentiful(size_t len)
{
    struct rlimit data = {.rlim_cur = RLIM_INFINITY};

    getrlimit(RLIMIT_DATA, &data);
    const size_t committed_len =
        data.rlim_cur == RLIM_INFINITY && len < UINT32_MAX ? len : UINT32_MAX;
    void *probe = can_discard() ? reservation_open(UINT32_MAX) : NULL;

    if (!probe)
        return false;
    const bool is_committed = reservation_commit(probe, committed_len);

    reservation_close(probe, UINT32_MAX);
    return is_committed;
}

void reservation_discard(void *part, size_t len)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    const size_t skipped = (page - (uintptr_t)part % page) % page;

    if (len >= skipped + page)
        madvise((uint8_t *)part + skipped, (len - skipped) / page * page, MADV_DONTNEED);
}
