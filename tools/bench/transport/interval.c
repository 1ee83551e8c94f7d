/* SPDX-License-Identifier: MIT */
#include "interval.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static double start_s, end_s;
static uint64_t message_len;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the variables below */
static uint64_t received_len;
static double last_message_s; /* start_s before the first one */
static double longest_wait_s;

static void sleep_until(double at_s)
{
    const time_t whole_s = (time_t)at_s;
    const struct timespec at = {whole_s, (long)((at_s - (double)whole_s) * 1e9)};

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL) == EINTR)
        continue;
}

void interval_await(const struct args *args)
{
    const double at_s = (double)args->start_ns / 1e9;
    const double late_s = clock_seconds() - at_s;

    if (args->start_ns == 0)
        return;
    if (late_s > 0) {
        fprintf(stderr, "--start passed %.3f s ago; measure on an idle machine\n", late_s);
        exit(1);
    }
    sleep_until(at_s);
}

static void *finish_at_end(void *unused)
{
    (void)unused;
    sleep_until(end_s);
    interval_finish();
}

void interval_open(const struct args *args)
{
    pthread_t thread;

    start_s = last_message_s = (double)args->start_ns / 1e9;
    end_s = start_s + args->secs;
    message_len = args->chunk ? args->chunk : 1;
    if (pthread_create(&thread, NULL, finish_at_end, NULL)) {
        fputs("cannot start the thread that ends the measurement\n", stderr);
        exit(1);
    }
}

static void end_wait(double now_s)
{
    if (now_s - last_message_s > longest_wait_s)
        longest_wait_s = now_s - last_message_s;
}

void interval_count(uint64_t len)
{
    const double now_s = clock_seconds();

    if (now_s >= end_s)
        interval_finish();
    pthread_mutex_lock(&lock);

    const uint64_t earlier_count = received_len / message_len;

    received_len += len;
    if (received_len / message_len > earlier_count) {
        if (earlier_count > 0)
            end_wait(now_s);
        last_message_s = now_s;
    }
    pthread_mutex_unlock(&lock);
}

void interval_finish(void)
{
    pthread_mutex_lock(&lock); /* It stays locked, so that only one thread prints. */

    const double now_s = clock_seconds();
    const double until_s = now_s < end_s ? now_s : end_s;

    end_wait(until_s);
    printf("RECV bytes=%" PRIu64 " secs=%.6f wait=%.6f\n",
           received_len - received_len % message_len, until_s - start_s, longest_wait_s);
    fflush(stdout);
    _exit(0);
}
