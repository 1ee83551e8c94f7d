/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the product proves a card before it uses it, and knows nothing of the stand-in.  So the
 * first launches really run, and the user of the stand-in says when they end.
 */
#define _GNU_SOURCE
#include "meter.h"

#include "base.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { NEVER = -1, COUNTS_LEN_MAX = 256 };

static struct {
    pid_t process;      /* 0 until the driver starts */
    long real_launches; /* before the cards take no time, or NEVER */
    _Atomic bool is_instant;
    int file; /* that gets the counts at each wait, or -1 */
    uint64_t launches, copies, uploaded_len, downloaded_len, waits;
    uint64_t card_ns, paused_at_ns;
} meter;

static uint64_t cpu_ns(clockid_t clock)
{
    struct timespec time;

    clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

void stand_in_take_no_time(bool takes_no_time)
{
    meter.is_instant = takes_no_time;
    meter.real_launches = NEVER;
}

const char *stand_in_counts(void)
{
    static char text[COUNTS_LEN_MAX - 1];

    snprintf(text, sizeof text,
             "launches=%" PRIu64 " copies=%" PRIu64 " copied_bytes=%" PRIu64
             " uploaded_bytes=%" PRIu64 " downloaded_bytes=%" PRIu64 " waits=%" PRIu64
             " host_cpu_us=%" PRIu64,
             meter.launches, meter.copies, meter.uploaded_len + meter.downloaded_len,
             meter.uploaded_len, meter.downloaded_len, meter.waits,
             (cpu_ns(CLOCK_PROCESS_CPUTIME_ID) - meter.card_ns) / 1000);
    return text;
}

__attribute__((destructor)) static void print_counts(void)
{
    if (meter.process == getpid() && setting("COUNTS", 0))
        fprintf(stderr, "%s\n", stand_in_counts());
}

void meter_start(void)
{
    if (meter.process != 0)
        return;
    const char *path = getenv("STAND_IN_COUNTS_FILE");

    meter.file = path ? open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600) : -1;
    if (path && meter.file < 0)
        die("cannot create %s", path);
    meter.process = getpid();
    meter.real_launches = setting("INSTANT_AFTER", NEVER);
    if (meter.real_launches == 0)
        meter.is_instant = true;
}

/* The last real launch keeps the copies that follow it, as they bring its results. */
void meter_count_launch(void)
{
    if (meter.real_launches == (long)meter.launches)
        meter.is_instant = true;
    meter.launches++;
}

void meter_count_copy(size_t len, bool is_download)
{
    meter.copies++;
    *(is_download ? &meter.downloaded_len : &meter.uploaded_len) += len;
}

/* The counts only grow, so each line covers the one before it. */
void meter_count_wait(void)
{
    meter.waits++;
    if (meter.file < 0)
        return;
    meter_pause();
    char line[COUNTS_LEN_MAX] = "";

    snprintf(line, sizeof line, "%s\n", stand_in_counts());
    if (pwrite(meter.file, line, strlen(line), 0) < 0)
        die("cannot write to STAND_IN_COUNTS_FILE");
    meter_resume();
}

bool meter_takes_no_time(void)
{
    return meter.is_instant;
}

void meter_pause(void)
{
    meter.paused_at_ns = cpu_ns(CLOCK_THREAD_CPUTIME_ID);
}

void meter_resume(void)
{
    meter.card_ns += cpu_ns(CLOCK_THREAD_CPUTIME_ID) - meter.paused_at_ns;
}
