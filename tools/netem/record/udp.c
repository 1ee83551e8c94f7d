/* SPDX-License-Identifier: MIT */
#include "udp.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdalign.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { BUFFER_BYTES = 16 << 20, CONTROL_LEN = 128, V4_OFFSET = 12 };

union name {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static int64_t microseconds(const struct timespec *time)
{
    return (int64_t)time->tv_sec * US_PER_S + time->tv_nsec / 1000;
}

static int64_t clock_us(clockid_t clock)
{
    struct timespec time;

    clock_gettime(clock, &time);
    return microseconds(&time);
}

int64_t udp_now_us(void)
{
    return clock_us(CLOCK_BOOTTIME); /* The peer's time goes on while this machine is suspended. */
}

static union name to_name(const struct udp *udp, const struct rdt_addr *addr)
{
    const bool is_any = memcmp(addr->ip, &in6addr_any, sizeof addr->ip) == 0;
    union name name = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(addr->port)}};

    if (udp->family == AF_INET && (is_any || rdt_addr_is_v4(addr))) {
        name.v4.sin_family = AF_INET;
        memcpy(&name.v4.sin_addr, addr->ip + V4_OFFSET, sizeof name.v4.sin_addr);
    } else {
        name.v6.sin6_scope_id = addr->scope_id;
        memcpy(&name.v6.sin6_addr, addr->ip, sizeof addr->ip);
    }
    return name;
}

static struct rdt_addr from_name(const union name *name)
{
    struct rdt_addr addr = rdt_addr_v4(0, 0, 0, 0, ntohs(name->v6.sin6_port));

    if (name->any.sa_family == AF_INET) {
        memcpy(addr.ip + V4_OFFSET, &name->v4.sin_addr, sizeof name->v4.sin_addr);
    } else {
        addr.scope_id = name->v6.sin6_scope_id;
        memcpy(addr.ip, &name->v6.sin6_addr, sizeof addr.ip);
    }
    return addr;
}

static void set_option(const struct udp *udp, int level, int option, int value)
{
    setsockopt(udp->fd, level, option, &value, sizeof value);
}

bool udp_open(struct udp *udp, struct rdt_addr *local)
{
    const int type = SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC;

    *udp = (struct udp){.fd = socket(AF_INET6, type, 0), .family = AF_INET6};
    if (udp->fd < 0)
        *udp = (struct udp){.fd = socket(AF_INET, type, 0), .family = AF_INET};
    if (udp->fd < 0)
        return false;
    union name name = to_name(udp, local);
    socklen_t len = sizeof name;

    set_option(udp, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    set_option(udp, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1);
    set_option(udp, SOL_SOCKET, SO_TIMESTAMPNS, 1);
    set_option(udp, SOL_SOCKET, SO_RCVBUF, BUFFER_BYTES);
    set_option(udp, SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES);
    if (bind(udp->fd, &name.any, len) < 0 || getsockname(udp->fd, &name.any, &len) < 0) {
        close(udp->fd);
        return false;
    }
    local->port = from_name(&name).port;
    return true;
}

bool udp_send(const struct udp *udp, const struct udp_path *path, const struct packet *packet,
              size_t len)
{
    alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(struct in6_pktinfo))] = {0};
    uint8_t bytes[PACKET_LEN_MAX] = {0};
    union name name = to_name(udp, &path->peer);
    struct iovec piece = {bytes, len};
    struct msghdr message = {
        .msg_name = &name, .msg_namelen = sizeof name, .msg_iov = &piece, .msg_iovlen = 1};

    packet_encode(packet, bytes);
    if (path->has_local_ip) {
        const struct cmsghdr header = {.cmsg_len = CMSG_LEN(sizeof(struct in6_pktinfo)),
                                       .cmsg_level = IPPROTO_IPV6,
                                       .cmsg_type = IPV6_PKTINFO};

        memcpy(control, &header, sizeof header);
        memcpy(control + CMSG_LEN(0), path->local_ip, sizeof path->local_ip);
        message.msg_control = control;
        message.msg_controllen = sizeof control;
    }
    return sendmsg(udp->fd, &message, 0) >= 0 || errno != EAGAIN;
}

/* The kernel's stamp is in wall-clock time, which can be set, so only its age is used. */
static int64_t age_us(const struct cmsghdr *header)
{
    struct timespec stamp;

    memcpy(&stamp, CMSG_DATA(header), sizeof stamp);
    const int64_t age = clock_us(CLOCK_REALTIME) - microseconds(&stamp);

    return age > 0 ? age : 0;
}

bool udp_receive(const struct udp *udp, struct udp_arrival *out)
{
    alignas(struct cmsghdr) uint8_t control[CONTROL_LEN];
    uint8_t bytes[PACKET_LEN_MAX + 1];
    union name name = {.v6 = {0}};
    struct iovec piece = {bytes, sizeof bytes};
    struct msghdr message = {.msg_name = &name,
                             .msg_namelen = sizeof name,
                             .msg_iov = &piece,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    const ssize_t len = recvmsg(udp->fd, &message, 0);
    int64_t waited_us = 0;

    if (len < 0 || !packet_decode(&out->packet, bytes, (size_t)len))
        return false;
    out->len = (size_t)len;
    out->path = (struct udp_path){.peer = from_name(&name)};
    for (struct cmsghdr *at = CMSG_FIRSTHDR(&message); at; at = CMSG_NXTHDR(&message, at)) {
        if (at->cmsg_level == SOL_SOCKET && at->cmsg_type == SCM_TIMESTAMPNS)
            waited_us = age_us(at);
        if (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_PKTINFO) {
            memcpy(out->path.local_ip, CMSG_DATA(at), sizeof out->path.local_ip);
            out->path.has_local_ip = true;
        }
    }
    out->time_us = udp_now_us() - waited_us;
    return true;
}

void udp_wait(const struct udp *udp, int64_t timeout_us)
{
    const struct timespec timeout = {timeout_us / US_PER_S, timeout_us % US_PER_S * 1000};
    struct pollfd watched = {.fd = udp->fd, .events = POLLIN};

    if (timeout_us > 0)
        ppoll(&watched, 1, &timeout, NULL);
}
