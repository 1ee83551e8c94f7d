/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* pthread_sigmask */

#include <cluster/runtime/memory_watch.h>

#include <cluster/util/cgroup.h>
#include <cluster/util/text.h>

#include <math.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

enum { MIB = 1 << 20, STACK_LEN = 256 << 10, CHECKS_IN_A_ROW = 3, TEXT_MAX = 240 };

static void (*warn_user)(const char *text);
static struct cgroup_gauge gauge;

/* The first check comes at once, since only that one allocates. */
static void *watch(void *unused)
{
    double limit;
    char text[TEXT_MAX];

    for (int count = 0;; sleep(1)) {
        limit = cgroup_gauge_reached_limit(&gauge);
        count = limit > 0 ? count + 1 : 0;
        if (count == CHECKS_IN_A_ROW)
            break;
    }
    text_format(text, sizeof text,
                "warning: the processes of this cgroup have reached its memory.high of %.0f MiB, "
                "so Linux slows them down and the job may stall; raise that limit (MemoryHigh in "
                "systemd)",
                floor(limit / MIB));
    warn_user(text);
    return unused;
}

/* The job does not depend on the thread, so a failure to start it is no error. */
void memory_watch_start(void (*warn)(const char *text))
{
    pthread_attr_t attributes;
    pthread_t thread;
    sigset_t all, before;

    if (!cgroup_gauge_open(&gauge, "") || pthread_attr_init(&attributes) != 0)
        return;
    warn_user = warn;
    pthread_attr_setstacksize(&attributes, STACK_LEN);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pthread_create(&thread, &attributes, watch, NULL);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
}
