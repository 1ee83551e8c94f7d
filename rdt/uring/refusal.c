/* SPDX-License-Identifier: MIT */
/* The errors of io_uring_setup say little: EPERM is a sysctl, a container, or a policy. */
#include "refusal.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

enum { TEXT_MAX = 96 };

/* glibc's strerror_r returns the text, and POSIX's returns a status. */
static const char *describe(int error, char text[TEXT_MAX])
{
#ifdef __GLIBC__
    return strerror_r(error, text, TEXT_MAX);
#else
    return strerror_r(error, text, TEXT_MAX) == 0 ? text : "unknown error";
#endif
}

/* kernel.io_uring_disabled: 0 where the kernel has no such setting. */
static long disabled_setting(void)
{
    FILE *file = fopen("/proc/sys/kernel/io_uring_disabled", "re");
    char text[16] = "";
    long value = 0;

    if (!file)
        return 0;
    if (fgets(text, sizeof text, file))
        value = strtol(text, NULL, 10);
    fclose(file);
    return value;
}

static void explain_forbidden(char *why, size_t cap)
{
    const long setting = disabled_setting();

    if (setting) {
        snprintf(why, cap,
                 "io_uring is disabled on this system: sysctl kernel.io_uring_disabled is %ld "
                 "(set it to 0)",
                 setting);
    } else {
        snprintf(why, cap,
                 "io_uring is blocked for this process: the seccomp profile or security "
                 "policy must allow io_uring_setup, io_uring_enter and io_uring_register");
    }
}

static void explain_descriptors(char *why, size_t cap)
{
    struct rlimit limit = {.rlim_cur = 0};

    getrlimit(RLIMIT_NOFILE, &limit);
    snprintf(why, cap, "too many open files: the limit is %llu (ulimit -n)",
             (unsigned long long)limit.rlim_cur);
}

/* What the queues occupy counts as locked, and is added up over all programs of a user. */
static void explain_memory(char *why, size_t cap)
{
    struct rlimit limit = {.rlim_cur = 0};

    getrlimit(RLIMIT_MEMLOCK, &limit);
    if (limit.rlim_cur == RLIM_INFINITY) {
        snprintf(why, cap, "not enough kernel memory for io_uring; check the cgroup memory limit");
    } else {
        snprintf(why, cap,
                 "io_uring needs locked memory, but this user's limit is %llu KiB (ulimit -l): "
                 "allow 64 KiB per process",
                 (unsigned long long)limit.rlim_cur / 1024);
    }
}

static void explain_ring(char *why, size_t cap, int error)
{
    char text[TEXT_MAX];

    switch (error) {
    case EPERM:
    case EACCES:
        explain_forbidden(why, cap);
        break;
    case ENOSYS:
        snprintf(why, cap,
                 "this kernel has no io_uring, or a seccomp profile hides it "
                 "(Linux 6.0 or later is needed)");
        break;
    case EINVAL:
        snprintf(why, cap, "this kernel's io_uring is too old (Linux 6.0 or later is needed)");
        break;
    case ENOPKG:
        snprintf(why, cap,
                 "this build has no io_uring: use epoll, or rebuild with liburing 2.3 or later");
        break;
    case ENOMEM:
        explain_memory(why, cap);
        break;
    default:
        snprintf(why, cap, "io_uring: %s", describe(error, text));
        break;
    }
}

void refusal_explain(char *why, size_t cap, enum refusal what, int error,
                     const struct rdt_addr *bind)
{
    char text[TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];

    if (what >= REFUSAL_SOCKET && (error == EMFILE || error == ENFILE)) {
        explain_descriptors(why, cap);
        return;
    }
    switch (what) {
    case REFUSAL_MEMORY:
        snprintf(why, cap, "not enough memory for the driver's buffers");
        break;
    case REFUSAL_SOCKET:
        rdt_addr_format(bind, addr);
        snprintf(why, cap, "cannot listen at %s: %s", addr, describe(error, text));
        break;
    case REFUSAL_TCP:
        rdt_addr_format(bind, addr);
        snprintf(why, cap, "cannot listen at %s on TCP: %s", addr, describe(error, text));
        break;
    case REFUSAL_RING:
        explain_ring(why, cap, error);
        break;
    case REFUSAL_EPOLL:
        snprintf(why, cap, "epoll: %s", describe(error, text));
        break;
    }
}
