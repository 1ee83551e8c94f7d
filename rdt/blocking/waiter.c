/* SPDX-License-Identifier: MIT */
#include "waiter.h"

#include <errno.h>
#include <linux/futex.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SECOND_NS = 1000000000 };

void waiter_sleep(struct waiter *w, uint64_t until_ns)
{
    /* This system call takes two longs, even where time_t is wider. */
    const long until[2] = {(long)(until_ns / SECOND_NS), (long)(until_ns % SECOND_NS)};
    const long *limit = until_ns / SECOND_NS > INT32_MAX ? NULL : until;
    const int saved = errno;

    while (!atomic_load(&w->is_released)) {
        const long status = syscall(SYS_futex, w, FUTEX_WAIT_BITSET_PRIVATE, 0, limit, NULL,
                                    FUTEX_BITSET_MATCH_ANY);

        if (status < 0 && errno == ETIMEDOUT)
            break;
    }
    errno = saved;
}

void waiter_release(struct waiter *w)
{
    atomic_store(&w->is_released, 1);
}

void waiter_wake(struct waiter *w)
{
    const int saved = errno;

    syscall(SYS_futex, w, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
    errno = saved;
}
