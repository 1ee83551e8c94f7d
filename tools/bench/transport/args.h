/* SPDX-License-Identifier: MIT */
#ifndef BENCH_TRANSPORT_ARGS_H
#define BENCH_TRANSPORT_ARGS_H

/*
 * The command line that every program of this directory takes, so that tools/bench/transport/run
 * can start any of them:
 *
 *     PROGRAM ROLE --ip ADDRESS --port P [--OPTION VALUE ...]
 *
 * Not every program knows every role.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { ARGS_MESSAGE_MAX = 64 << 20 };

/* In bulk, every program sends from one chunk and receives into several in turn.  A smaller buffer
 * would stay in the cache, and one that was never written would be the kernel's page of zeros. */
enum { CHUNK_DEFAULT = 1 << 20, CHUNKS_AHEAD = 8 };

struct args {
    const char *role;
    const char *ip;     /* recv, pong, mirror, hold: bind to it; the others: go there */
    const char *mode;   /* a variant of the program */
    const char *cc;     /* congestion control; NULL: the program's default */
    const char *impair; /* a simulated link, see rdt/link.h */
    const char *trace;  /* files to write, see rdt/trace.h; NULL: none */
    const char *pcap;
    bool stats;
    uint16_t port;
    uint32_t mss;     /* the largest UDP payload or TCP segment; 0: the program's default */
    uint64_t window;  /* bytes; 0: the program's default */
    size_t size;      /* of a ping */
    size_t reply;     /* of its answer; 0: an echo */
    size_t budget;    /* bytes of a ping that may be missing */
    size_t count;     /* of pings, of idle connections */
    size_t peers;     /* recv: how many senders at once */
    size_t threads;   /* recv: that share the port; send: with a connection each */
    size_t endpoints; /* send: with a connection each, in one thread */
    size_t socket;    /* bytes of the receive buffer of the socket; 0: the program's default */
    size_t chunk;     /* bytes a message or call; 0: the program's default */
    uint64_t bytes;
    uint64_t start_ns; /* on CLOCK_MONOTONIC, see interval.h; 0: at once */
    double secs;
    double settle; /* recv with one sender, ping of stream.h: of secs, so many are not counted */
    double dead;   /* seconds of silence after which a peer is dead; 0: the program's default */
};

/* Prints what is wrong and ends the program with 2 when the command line is not understood. */
struct args args_parse(int argc, char **argv);

bool args_role_is(const struct args *args, const char *role);

/* Ends the program with 2: it does not have this role. */
__attribute__((noreturn)) void args_lack_role(const struct args *args, const char *program);

bool args_mode_has(const struct args *args, const char *word); /* --mode is a comma list */

double clock_seconds(void);

/* "RECV bytes=.. secs=.." */
void report_receive(uint64_t bytes, double secs);

/* "PING n=.. p50=.. p95=.. p99=.. p999=.. max=.." in microseconds.  Sorts the samples. */
void report_ping(double *samples_us, size_t count);

#ifdef __cplusplus
}
#endif

#endif
