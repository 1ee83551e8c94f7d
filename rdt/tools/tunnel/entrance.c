/* SPDX-License-Identifier: MIT */
#include "entrance.h"

#include "log.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { ACCEPT_RETRY_NS = 100000000 }; /* while descriptors are short */

int entrance_open(struct entrance *e, int epoll_fd)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = NULL};

    e->fd = sockets_listen(&e->local);
    if (e->fd < 0)
        return RDT_ESYS;
    if (epoll_ctl(epoll_fd, EPOLL_CTL_ADD, e->fd, &event) == 0)
        return 0;
    entrance_close(e);
    return RDT_ESYS;
}

void entrance_close(struct entrance *e)
{
    close(e->fd);
}

uint64_t entrance_run(struct entrance *e, struct peer *p, uint64_t now_ns)
{
    while (e->has_pending && !(p && p->failure)) {
        if (p && p->stream_count >= PEER_STREAMS_MAX) {
            if (!e->is_exhausted)
                log_failure("further TCP connections must wait: %d are open, which is the maximum",
                            PEER_STREAMS_MAX);
            e->is_exhausted = true;
            break;
        }
        const int fd = sockets_accept(e->fd);

        if (fd >= 0 && p) {
            peer_add(p, e->service, fd);
        } else if (fd >= 0) {
            log_failure("reset a connection to port %u: no connected peer offers its service",
                        e->local.port);
            close(fd);
        } else if (errno == EAGAIN) {
            e->has_pending = e->is_exhausted = false;
        } else if (errno != ECONNABORTED) {
            if (!e->is_exhausted)
                log_failure("further TCP connections must wait: %s", strerror(errno));
            e->is_exhausted = true;
            return now_ns + ACCEPT_RETRY_NS;
        }
    }
    return RDT_FOREVER;
}
