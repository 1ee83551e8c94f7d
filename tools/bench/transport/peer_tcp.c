/* SPDX-License-Identifier: MIT */
/* Kernel TCP.  --mode names the congestion control (cubic), whatever the system's default is;
 * --mode spin is cubic with reads that poll instead of sleeping. */
#include "both.h"
#include "stream.h"
#include "tls.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

static uint8_t bytes[STREAM_CALL_BYTES]; /* of both */
static bool spin;

static void fail(const char *what)
{
    perror(what);
    exit(1);
}

static int open_socket(const struct args *a, struct sockaddr_in *name)
{
    const char *control = *a->mode && !spin ? a->mode : "cubic";
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    int mss = (int)a->mss;
    int on = 1;

    *name = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(a->port)};
    if (fd < 0 || inet_pton(AF_INET, a->ip, &name->sin_addr) != 1)
        fail("socket");
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (mss && setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, &mss, sizeof mss) < 0)
        fail("TCP_MAXSEG");
    if (setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, control, (socklen_t)strlen(control)) < 0)
        fail(control);
    return fd;
}

static intptr_t accept_one(const struct args *a)
{
    struct sockaddr_in name;
    int listener = open_socket(a, &name);
    int on = 1;
    int fd;

    if (bind(listener, (struct sockaddr *)&name, sizeof name) < 0 || listen(listener, 1) < 0)
        fail(a->ip);
    fd = accept(listener, NULL, NULL);
    if (fd < 0)
        fail("accept");
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fd;
}

static intptr_t connect_one(const struct args *a)
{
    struct sockaddr_in name;
    int fd = open_socket(a, &name);

    if (connect(fd, (struct sockaddr *)&name, sizeof name) < 0)
        fail(a->ip);
    return fd;
}

static long put(intptr_t fd, const char *from, size_t len)
{
    return send((int)fd, from, len, MSG_NOSIGNAL);
}

static long get(intptr_t fd, char *to, size_t room)
{
    ssize_t n;

    do
        n = recv((int)fd, to, room, spin ? MSG_DONTWAIT : 0);
    while (spin && n < 0 && errno == EAGAIN);
    return n;
}

static void limit(intptr_t fd, double secs)
{
    const struct timeval value = {.tv_sec = (time_t)secs + 1};

    setsockopt((int)fd, SOL_SOCKET, SO_RCVTIMEO, &value, sizeof value);
}

static void shut(intptr_t fd)
{
    shutdown((int)fd, SHUT_WR);
}

/* ---------- a message each way at the same time ---------- */

static uint64_t now_ns(void)
{
    return (uint64_t)(clock_seconds() * 1e9);
}

static void sleep_until(uint64_t at_ns)
{
    const uint64_t now = now_ns();

    if (now < at_ns)
        usleep((useconds_t)((at_ns - now) / 1000));
}

/* One call that does not wait: how many bytes, or 0 for none; ends the program at an error. */
static size_t step(int fd, bool out, size_t left)
{
    const size_t want = left < sizeof bytes ? left : sizeof bytes;
    const ssize_t n = out ? send(fd, bytes, want, MSG_NOSIGNAL | MSG_DONTWAIT)
                          : recv(fd, bytes, want, MSG_DONTWAIT);

    if (n < 0 && errno == EAGAIN)
        return 0;
    if (n <= 0)
        exit(out ? 1 : 0);
    return (size_t)n;
}

/* Sends and receives len bytes at the same time; returns when the last one came. */
static uint64_t exchange(int fd, size_t len)
{
    uint64_t arrived_ns = 0;
    size_t out = len;
    size_t in = len;

    while (out > 0 || in > 0) {
        struct pollfd p = {.fd = fd};

        p.events = (short)((out > 0 ? POLLOUT : 0) | (in > 0 ? POLLIN : 0));
        if (poll(&p, 1, -1) < 0)
            fail("poll");
        if (out > 0 && p.revents & POLLOUT)
            out -= step(fd, true, out);
        if (in > 0 && p.revents & ~POLLOUT) {
            in -= step(fd, false, in);
            arrived_ns = in == 0 ? now_ns() : 0;
        }
    }
    return arrived_ns;
}

static bool get_word(int fd, void *word, size_t len)
{
    return recv(fd, word, len, MSG_WAITALL) == (ssize_t)len;
}

static bool put_word(int fd, const void *word, size_t len)
{
    return send(fd, word, len, MSG_NOSIGNAL) == (ssize_t)len;
}

static void both(const struct args *a)
{
    const int fd = (int)connect_one(a);
    double *samples = calloc(a->count, sizeof *samples);
    const double start = clock_seconds();
    size_t count = 0;

    if (!samples)
        fail("memory");
    while (count < a->count && clock_seconds() - start < a->secs) {
        const struct both_go go = {.at_ns = now_ns() + BOTH_LEAD_NS};
        struct both_done done;
        uint64_t arrived_ns;

        if (!put_word(fd, &go, sizeof go))
            break;
        sleep_until(go.at_ns);
        arrived_ns = exchange(fd, a->size);
        if (!get_word(fd, &done, sizeof done))
            break;
        if (both_is_fair(&go, &done))
            samples[count++] = both_sample_us(&go, &done, arrived_ns);
    }
    report_ping(samples, count);
    free(samples);
}

static void mirror(const struct args *a)
{
    const int fd = (int)accept_one(a);
    struct both_go go;

    while (get_word(fd, &go, sizeof go)) {
        struct both_done done;

        sleep_until(go.at_ns);
        done.began_ns = now_ns();
        done.arrived_ns = exchange(fd, a->size);
        if (!put_word(fd, &done, sizeof done))
            break;
    }
}

int main(int argc, char **argv)
{
    static const struct stream_ops ops = {.program = "peer_tcp",
                                          .put_bytes = STREAM_CALL_BYTES,
                                          .accept = accept_one,
                                          .connect = connect_one,
                                          .put = put,
                                          .get = get,
                                          .limit = limit,
                                          .shut = shut};
    const struct args a = args_parse(argc, argv);

    spin = args_mode_has(&a, "spin");
#ifdef WITH_TLS
    tls_run(&a, &ops);
#endif
    if (args_role_is(&a, "both"))
        both(&a);
    else if (args_role_is(&a, "mirror"))
        mirror(&a);
    else
        stream_run(&a, &ops);
    return 0;
}
