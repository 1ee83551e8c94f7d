/* SPDX-License-Identifier: MIT */
#include "port.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

static_assert(sizeof(struct port_head) + PORT_NAME_MAX + PORT_CONTROL_MAX + PORT_PAYLOAD_MAX ==
                  PORT_BUFFER_BYTES,
              "a buffer is head, name, control data and payload");

int port_init(struct port *p, const struct port_ops *ops, uint32_t buffer_count)
{
    assert(buffer_count > 0);
    assert((buffer_count & (buffer_count - 1)) == 0);
    p->ops = ops;
    p->buffer_count = buffer_count;
    return pages_open(&p->pages, (size_t)buffer_count * PORT_BUFFER_BYTES);
}

void port_fini(struct port *p)
{
    pages_close(&p->pages);
    memset(p, 0, sizeof *p);
}

static const uint64_t watch_flag = 1ull << 63;

static int set_epoll_watch(int epoll_fd, int operation, int fd)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT,
                                .data.u64 = watch_flag | (uint32_t)fd};

    return epoll_ctl(epoll_fd, operation, fd, &event) < 0 ? -errno : 0;
}

int port_add_epoll_watch(int epoll_fd, int fd)
{
    const int err = set_epoll_watch(epoll_fd, EPOLL_CTL_ADD, fd);

    return err == -EEXIST ? set_epoll_watch(epoll_fd, EPOLL_CTL_MOD, fd) : err;
}

bool port_renew_epoll_watch(int epoll_fd, const struct epoll_event *event)
{
    if (!(event->data.u64 & watch_flag))
        return false;
    set_epoll_watch(epoll_fd, EPOLL_CTL_MOD, (int)(event->data.u64 & ~watch_flag));
    return true;
}

int port_open(struct port **out, const struct port_config *config, enum rdt_uring_backend backend,
              int *refused)
{
    int err;

    *refused = 0;
    if (backend == RDT_BACKEND_EPOLL)
        return poller_open(out, config);
    err = ring_open(out, config);
    if (!err || backend == RDT_BACKEND_IO_URING)
        return err;
    *refused = -err;
    return poller_open(out, config);
}
