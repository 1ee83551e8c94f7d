/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the product proves a card before it uses it, and knows nothing of the stand-in.  So the
 * first launches really run, and the user of the stand-in says when they end.
 */
#define _GNU_SOURCE
#include "meter.h"

#include "base.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { NEVER = -1 };

static struct {
    pid_t process;      /* 0 until the driver starts */
    long real_launches; /* before the cards take no time, or NEVER */
    _Atomic bool is_instant;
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
    static char text[256];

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

void meter_count_wait(void)
{
    meter.waits++;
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
