/* SPDX-License-Identifier: MIT */
#include "direct.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    TRAINS_MAX = 4, /* the loop sends more than that at less cost */
    SECOND_NS = 1000000000,
};

static bool send_train(const struct udp_socket *socket, const struct rdt_train *train, void *bytes)
{
    const size_t segments_max = socket->gso ? socket->segments_max : 1;
    struct udp_send send;

    if (train->len > segments_max * train->segment_len)
        return false;
    udp_send_init(&send, socket, train, bytes);
    return sendmsg(socket->fd, &send.header, MSG_DONTWAIT) >= 0;
}

bool direct_send(struct direct *d, struct rdt_endpoint *ep, uint64_t now_ns)
{
    size_t cap;
    void *buffer = sender_buffer(d->sender, &cap);

    assert(buffer);
    assert(d->unsent.len == 0);
    for (int i = 0; i < TRAINS_MAX; i++) {
        struct rdt_train train;

        if (!rdt_next_train(ep, now_ns, buffer, cap, &train))
            return true;
        if (!send_train(d->socket, &train, buffer)) {
            d->unsent = train;
            return false;
        }
    }
    return false;
}

bool direct_wait(const struct direct *d, bool wants_input, uint64_t timeout_ns)
{
    struct pollfd fds[] = {{.fd = d->wake_fd, .events = POLLIN},
                           {.fd = d->socket->fd, .events = POLLIN}};
    long timeout[2] = {0, (long)timeout_ns};

    assert(timeout_ns < SECOND_NS);
    /* Unlike the C library's function, the system call is no cancellation point. */
    syscall(SYS_ppoll, fds, wants_input ? 2L : 1L, timeout, NULL, 0L);
    return fds[0].revents != 0;
}

bool direct_receive(struct direct *d, struct rdt_endpoint *ep, uint64_t now_ns)
{
    alignas(struct cmsghdr) uint8_t control[PORT_CONTROL_MAX];
    union udp_name from;
    struct udp_received meta;
    struct iovec bytes;
    struct msghdr message = {.msg_name = &from,
                             .msg_namelen = sizeof from,
                             .msg_iov = &bytes,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};

    assert(d->unsent.len == 0);
    bytes.iov_base = sender_buffer(d->sender, &bytes.iov_len);
    const ssize_t len = recvmsg(d->socket->fd, &message, MSG_DONTWAIT);

    if (len < 0 && errno != EAGAIN)
        d->socket->has_errors = d->socket->icmp_errors;
    if (len <= 0 || (message.msg_flags & (MSG_TRUNC | MSG_CTRUNC)))
        return false;
    udp_read_control(&meta, d->socket, &message);
    const struct rdt_arrival arrival = {.from = udp_addr_of_name(&from),
                                        .local = meta.local,
                                        .bytes = bytes.iov_base,
                                        .len = (size_t)len,
                                        .ecn = meta.ecn};

    rdt_input_train(ep, &arrival, meta.segment_len ? meta.segment_len : arrival.len, now_ns);
    assert(!rdt_has_segments(ep));
    return true;
}
