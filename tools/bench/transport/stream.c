/* SPDX-License-Identifier: MIT */
/* Bulk and ping-pong over a stream of bytes. */
#include "stream.h"
#include "interval.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    LOOK_US = 100000,
    NOBODY_S = 6, /* so long a receiver that cannot be limited waits for the first byte */
};

static char bytes[ARGS_MESSAGE_MAX];

/* A transport of messages needs capacity for all that one put has sent. */
static size_t get_cap(const struct stream_ops *ops)
{
    return ops->put_bytes > STREAM_CALL_BYTES ? ops->put_bytes : STREAM_CALL_BYTES;
}

static bool put_all(const struct stream_ops *ops, intptr_t connection, const char *from, size_t len)
{
    while (len > 0) {
        const long n = ops->put(connection, from, len < ops->put_bytes ? len : ops->put_bytes);

        if (n <= 0)
            return false;
        from += n;
        len -= (size_t)n;
    }
    return true;
}

static bool get_all(const struct stream_ops *ops, intptr_t connection, size_t len)
{
    while (len > 0) {
        const long n = ops->get(connection, bytes, len < get_cap(ops) ? len : get_cap(ops));

        if (n <= 0)
            return false;
        len -= (size_t)n;
    }
    return true;
}

/* ---------- bulk ---------- */

/* The part of `bytes` that a side goes through again and again. */
struct span {
    size_t len, call_len, offset;
};

static struct span span_prepare(size_t len, size_t call_len)
{
    const struct span span = {.len = len > call_len ? len : call_len, .call_len = call_len};

    memset(bytes, 1, span.len);
    return span;
}

/* Where the next call goes, after one that has moved `moved_len` bytes. */
static char *span_advance(struct span *span, size_t moved_len)
{
    span->offset += moved_len;
    if (span->offset + span->call_len > span->len)
        span->offset = 0;
    return bytes + span->offset;
}

static struct {
    double begin; /* of the first byte */
    double first; /* what came since then counts */
    double last;
    uint64_t got;
} meter;

static void *cut_off(void *secs)
{
    const double start = clock_seconds();
    const double most = *(const double *)secs;

    for (;;) {
        const double now = clock_seconds();

        if (meter.begin > 0 ? now - meter.begin > most + 0.2 : now - start > most + NOBODY_S) {
            report_receive(meter.got, meter.last - meter.first);
            _exit(0);
        }
        usleep(LOOK_US);
    }
    return NULL;
}

/* Bytes that came; those of the first seconds are there to settle. */
static void count(uint64_t n, double settle)
{
    meter.last = clock_seconds();
    if (meter.begin == 0)
        meter.begin = meter.first = meter.last;
    meter.got += n;
    if (meter.first == meter.begin && settle > 0 && meter.last - meter.begin >= settle) {
        meter.first = meter.last;
        meter.got = 0;
    }
}

static void receive(const struct args *args, const struct stream_ops *ops)
{
    static double secs;
    struct span span = span_prepare((size_t)CHUNKS_AHEAD * CHUNK_DEFAULT, get_cap(ops));
    pthread_t thread;
    intptr_t connection;
    long n = 0;

    secs = args->secs;
    if (!ops->limit && pthread_create(&thread, NULL, cut_off, &secs)) {
        fprintf(stderr, "%s: no thread\n", ops->program);
        exit(1);
    }
    connection = ops->accept(args);
    if (ops->limit)
        ops->limit(connection, args->secs);
    while ((n = ops->get(connection, span_advance(&span, (size_t)n), span.call_len)) > 0) {
        count((uint64_t)n, args->settle);
        if (meter.got >= args->bytes || meter.last - meter.begin > args->secs)
            break;
    }
    report_receive(meter.got, meter.last - meter.first);
}

static void receive_interval(const struct args *args, const struct stream_ops *ops)
{
    intptr_t connection;
    long n;

    interval_open(args);
    connection = ops->accept(args);
    while ((n = ops->get(connection, bytes, get_cap(ops))) > 0)
        interval_count((uint64_t)n);
    interval_finish();
}

static void send_all(const struct args *args, const struct stream_ops *ops)
{
    const size_t chunk = args->chunk && args->chunk < ops->put_bytes ? args->chunk : ops->put_bytes;
    struct span span = span_prepare(CHUNK_DEFAULT, chunk);
    const char *from = bytes;
    intptr_t connection;

    interval_await(args);
    connection = ops->connect(args);
    for (uint64_t left = args->bytes; left > 0;) {
        const size_t n = left < chunk ? (size_t)left : chunk;

        if (!put_all(ops, connection, from, n))
            break;
        from = span_advance(&span, n);
        left -= n;
    }
    if (ops->shut)
        ops->shut(connection);
    while (ops->get(connection, bytes, get_cap(ops)) > 0)
        continue; /* until the receiver goes */
}

/* ---------- ping-pong ---------- */

static size_t answer_len(const struct args *args)
{
    return args->reply ? args->reply : args->size;
}

static void pong(const struct args *args, const struct stream_ops *ops)
{
    const intptr_t connection = ops->accept(args);

    while (get_all(ops, connection, args->size) &&
           put_all(ops, connection, bytes, answer_len(args)))
        continue;
}

static void ping(const struct args *args, const struct stream_ops *ops)
{
    const intptr_t connection = ops->connect(args);
    double *samples = calloc(args->count, sizeof *samples);
    const double start = clock_seconds();
    size_t count = 0;

    if (!samples) {
        fprintf(stderr, "%s: no memory\n", ops->program);
        exit(1);
    }
    while (count < args->count && clock_seconds() - start < args->secs) {
        const double sent = clock_seconds();

        if (!put_all(ops, connection, bytes, args->size) ||
            !get_all(ops, connection, answer_len(args))) {
            fprintf(stderr, "%s: the connection ended after %zu replies\n", ops->program, count);
            exit(1);
        }
        if (sent - start >= args->settle)
            samples[count++] = (clock_seconds() - sent) * 1e6;
    }
    report_ping(samples, count);
    free(samples);
}

void stream_run(const struct args *args, const struct stream_ops *ops)
{
    if (args_role_is(args, "recv") && args->start_ns > 0)
        receive_interval(args, ops);
    else if (args_role_is(args, "recv"))
        receive(args, ops);
    else if (args_role_is(args, "send"))
        send_all(args, ops);
    else if (args_role_is(args, "pong"))
        pong(args, ops);
    else if (args_role_is(args, "ping"))
        ping(args, ops);
    else
        args_lack_role(args, ops->program);
    fflush(NULL);
    _exit(0); /* the threads of a library are not waited for */
}
