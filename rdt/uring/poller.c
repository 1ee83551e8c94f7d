/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: an io_uring's requests and completions made of ordinary calls, for systems that refuse
 * one.  A train is sent at once, by one sendmsg; what has come is taken by one recvmmsg, a GRO
 * train a message.  epoll is level-triggered, so an event that is not acted upon is told again:
 * nothing can be missed, and what nobody wants (a receive that is paused) is not asked for, or no
 * sleep would last.  Who spins asks the socket itself, and epoll only now and then; until a first
 * sleep epoll does not even know the socket, which makes deliveries cheaper.
 *
 * `free` is a stack of message headers, each with a free buffer: recvmmsg takes them from the top,
 * and the buffer that came back last, warm in the cache, is filled first.
 */
#include "port.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Headers older than Linux 5.11 lack the number, but the kernel that runs us may be newer. */
#if defined(SYS_epoll_pwait2)
#define NR_EPOLL_PWAIT2 SYS_epoll_pwait2
#elif defined(__LP64__) && (defined(__x86_64__) || defined(__aarch64__))
#define NR_EPOLL_PWAIT2 441
#else
#define NR_EPOLL_PWAIT2 (-1) /* fails with ENOSYS */
#endif

enum {
    LOOK_EVERY = 16,                   /* questions whether there is work */
    BATCH_MAX = 64,                    /* of one recvmmsg */
    EVENTS_MAX = PORT_WATCHES_MAX + 2, /* of one look: socket, wake, watched descriptors */
};

enum source { SOURCE_SOCKET, SOURCE_WAKE };

static const uint64_t timeout_max_ns = 3600ull * 1000 * 1000 * 1000;

struct request {
    const struct msghdr *message;
    uint32_t index;
    bool patient;
};

struct poller {
    struct port port;
    int epoll_fd;
    int socket_fd;
    int wake_fd;
    bool no_pwait2;    /* older systems, and filters that do not know it */
    bool is_known;     /* the socket, to epoll */
    uint32_t interest; /* what epoll tells of it */
    uint32_t questions;
    unsigned batch; /* messages that the next receive asks for */
    bool was_full;  /* the last one got as many */
    bool receiving;
    bool asked;    /* the socket for datagrams, since the last enter */
    bool readable; /* the socket, as far as known */
    bool writable;
    bool woken;

    struct request *waiting; /* for room in the socket, in their order */
    uint32_t waiting_count;
    uint32_t waiting_max;
    bool all_left;          /* of what was sent since the last enter */
    struct mmsghdr *free;   /* from `used` on */
    struct iovec *payloads; /* of all buffers: what the headers point to */
    uint32_t used;
    struct port_done *done;
    uint32_t done_count;
    uint32_t done_max;
};

static struct poller *poller_of(struct port *p)
{
    return (struct poller *)(void *)p;
}

static void complete(struct poller *p, struct port_done done)
{
    assert(p->done_count < p->done_max);
    p->done[p->done_count++] = done;
}

/* ---------- send ---------- */

/* false: it is patient, and there is no room. */
static bool try_to_send(struct poller *p, const struct request *request)
{
    const ssize_t n = sendmsg(p->socket_fd, request->message, MSG_DONTWAIT);

    if (n < 0 && errno == EAGAIN) {
        p->writable = false;
        if (request->patient)
            return false;
    }
    p->all_left = p->all_left && n >= 0;
    complete(p, (struct port_done){
                    .kind = PORT_SENT, .index = request->index, .result = n < 0 ? -errno : (int)n});
    return true;
}

/* What need not wait leaves at once: nobody gains by its coming later. */
static bool poller_send(struct port *port, uint32_t index, const struct msghdr *message,
                        bool patient)
{
    struct poller *p = poller_of(port);
    const struct request request = {message, index, patient};

    if (!patient)
        return try_to_send(p, &request);
    assert(p->waiting_count < p->waiting_max);
    p->waiting[p->waiting_count++] = request;
    return true;
}

static void send_waiting(struct poller *p)
{
    uint32_t sent = 0;

    while (sent < p->waiting_count && try_to_send(p, &p->waiting[sent]))
        sent++;
    p->waiting_count -= sent;
    memmove(p->waiting, p->waiting + sent, p->waiting_count * sizeof *p->waiting);
}

/* ---------- receive ---------- */

static void poller_give_back(struct port *port, uint32_t buffer)
{
    struct poller *p = poller_of(port);
    uint8_t *memory = port_buffer(port, buffer);

    assert(p->used > 0);
    p->free[--p->used].msg_hdr = (struct msghdr){
        .msg_name = memory + sizeof(struct port_head),
        .msg_namelen = PORT_NAME_MAX,
        .msg_iov = &p->payloads[buffer],
        .msg_iovlen = 1,
        .msg_control = memory + sizeof(struct port_head) + PORT_NAME_MAX,
        .msg_controllen = PORT_CONTROL_MAX,
    };
}

static bool poller_receive(struct port *port)
{
    poller_of(port)->receiving = true;
    return true;
}

/* The message leaves the stack of free ones: its buffer is full. */
static void take_message(struct poller *p)
{
    const struct mmsghdr *got = &p->free[p->used++];
    const uint32_t buffer = (uint32_t)(got->msg_hdr.msg_iov - p->payloads);
    const struct port_head head = {
        .namelen = got->msg_hdr.msg_namelen,
        .controllen = (uint32_t)got->msg_hdr.msg_controllen,
        .payloadlen = got->msg_len,
        .flags = (uint32_t)got->msg_hdr.msg_flags,
    };

    memcpy(port_buffer(&p->port, buffer), &head, sizeof head);
    complete(p,
             (struct port_done){.kind = PORT_RECEIVED,
                                .index = buffer,
                                .result = PORT_BUFFER_BYTES - PORT_PAYLOAD_MAX + (int)got->msg_len,
                                .has_buffer = true,
                                .more = true});
}

static void end_receive(struct poller *p, int error)
{
    p->receiving = false;
    complete(p, (struct port_done){.kind = PORT_RECEIVED, .result = -error});
}

/* recvmmsg looks for one message more than there are, so it is asked for as many as came last time;
 * when two full batches follow each other there are more than that. */
static void learn_batch(struct poller *p, int wanted, int n)
{
    if (n > 0 && n < wanted)
        p->batch = (unsigned)n;
    else if (n == wanted && p->was_full && p->batch < BATCH_MAX)
        p->batch *= 2;
    p->was_full = n == wanted;
    p->readable = n == wanted && wanted > 1; /* epoll tells of more behind one */
}

static void receive(struct poller *p)
{
    const uint32_t left = p->port.buffer_count - p->used;
    const unsigned wanted = left < p->batch ? left : p->batch;
    int n = recvmmsg(p->socket_fd, p->free + p->used, wanted, MSG_DONTWAIT, NULL);

    learn_batch(p, (int)wanted, n);
    if (n < 0 && errno != EAGAIN && errno != EINTR)
        end_receive(p, errno);
    for (int i = 0; i < n; i++)
        take_message(p);
    if (p->used == p->port.buffer_count) /* and there may be more */
        end_receive(p, ENOBUFS);
}

/* ---------- wait ---------- */

static int wait_for_events(struct poller *p, struct epoll_event *events, uint64_t timeout_ns)
{
    const struct timespec timeout = {(time_t)(timeout_ns / 1000000000),
                                     (long)(timeout_ns % 1000000000)};
    struct pollfd whole = {.fd = p->epoll_fd, .events = POLLIN};

    if (timeout_ns > 0 && !p->no_pwait2) {
        /* glibc has no wrapper before 2.35.  The kernel's timespec has 64-bit fields everywhere. */
        const int64_t wide[2] = {timeout.tv_sec, timeout.tv_nsec};
        int n = (int)syscall(NR_EPOLL_PWAIT2, p->epoll_fd, events, EVENTS_MAX, wide, NULL, 0ul);

        if (n >= 0 || (errno != ENOSYS && errno != EPERM))
            return n;
        p->no_pwait2 = true;
    }
    /* ppoll is as old as it is exact. */
    if (timeout_ns > 0 && ppoll(&whole, 1, &timeout, NULL) <= 0)
        return 0;
    return epoll_wait(p->epoll_fd, events, EVENTS_MAX, 0);
}

static void on_event(struct poller *p, const struct epoll_event *event)
{
    uint64_t count;

    if (port_renew_epoll_watch(p->epoll_fd, event)) {
        p->woken = true;
        return;
    }
    switch ((enum source)event->data.u64) {
    case SOURCE_SOCKET:
        p->readable = p->readable || (event->events & (EPOLLIN | EPOLLERR)) != 0;
        p->writable = p->writable || (event->events & (EPOLLOUT | EPOLLERR)) != 0;
        break;
    case SOURCE_WAKE:
        p->woken = read(p->wake_fd, &count, sizeof count) > 0 || p->woken;
        break;
    }
}

static int set_interest(struct poller *p)
{
    const uint32_t wanted =
        (p->receiving ? (uint32_t)EPOLLIN : 0) | (p->waiting_count > 0 ? (uint32_t)EPOLLOUT : 0);
    const int action = p->is_known ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;
    struct epoll_event event = {.events = wanted, .data.u64 = SOURCE_SOCKET};

    if (wanted == p->interest)
        return 0;
    if (epoll_ctl(p->epoll_fd, action, p->socket_fd, &event) < 0)
        return -errno;
    p->is_known = true;
    p->interest = wanted;
    return 0;
}

/* Asks what has happened, for at most so long.  0 or a negative errno. */
static int look(struct poller *p, uint64_t timeout_ns)
{
    struct epoll_event events[EVENTS_MAX];
    int n = timeout_ns > 0 || p->waiting_count > 0 ? set_interest(p) : 0;

    if (n < 0)
        return n;
    n = wait_for_events(p, events, timeout_ns < timeout_max_ns ? timeout_ns : timeout_max_ns);
    if (n < 0)
        return errno == EINTR ? 0 : -errno;
    for (int i = 0; i < n; i++)
        on_event(p, &events[i]);
    return 0;
}

static bool has_event(const struct poller *p)
{
    return p->woken || (p->readable && p->receiving) || (p->writable && p->waiting_count > 0);
}

static int poller_enter(struct port *port, unsigned completions, uint64_t timeout_ns)
{
    struct poller *p = poller_of(port);
    int err = 0;

    if (completions == 0 && !p->asked)
        p->readable = true; /* perhaps: the receive finds out */
    p->asked = false;
    if (p->all_left && !has_event(p) && p->done_count < completions)
        err = look(p, timeout_ns);
    else if (p->waiting_count > 0)
        err = look(p, 0);
    if (p->writable && p->waiting_count > 0)
        send_waiting(p);
    if (p->readable && p->receiving)
        receive(p);
    if (p->woken)
        complete(p, (struct port_done){.kind = PORT_WOKEN});
    p->woken = false;
    p->all_left = true;
    return err;
}

static bool poller_has_work(struct port *port)
{
    struct poller *p = poller_of(port);

    if (p->done_count > 0 || has_event(p))
        return true;
    p->asked = p->receiving;
    if (p->receiving)
        receive(p);
    if (p->done_count > 0)
        return true;
    if (p->questions++ % LOOK_EVERY > 0 && p->waiting_count == 0)
        return false;
    return look(p, 0) < 0 || has_event(p); /* an error is for poller_enter to tell */
}

static bool poller_arm(struct port *port)
{
    struct poller *p = poller_of(port);

    p->questions = 0; /* the next one also clears a wake */
    return set_interest(p) == 0 && p->done_count == 0 && !has_event(p);
}

static unsigned poller_reap(struct port *port, struct port_done *out, unsigned max)
{
    struct poller *p = poller_of(port);
    const unsigned count = p->done_count < max ? p->done_count : max;

    memcpy(out, p->done, count * sizeof *out);
    p->done_count -= count;
    memmove(p->done, p->done + count, p->done_count * sizeof *p->done);
    return count;
}

/* ---------- open and close ---------- */

static int add(struct poller *p, int fd, uint32_t events, enum source source)
{
    struct epoll_event event = {.events = events, .data.u64 = source};

    return epoll_ctl(p->epoll_fd, EPOLL_CTL_ADD, fd, &event) < 0 ? -errno : 0;
}

static int poller_watch(struct port *port, int fd)
{
    return port_add_epoll_watch(poller_of(port)->epoll_fd, fd);
}

static void poller_close(struct port *port)
{
    struct poller *p = poller_of(port);

    if (p->epoll_fd >= 0)
        close(p->epoll_fd);
    free(p->waiting);
    free(p->free);
    free(p->payloads);
    free(p->done);
    port_fini(port);
    free(p);
}

static const struct port_ops poller_ops = {
    .close = poller_close,
    .give_back = poller_give_back,
    .receive = poller_receive,
    .send = poller_send,
    .watch = poller_watch,
    .enter = poller_enter,
    .has_work = poller_has_work,
    .arm = poller_arm,
    .reap = poller_reap,
};

static int take_memory(struct poller *p, const struct port_config *config)
{
    const uint32_t buffers = config->buffer_count;
    int err = port_init(&p->port, &poller_ops, buffers);

    /* Every send and buffer, the end of a receive, and a wake. */
    p->done_max = config->sends + buffers + 2;
    p->waiting_max = config->sends;
    p->waiting = calloc(config->sends, sizeof *p->waiting);
    p->free = calloc(buffers, sizeof *p->free);
    p->payloads = calloc(buffers, sizeof *p->payloads);
    p->done = calloc(p->done_max, sizeof *p->done);
    if (err || !p->waiting || !p->free || !p->payloads || !p->done)
        return -ENOMEM;
    p->used = buffers;
    for (uint32_t id = buffers; id-- > 0;) {
        p->payloads[id].iov_base = port_buffer(&p->port, id) + PORT_BUFFER_BYTES - PORT_PAYLOAD_MAX;
        p->payloads[id].iov_len = PORT_PAYLOAD_MAX;
        poller_give_back(&p->port, id);
    }
    return 0;
}

int poller_open(struct port **out, const struct port_config *config)
{
    struct poller *p = calloc(1, sizeof *p);
    int err;

    if (!p)
        return -ENOMEM;
    p->socket_fd = config->socket_fd;
    p->wake_fd = config->wake_fd;
    p->epoll_fd = -1;
    p->all_left = true;
    p->batch = 1;
    err = take_memory(p, config);
    if (!err) {
        p->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
        err = p->epoll_fd < 0 ? -errno : 0;
    }
    if (!err)
        err = add(p, p->wake_fd, EPOLLIN, SOURCE_WAKE);
    if (err) {
        poller_close(&p->port);
        return err;
    }
    p->port.fd = p->epoll_fd;
    *out = &p->port;
    return 0;
}
