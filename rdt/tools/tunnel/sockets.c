/* SPDX-License-Identifier: MIT */
#include "sockets.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { V4_OFFSET = 12, MILLISECOND_NS = 1000000, BACKLOG = 4096 };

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

void sockets_finish(int fd)
{
    set_reset_on_close(fd, false);
    close(fd);
}
