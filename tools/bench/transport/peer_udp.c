/* SPDX-License-Identifier: MIT */
/*
 * Raw UDP, not reliable: the ceiling of anything that is built on it.  Plain blocking calls, bulk
 * with UDP_SEGMENT and UDP_GRO.  --mode spin: ping and pong do not sleep.
 *
 * Both ends run the role swap, each with the other's address.  They exchange --bytes from memory
 * to memory, --count times back to back: the traffic of an all-reduce between two ranks.
 */
#include "args.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/udp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <time.h>

enum {
    DATAGRAM_MAX = 65507,
    SEGMENTS_MAX = 64,
    SOCKET_BYTES = 4 << 20,
    SWAP_WINDOW_MAX = 256 << 10,
};

static uint8_t bytes[65536];

static void fail(const char *what)
{
    perror(what);
    exit(1);
}

static void set(int fd, int level, int option, int value)
{
    if (setsockopt(fd, level, option, &value, sizeof value) < 0)
        fail("setsockopt");
}

static int new_socket(void)
{
    int fd = socket(AF_INET, SOCK_DGRAM, 0);

    if (fd < 0)
        fail("socket");
    set(fd, SOL_SOCKET, SO_RCVBUF, SOCKET_BYTES);
    set(fd, SOL_SOCKET, SO_SNDBUF, SOCKET_BYTES);
    return fd;
}

static int open_socket(const struct args *a, bool server)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_port = htons(a->port)};
    int fd = new_socket();

    if (inet_pton(AF_INET, a->ip, &name.sin_addr) != 1)
        fail("socket");
    if (server ? bind(fd, (struct sockaddr *)&name, sizeof name)
               : connect(fd, (struct sockaddr *)&name, sizeof name))
        fail(a->ip);
    return fd;
}

static void receive_within(int fd, double secs)
{
    struct timeval t = {.tv_sec = (time_t)secs};

    t.tv_usec = (suseconds_t)((secs - (double)t.tv_sec) * 1e6);
    if (setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &t, sizeof t) < 0)
        fail("SO_RCVTIMEO");
}

/* Until half a second after the last arrival: what was lost never comes. */
static void receive(const struct args *a)
{
    int fd = open_socket(a, true);
    double first = 0;
    double last = 0;
    uint64_t got = 0;
    ssize_t n;

    set(fd, SOL_UDP, UDP_GRO, 1);
    receive_within(fd, a->secs + 10);
    while ((n = recv(fd, bytes, sizeof bytes, 0)) > 0) {
        last = clock_seconds();
        if (got == 0) {
            first = last;
            receive_within(fd, 0.5);
        }
        got += (uint64_t)n;
        if (got >= a->bytes || last - first > a->secs)
            break;
    }
    report_receive(got, last - first);
}

/* Returns the bytes of a full GSO batch. */
static size_t enable_gso(int fd, const struct args *a)
{
    const size_t mss = a->mss ? a->mss : DATAGRAM_MAX;
    size_t segments = DATAGRAM_MAX / mss;

    if (segments > SEGMENTS_MAX)
        segments = SEGMENTS_MAX;
    if (segments > 1)
        set(fd, SOL_UDP, UDP_SEGMENT, (int)mss);
    return segments * mss;
}

static void send_all(const struct args *a)
{
    int fd = open_socket(a, false);
    const size_t batch_len = enable_gso(fd, a);
    const double start = clock_seconds();

    for (uint64_t sent = 0; sent < a->bytes && clock_seconds() - start < a->secs;) {
        ssize_t n = send(fd, bytes, batch_len, 0);

        if (n > 0)
            sent += (uint64_t)n;
        else if (errno != ENOBUFS && errno != EAGAIN && errno != ECONNREFUSED)
            fail("send");
    }
}

static ssize_t take(int fd, struct sockaddr_in *from, bool spin)
{
    socklen_t len = sizeof *from;
    ssize_t n;

    do
        n = recvfrom(fd, bytes, sizeof bytes, spin ? MSG_DONTWAIT : 0, (struct sockaddr *)from,
                     &len);
    while (n < 0 && errno == EAGAIN && spin);
    return n;
}

static void pong(const struct args *a)
{
    int fd = open_socket(a, true);
    const bool spin = args_mode_has(a, "spin");
    struct sockaddr_in from;

    for (;;) {
        ssize_t n = take(fd, &from, spin);

        if (n >= 0 && sendto(fd, bytes, (size_t)n, 0, (struct sockaddr *)&from, sizeof from) < 0)
            fail("sendto");
    }
}

static void ping(const struct args *a)
{
    int fd = open_socket(a, false);
    const bool spin = args_mode_has(a, "spin");
    double *samples = calloc(a->count, sizeof *samples);
    const double start = clock_seconds();
    struct sockaddr_in from;
    size_t count = 0;

    if (!samples)
        fail("memory");
    receive_within(fd, 1);
    while (count < a->count && clock_seconds() - start < a->secs) {
        const double sent = clock_seconds();

        if (send(fd, bytes, a->size, 0) < 0 || take(fd, &from, spin) < 0)
            continue; /* lost: not a sample */
        samples[count++] = (clock_seconds() - sent) * 1e6;
    }
    report_ping(samples, count);
    free(samples);
}

struct swap {
    int fd;
    uint8_t *out;
    uint8_t *in;
    size_t len;
    size_t batch_len;
    size_t window; /* how far sending may be ahead of receiving */
};

/* Sends empty datagrams, which count for nothing later, until the other end is there. */
static void meet(int fd, double secs)
{
    const double start = clock_seconds();
    bool met = false;

    receive_within(fd, 0.01);
    while (!met) {
        met = recv(fd, bytes, 1, MSG_PEEK) >= 0;
        if (send(fd, bytes, 0, 0) < 0)
            met = false;
        if (clock_seconds() - start > secs)
            fail("waiting for the other end");
    }
    receive_within(fd, secs);
}

static struct swap swap_open(const struct args *a)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_port = htons(a->port)};
    struct swap s = {
        .fd = new_socket(), .out = malloc(a->bytes), .in = malloc(a->bytes), .len = a->bytes};
    int buffer_len;
    socklen_t option_len = sizeof buffer_len;

    if (!s.out || !s.in)
        fail("memory");
    for (size_t i = 0; i < s.len / sizeof(uint32_t); i++)
        memcpy(s.out + i * sizeof(uint32_t), &(uint32_t){(uint32_t)i}, sizeof(uint32_t));
    if (bind(s.fd, (struct sockaddr *)&name, sizeof name) < 0)
        fail("bind");
    if (inet_pton(AF_INET, a->ip, &name.sin_addr) != 1 ||
        connect(s.fd, (struct sockaddr *)&name, sizeof name) < 0)
        fail(a->ip);
    set(s.fd, SOL_UDP, UDP_GRO, 1);
    s.batch_len = enable_gso(s.fd, a);
    if (getsockopt(s.fd, SOL_SOCKET, SO_RCVBUF, &buffer_len, &option_len) < 0)
        fail("SO_RCVBUF");
    /* Up to two windows wait in the socket, and the kernel counts its overhead against it too. */
    s.window = MAX(s.batch_len, MIN((size_t)buffer_len / 4, SWAP_WINDOW_MAX));
    return s;
}

/* The other end's data paces ours, so nothing overflows and nothing needs an acknowledgement. */
static void swap_once(const struct swap *s)
{
    size_t sent = 0;
    size_t got = 0;

    while (sent < s->len || got < s->len) {
        const size_t len = MIN(s->batch_len, s->len - sent);
        const bool sends = len > 0 && sent + len <= got + s->window;
        const ssize_t n =
            sends ? send(s->fd, s->out + sent, len, 0) : recv(s->fd, s->in + got, s->len - got, 0);

        if (n < 0)
            fail(sends ? "send" : "recv (was a datagram lost?)");
        *(sends ? &sent : &got) += (size_t)n;
    }
}

/* Prints the times as ping does, and "CPU secs=.." for all of them. */
static void swap(const struct args *a)
{
    const struct swap s = swap_open(a);
    double *samples = calloc(a->count, sizeof *samples);
    clock_t cpu;

    if (!samples)
        fail("memory");
    meet(s.fd, a->secs);
    for (size_t i = 0; i <= a->count / 10; i++)
        swap_once(&s);
    cpu = clock();
    for (size_t i = 0; i < a->count; i++) {
        const double start = clock_seconds();

        swap_once(&s);
        samples[i] = (clock_seconds() - start) * 1e6;
    }
    cpu = clock() - cpu;
    if (memcmp(s.in, s.out, s.len - s.len % sizeof(uint32_t)) != 0) {
        fputs("peer_udp: the data arrived out of order\n", stderr);
        exit(1);
    }
    report_ping(samples, a->count);
    printf("CPU secs=%.6f\n", (double)cpu / CLOCKS_PER_SEC);
    free(samples);
    free(s.in);
    free(s.out);
}

int main(int argc, char **argv)
{
    const struct args a = args_parse(argc, argv);

    if (args_role_is(&a, "recv"))
        receive(&a);
    else if (args_role_is(&a, "send"))
        send_all(&a);
    else if (args_role_is(&a, "pong"))
        pong(&a);
    else if (args_role_is(&a, "ping"))
        ping(&a);
    else if (args_role_is(&a, "swap"))
        swap(&a);
    else
        args_lack_role(&a, "peer_udp");
    return 0;
}
