/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_PORT_H
#define RDT_URING_PORT_H

/*
 * The kernel's side of the driver, as requests that are queued and completions that are taken: an
 * io_uring (ring.c) or, where the system refuses one, epoll with sendmsg and recvmmsg (poller.c).
 * Owns the receive buffers.  Knows nothing of datagrams.
 */

#include "pages.h"

#include <rdt/uring.h>
#include <sys/epoll.h>
#include <sys/socket.h>

enum {
    PORT_NAME_MAX = 48, /* so that the payload, behind the head, is 64-byte aligned */
    PORT_CONTROL_MAX = 128,
    PORT_PAYLOAD_MAX = 65536,
    PORT_BUFFER_BYTES = 192 + PORT_PAYLOAD_MAX,
    PORT_WATCHES_MAX = 10, /* eight for the program, one for TCP and one for a shared port */
};

/* What a filled buffer begins with, as io_uring has it.  Name, control data and payload follow,
 * each at the place that its maximum gives it. */
struct port_head {
    uint32_t namelen;
    uint32_t controllen;
    uint32_t payloadlen;
    uint32_t flags; /* MSG_TRUNC, MSG_CTRUNC */
};

enum port_kind {
    PORT_RECEIVED,
    PORT_SENT,
    PORT_WOKEN, /* the wake descriptor, or one that is watched */
};

struct port_done {
    enum port_kind kind;
    uint32_t index;  /* PORT_SENT: the sender's.  PORT_RECEIVED: the buffer, if there is one */
    int result;      /* bytes, or a negative errno */
    bool has_buffer; /* PORT_RECEIVED: it is the caller's until it is given back */
    bool more;       /* PORT_RECEIVED: the receive goes on */
};

struct port_config {
    int socket_fd;
    int wake_fd;           /* an eventfd */
    uint32_t sends;        /* requests under way at most */
    uint32_t buffer_count; /* a power of two */
};

struct port;

struct port_ops {
    void (*close)(struct port *p);
    void (*give_back)(struct port *p, uint32_t buffer);
    bool (*receive)(struct port *p);
    bool (*send)(struct port *p, uint32_t index, const struct msghdr *message, bool patient);
    int (*watch)(struct port *p, int fd);
    int (*enter)(struct port *p, unsigned completions, uint64_t timeout_ns);
    bool (*has_work)(struct port *p);
    bool (*arm)(struct port *p);
    unsigned (*reap)(struct port *p, struct port_done *out, unsigned max);
};

/* What both kinds begin with. */
struct port {
    const struct port_ops *ops;
    struct pages pages;
    uint32_t buffer_count;
    int fd;                /* see port_arm */
    bool receives_unasked; /* the kernel may fill its buffers between the port's calls */
};

/*
 * 0 or a negative errno.  RDT_BACKEND_AUTO: the io_uring if there is one, and why not in *refused
 * (an errno, else 0).  Any thread may open it; the first to call port_enter owns it.
 */
int port_open(struct port **out, const struct port_config *config, enum rdt_uring_backend backend,
              int *refused);

int ring_open(struct port **out, const struct port_config *config);
int poller_open(struct port **out, const struct port_config *config);

/* Maps the buffers.  0 or -ENOMEM.  fini may follow either. */
int port_init(struct port *p, const struct port_ops *ops, uint32_t buffer_count);
void port_fini(struct port *p);

/*
 * Adds a watched descriptor to an epoll set, whose other entries keep their data.u64 below 2^63.
 * Returns 0 or a negative errno.
 *
 * DESIGN: a program may close the descriptor while a copy keeps the file open.  Its entry can then
 * no longer be removed, and would keep the set readable.  So it reports one event at a time, and
 * renewing it fails once the descriptor is closed.
 */
int port_add_epoll_watch(int epoll_fd, int fd);

/* Takes every event of that set.  If it came from a watch, renews the watch and returns true. */
bool port_renew_epoll_watch(int epoll_fd, const struct epoll_event *event);

static inline uint8_t *port_buffer(const struct port *p, uint32_t id)
{
    return p->pages.memory + (size_t)id * PORT_BUFFER_BYTES;
}

/* What the kernel still holds is let go. */
static inline void port_close(struct port *p)
{
    p->ops->close(p);
}

static inline void port_give_back(struct port *p, uint32_t buffer)
{
    p->ops->give_back(p, buffer);
}

/* Receives until a completion says that there is no more.  false: the port is broken. */
static inline bool port_receive(struct port *p)
{
    return p->ops->receive(p);
}

/*
 * Queues a sendmsg; the message stays where it is until its completion, which comes within the next
 * port_enter.  A patient one waits until the socket has room.  false: the port is broken.
 */
static inline bool port_send(struct port *p, uint32_t index, const struct msghdr *message,
                             bool patient)
{
    return p->ops->send(p, index, message, patient);
}

/* Completes as PORT_WOKEN whenever fd is readable.  0 or a negative errno. */
static inline int port_watch(struct port *p, int fd)
{
    return p->ops->watch(p, fd);
}

/*
 * Does what is queued; then waits until `completions` are there, something else happens that the
 * caller should look at, or timeout_ns passed.  0 completions: takes what is ready without waiting.
 * 0 or a negative errno; running out of time and signals are 0.
 */
static inline int port_enter(struct port *p, unsigned completions, uint64_t timeout_ns)
{
    return p->ops->enter(p, completions, timeout_ns);
}

/* Whether port_enter(p, 0, 0) would find or do anything.  Cheap enough to ask without end. */
static inline bool port_has_work(struct port *p)
{
    return p->ops->has_work(p);
}

/* Makes `fd` become readable when there is work.  If it returns false, the caller must not sleep:
 * there is work already, or the kernel refused. */
static inline bool port_arm(struct port *p)
{
    return p->ops->arm(p);
}

/* Takes completions, at most `max` of them: how many. */
static inline unsigned port_reap(struct port *p, struct port_done *out, unsigned max)
{
    return p->ops->reap(p, out, max);
}

#endif
