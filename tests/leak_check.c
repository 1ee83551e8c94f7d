/* SPDX-License-Identifier: MIT */
/*
 * Check runs each case in a child process, and at its exit LeakSanitizer searches all global
 * variables for pointers.  That takes longer than most cases do.  The search is therefore skipped
 * if the child has freed all that it allocated.  Every other process is searched as usual.
 */
#include <pthread.h>
#include <stddef.h>
#include <unistd.h>

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming): the sanitizer's names.
 */
size_t __sanitizer_get_current_allocated_bytes(void);
int __lsan_is_turned_off(void);
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */

/* The child's first message to Check's runner makes stdio allocate a buffer, which remains. */
enum { MESSAGE_BUFFER_LEN = 4096 };

static pid_t case_pid; /* 0 in the runner */
static size_t inherited_len;

static void on_fork_in_child(void)
{
    if (case_pid != 0)
        return;
    case_pid = getpid();
    inherited_len = __sanitizer_get_current_allocated_bytes();
}

__attribute__((constructor)) static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, on_fork_in_child);
}

/* NOLINTNEXTLINE(*-reserved-identifier,readability-identifier-naming) */
int __lsan_is_turned_off(void)
{
    const size_t allocated_len = __sanitizer_get_current_allocated_bytes();

    return getpid() == case_pid && allocated_len == inherited_len + MESSAGE_BUFFER_LEN;
}
