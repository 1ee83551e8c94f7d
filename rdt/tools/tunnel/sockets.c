/* SPDX-License-Identifier: MIT */
#include "sockets.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { V4_OFFSET = 12, MILLISECOND_NS = 1000000, BACKLOG = 4096 };

enum {
    SEGMENT_BYTES = 7400, /* with the kernel's overhead, just below 8 KiB */
    INTAKE_FIRST_BYTES = 16 << 10,
    INTAKE_MAX_BYTES = 4 << 20,
    /* The buffer doubles when the link takes this many of it in one interval. */
    INTAKE_BUFFERS = 24,
    INTAKE_INTERVAL_NS = 1000000000,
    OPTION_BUF_LOCK = 72, /* SO_BUF_LOCK of Linux 5.14, which older headers lack */
    PROBE_INTERVAL_S = 5,
    PROBE_COUNT = 127, /* the most that Linux allows: the program may be on a machine that sleeps */
};

union name {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static socklen_t name_of(union name *name, const struct rdt_addr *addr)
{
    if (rdt_addr_is_v4(addr)) {
        name->v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(addr->port)};
        memcpy(&name->v4.sin_addr, addr->ip + V4_OFFSET, sizeof name->v4.sin_addr);
        return sizeof name->v4;
    }
    name->v6 = (struct sockaddr_in6){
        .sin6_family = AF_INET6, .sin6_port = htons(addr->port), .sin6_scope_id = addr->scope_id};
    memcpy(&name->v6.sin6_addr, addr->ip, sizeof addr->ip);
    return sizeof name->v6;
}

static bool set_option(int fd, int level, int option, int value)
{
    return setsockopt(fd, level, option, &value, sizeof value) == 0;
}

static bool set_reset_on_close(int fd, bool resets)
{
    const struct linger linger = {.l_onoff = resets, .l_linger = 0};

    return setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof linger) == 0;
}

static int fail(int fd)
{
    const int saved = errno;

    close(fd);
    errno = saved;
    return -1;
}

/* An accepted socket inherits these options. */
static int open_socket(const union name *name)
{
    const int fd = socket(name->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    if (!set_reset_on_close(fd, true) || !set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1) ||
        !set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1))
        return fail(fd);
    set_option(fd, IPPROTO_TCP, TCP_MAXSEG, SEGMENT_BYTES);
    /* The first window is small too.  A buffer that stayed locked in the handshake would select a
     * window scale that allows no growth. */
    if (set_option(fd, SOL_SOCKET, OPTION_BUF_LOCK, 0)) {
        set_option(fd, SOL_SOCKET, SO_RCVBUF, INTAKE_FIRST_BYTES);
        set_option(fd, SOL_SOCKET, OPTION_BUF_LOCK, 0);
    }
    return fd;
}

int sockets_listen(struct rdt_addr *local)
{
    union name name;
    socklen_t len = name_of(&name, local);
    const int fd = open_socket(&name);

    if (fd < 0)
        return -1;
    if (!set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1) || bind(fd, &name.any, len) < 0 ||
        listen(fd, BACKLOG) < 0 || getsockname(fd, &name.any, &len) < 0)
        return fail(fd);
    local->port = ntohs(rdt_addr_is_v4(local) ? name.v4.sin_port : name.v6.sin6_port);
    return fd;
}

int sockets_accept(int listener_fd)
{
    return accept4(listener_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

int sockets_connect(const struct rdt_addr *target, uint64_t timeout_ns)
{
    union name name;
    const socklen_t len = name_of(&name, target);
    const int fd = open_socket(&name);

    if (fd < 0)
        return -1;
    if (!set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, (int)(timeout_ns / MILLISECOND_NS)) ||
        (connect(fd, &name.any, len) < 0 && errno != EINPROGRESS))
        return fail(fd);
    return fd;
}

int sockets_connect_error(int fd)
{
    int error = 0;
    socklen_t len = sizeof error;

    /* The timeout would also end a connection whose target has merely stopped reading. */
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) < 0 ||
        !set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, 0))
        return errno;
    return error;
}

static void set_intake(int fd, struct intake *intake, uint32_t buffer_bytes)
{
    *intake = (struct intake){.buffer_bytes = buffer_bytes};
    set_option(fd, SOL_SOCKET, SO_RCVBUF, (int)buffer_bytes);
    set_option(fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, 2 * (int)buffer_bytes);
}

static bool is_on_loopback(int fd)
{
    union name name = {.v6 = {.sin6_family = AF_UNSPEC}};
    socklen_t len = sizeof name;

    if (getpeername(fd, &name.any, &len) < 0)
        return false;
    if (name.any.sa_family == AF_INET)
        return ntohl(name.v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    const struct in6_addr *ip = &name.v6.sin6_addr;

    return IN6_IS_ADDR_LOOPBACK(ip) ||
           (IN6_IS_ADDR_V4MAPPED(ip) && ip->s6_addr[V4_OFFSET] == IN_LOOPBACKNET);
}

/* A program on a different machine needs a window for its round trip, which the kernel finds. */
void sockets_limit_intake(int fd, struct intake *intake)
{
    if (is_on_loopback(fd))
        set_intake(fd, intake, INTAKE_FIRST_BYTES);
}

void sockets_on_read(int fd, struct intake *intake, uint32_t len, uint64_t now_ns)
{
    if (now_ns >= intake->interval_end_ns) {
        intake->interval_bytes = 0;
        intake->interval_end_ns = now_ns + INTAKE_INTERVAL_NS;
    }
    intake->interval_bytes += len;
    if (intake->buffer_bytes > 0 && intake->buffer_bytes < INTAKE_MAX_BYTES &&
        intake->interval_bytes >= (uint64_t)INTAKE_BUFFERS * intake->buffer_bytes)
        set_intake(fd, intake, 2 * intake->buffer_bytes);
}

void sockets_probe(int fd)
{
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, PROBE_INTERVAL_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, PROBE_INTERVAL_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, PROBE_COUNT);
}

bool sockets_has_unread(int fd)
{
    int len = 0;

    return ioctl(fd, FIONREAD, &len) == 0 && len > 0;
}

bool sockets_has_unacked(int fd)
{
    int len = 0;

    return ioctl(fd, TIOCOUTQ, &len) == 0 && len > 0;
}

void sockets_finish(int fd)
{
    set_reset_on_close(fd, false);
    close(fd);
}
