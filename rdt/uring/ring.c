/* SPDX-License-Identifier: MIT */
/*
 * The io_uring: set-up with what this kernel offers, a multishot recvmsg into its own buffer ring,
 * and waiting.
 *
 * It is opened disabled and enabled by its first enter, because SINGLE_ISSUER ties it to the thread
 * that enables it: a program may open it in one thread and hand it to another.
 *
 * DESIGN: a thread that sleeps in io_uring_enter with requests pending counts as waiting for I/O,
 * and the receive is always pending.  Since Linux 6.15 a flag turns that off.  Without the flag, a
 * quiet ring sleeps in ppoll, which costs two more system calls, so a busy ring does not.
 *
 * DESIGN: another event loop polls an epoll set of what the requests wait for.  Deferred work does
 * not always wake a thread that sleeps on the ring's own descriptor, and many kernels signal a
 * registered eventfd late or not at all.  The socket joins the set at the first ring_arm, so the
 * set does not slow other programs down.
 */
#include "generation.h"
#include "port.h"

#include <assert.h>
#include <errno.h>
#include <liburing.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { BUFFER_GROUP = 0, CANCEL_LOOKS = 100, CANCEL_NS = 1000000 };

enum {
    /* IORING_FEAT_NO_IOWAIT and IORING_ENTER_NO_IOWAIT, which older headers lack. */
    FEATURE_NO_IOWAIT = 1 << 17,
    ENTER_NO_IOWAIT = 1 << 7,
    /* A ring is busy if it has so many completions in a period. */
    BUSY_COMPLETIONS = 200,
    BUSY_PERIOD_NS = 100000000,
    SECOND_NS = 1000000000,
};

/* What a completion is about: user_data is this in the upper half, an index in the lower. */
enum tag { TAG_RECEIVE, TAG_SEND, TAG_WAKE, TAG_WATCH };

static const uint64_t timeout_max_ns = 3600ull * 1000 * 1000 * 1000;

static_assert(sizeof(struct io_uring_recvmsg_out) == sizeof(struct port_head),
              "the kernel's head is ours");
static_assert(offsetof(struct io_uring_recvmsg_out, payloadlen) ==
                  offsetof(struct port_head, payloadlen),
              "the kernel's head is ours");

struct watch {
    int fd;
    bool armed;
    bool is_closed;
};

struct ring {
    struct port port;
    struct io_uring io;
    unsigned generation;
    bool io_is_open;
    bool disabled;                     /* until the thread that will use it comes along */
    struct io_uring_buf_ring *buffers; /* those the kernel may fill */
    size_t buffers_bytes;
    struct msghdr receive_shape; /* lives as long as the multishot receive */
    int socket_fd;
    int wake_fd;
    bool receiving;
    bool wake_armed;
    uint64_t wake_count; /* where the kernel puts what it reads from wake_fd */
    struct watch watches[PORT_WATCHES_MAX];
    uint32_t watch_count;
    uint32_t sends_pending;
    uint32_t ring_interest, wake_interest, socket_interest; /* their events in the epoll set */
    uint64_t period_end_ns;
    uint32_t period_completions;
    bool was_busy; /* in the period before this one */
};

static struct ring *ring_of(struct port *p)
{
    return (struct ring *)(void *)p;
}

static uint64_t tag_of(enum tag tag, uint32_t index)
{
    return (uint64_t)tag << 32 | index;
}

/* ---------- requests ---------- */

/* Requests can be queued before the ring is enabled, but not submitted. */
static int enable(struct ring *r)
{
    if (!r->disabled)
        return 0;
    /* By hand: liburing 2.3 declares io_uring_enable_rings but does not export it. */
    if (syscall(__NR_io_uring_register, r->io.ring_fd, IORING_REGISTER_ENABLE_RINGS, NULL, 0) < 0)
        return -errno;
    r->disabled = false;
    return 0;
}

/* Room for one request; submits what is queued when there is none.  NULL: the ring is broken. */
static struct io_uring_sqe *request(struct ring *r)
{
    struct io_uring_sqe *sqe = io_uring_get_sqe(&r->io);

    if (!sqe && enable(r) == 0 && io_uring_submit(&r->io) >= 0)
        sqe = io_uring_get_sqe(&r->io);
    return sqe;
}

static bool ring_receive(struct port *p)
{
    struct ring *r = ring_of(p);
    struct io_uring_sqe *sqe = request(r);

    if (!sqe)
        return false;
    io_uring_prep_recvmsg_multishot(sqe, r->socket_fd, &r->receive_shape, 0);
    sqe->flags |= IOSQE_BUFFER_SELECT;
    sqe->buf_group = BUFFER_GROUP;
    io_uring_sqe_set_data64(sqe, tag_of(TAG_RECEIVE, 0));
    r->receiving = true;
    return true;
}

static bool ring_send(struct port *p, uint32_t index, const struct msghdr *message, bool patient)
{
    struct ring *r = ring_of(p);
    struct io_uring_sqe *sqe = request(r);

    if (!sqe)
        return false;
    io_uring_prep_sendmsg(sqe, r->socket_fd, message, patient ? 0 : MSG_DONTWAIT);
    io_uring_sqe_set_data64(sqe, tag_of(TAG_SEND, index));
    r->sends_pending++;
    return true;
}

static void arm_wake(struct ring *r)
{
    struct io_uring_sqe *sqe = r->wake_armed ? NULL : request(r);

    if (!sqe)
        return;
    io_uring_prep_read(sqe, r->wake_fd, &r->wake_count, sizeof r->wake_count, 0);
    io_uring_sqe_set_data64(sqe, tag_of(TAG_WAKE, 0));
    r->wake_armed = true;
}

static void arm_watches(struct ring *r)
{
    for (uint32_t i = 0; i < r->watch_count; i++) {
        struct io_uring_sqe *sqe = r->watches[i].armed ? NULL : request(r);

        if (!sqe)
            continue;
        io_uring_prep_poll_add(sqe, r->watches[i].fd, POLLIN);
        io_uring_sqe_set_data64(sqe, tag_of(TAG_WATCH, i));
        r->watches[i].armed = true;
    }
}

/* What cannot be waited for is refused as epoll does it. */
static int ring_watch(struct port *p, int fd)
{
    struct ring *r = ring_of(p);
    struct stat stat;

    if (fstat(fd, &stat) < 0)
        return -errno;
    if (S_ISREG(stat.st_mode) || S_ISDIR(stat.st_mode))
        return -EPERM;
    assert(r->watch_count < PORT_WATCHES_MAX);
    const int err = port_add_epoll_watch(p->fd, fd);

    /* Other errors concern files that only the ring can poll, such as /dev/null. */
    if (err == -ENOMEM || err == -ENOSPC)
        return err;
    r->watches[r->watch_count++] = (struct watch){.fd = fd};
    return 0;
}

static void ring_give_back(struct port *p, uint32_t buffer)
{
    struct ring *r = ring_of(p);

    assert(buffer < p->buffer_count);
    io_uring_buf_ring_add(r->buffers, port_buffer(p, buffer), PORT_BUFFER_BYTES,
                          (unsigned short)buffer, io_uring_buf_ring_mask(p->buffer_count), 0);
    io_uring_buf_ring_advance(r->buffers, 1);
}

/* ---------- completions ---------- */

static uint64_t read_clock(clockid_t clock)
{
    struct timespec t;

    clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * SECOND_NS + (uint64_t)t.tv_nsec;
}

/* Starts a new period if one is due, and returns whether the ring is busy. */
static bool review_load(struct ring *r)
{
    const uint64_t now_ns = read_clock(CLOCK_MONOTONIC_COARSE);

    if (now_ns >= r->period_end_ns) {
        r->was_busy = r->period_completions >= BUSY_COMPLETIONS;
        r->period_completions = 0;
        r->period_end_ns = now_ns + BUSY_PERIOD_NS;
    }
    return r->was_busy || r->period_completions >= BUSY_COMPLETIONS;
}

/* Submits and waits.  liburing 2.3 has no call that passes further flags to the kernel. */
static int wait_in_ring(struct ring *r, unsigned completions, uint64_t timeout_ns, unsigned flags)
{
    const struct __kernel_timespec timeout = {(long long)(timeout_ns / SECOND_NS),
                                              (long long)(timeout_ns % SECOND_NS)};
    const struct io_uring_getevents_arg arg = {.ts = (uintptr_t)&timeout};
    struct io_uring_sq *queue = &r->io.sq;

    queue->sqe_head = queue->sqe_tail;
    __atomic_store_n(queue->ktail, queue->sqe_tail, __ATOMIC_RELEASE);
    flags |= IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG;
    const long submitted = syscall(__NR_io_uring_enter, r->io.ring_fd, io_uring_sq_ready(&r->io),
                                   completions, flags, &arg, sizeof arg);

    return submitted < 0 ? -errno : 0;
}

/* Polls what the requests wait for, and returns as ppoll does.  The ring's own descriptor is of no
 * use here, because the completions of the sends keep it readable. */
static int poll_sources(const struct ring *r, uint64_t timeout_ns)
{
    const struct timespec timeout = {(time_t)(timeout_ns / SECOND_NS),
                                     (long)(timeout_ns % SECOND_NS)};
    struct pollfd sources[2 + PORT_WATCHES_MAX];
    nfds_t count = 0;

    sources[count++] = (struct pollfd){.fd = r->wake_fd, .events = POLLIN};
    if (r->receiving)
        sources[count++] = (struct pollfd){.fd = r->socket_fd, .events = POLLIN};
    for (uint32_t i = 0; i < r->watch_count; i++)
        if (!r->watches[i].is_closed)
            sources[count++] = (struct pollfd){.fd = r->watches[i].fd, .events = POLLIN};
    return ppoll(sources, count, &timeout, NULL);
}

static int wait_in_poll(struct ring *r, unsigned completions, uint64_t timeout_ns)
{
    const uint64_t end_ns = read_clock(CLOCK_MONOTONIC) + timeout_ns;
    const int err = io_uring_submit_and_get_events(&r->io);
    const unsigned ready = io_uring_cq_ready(&r->io);

    if (err < 0 || ready >= completions)
        return err;
    /* A send that finds the socket full really waits for I/O.  And without deferred work, the
     * kernel could empty a source before the poll sees it; that is Linux 6.0, which counts no such
     * wait. */
    if (r->sends_pending > ready || !(r->io.flags & IORING_SETUP_DEFER_TASKRUN))
        return wait_in_ring(r, completions, timeout_ns, 0);
    const int polled = poll_sources(r, timeout_ns);

    if (polled == 0 || (polled < 0 && errno == EINTR))
        return 0;
    const uint64_t now_ns = read_clock(CLOCK_MONOTONIC);

    /* This normally returns at once.  It keeps a source that completes nothing from spinning. */
    return wait_in_ring(r, completions, now_ns < end_ns ? end_ns - now_ns : 0, 0);
}

/* The traffic may have just ended, so only the start of a long sleep is spent in the ring. */
static int wait_while_busy(struct ring *r, unsigned completions, uint64_t timeout_ns)
{
    if (timeout_ns <= BUSY_PERIOD_NS)
        return wait_in_ring(r, completions, timeout_ns, 0);
    const uint64_t start_ns = read_clock(CLOCK_MONOTONIC);
    const int err = wait_in_ring(r, completions, BUSY_PERIOD_NS, 0);

    if ((err && err != -ETIME) || io_uring_cq_ready(&r->io) >= completions)
        return err;
    const uint64_t slept_ns = read_clock(CLOCK_MONOTONIC) - start_ns;
    const bool was_signalled = slept_ns < BUSY_PERIOD_NS; /* a call that submits hides EINTR */

    if (was_signalled || slept_ns >= timeout_ns)
        return 0;
    return wait_in_poll(r, completions, timeout_ns - slept_ns);
}

static int ring_enter(struct port *p, unsigned completions, uint64_t timeout_ns)
{
    struct ring *r = ring_of(p);
    int err = enable(r);

    if (err)
        return err;
    arm_wake(r);
    arm_watches(r);
    if (timeout_ns > timeout_max_ns)
        timeout_ns = timeout_max_ns;
    if (completions == 0)
        err = io_uring_submit_and_get_events(&r->io);
    else if (r->io.features & FEATURE_NO_IOWAIT)
        err = wait_in_ring(r, completions, timeout_ns, ENTER_NO_IOWAIT);
    else if (review_load(r))
        err = wait_while_busy(r, completions, timeout_ns);
    else
        err = wait_in_poll(r, completions, timeout_ns);
    /* EBUSY and EAGAIN: completions have to be taken first, or memory is short for a moment. */
    if (err >= 0 || err == -ETIME || err == -EINTR || err == -EAGAIN || err == -EBUSY)
        return 0;
    return err;
}

static bool ring_has_work(struct port *p)
{
    const unsigned wants_enter = IORING_SQ_TASKRUN | IORING_SQ_CQ_OVERFLOW;
    const struct ring *r = ring_of(p);

    return io_uring_sq_ready(&r->io) > 0 || io_uring_cq_ready(&r->io) > 0 ||
           (__atomic_load_n(r->io.sq.kflags, __ATOMIC_RELAXED) & wants_enter) != 0;
}

/* Changes the events of `fd` in the epoll set.  Without events it leaves the set, which would still
 * report its errors.  false: see errno. */
static bool set_interest(struct ring *r, int fd, uint32_t *current, uint32_t wanted)
{
    struct epoll_event event = {.events = wanted, .data.u64 = 0};

    if (wanted == *current)
        return true;
    const int change = wanted ? EPOLL_CTL_MOD : EPOLL_CTL_DEL;

    if (epoll_ctl(r->port.fd, *current ? change : EPOLL_CTL_ADD, fd, &event) < 0)
        return false;
    *current = wanted;
    return true;
}

static void renew_epoll_watches(const struct ring *r)
{
    enum { EVENTS_MAX = PORT_WATCHES_MAX + 3 }; /* with the ring, the wake and the socket */
    struct epoll_event events[EVENTS_MAX];
    const int count = epoll_wait(r->port.fd, events, EVENTS_MAX, 0);

    for (int i = 0; i < count; i++)
        port_renew_epoll_watch(r->port.fd, &events[i]);
}

static bool update_epoll_set(struct ring *r)
{
    const uint32_t socket_events = (r->receiving ? EPOLLIN : 0) | (r->sends_pending ? EPOLLOUT : 0);

    if (r->watch_count > 0)
        renew_epoll_watches(r);
    return set_interest(r, r->io.ring_fd, &r->ring_interest, EPOLLIN) &&
           set_interest(r, r->wake_fd, &r->wake_interest, EPOLLIN) &&
           set_interest(r, r->socket_fd, &r->socket_interest, socket_events);
}

/* IORING_SQ_TASKRUN can stay set with nothing to run, which would keep an idle loop busy.  The
 * epoll set is level-triggered, so it also reports work that is already waiting. */
static bool ring_arm(struct port *p)
{
    struct ring *r = ring_of(p);

    arm_wake(r);
    arm_watches(r);
    return update_epoll_set(r) && io_uring_sq_ready(&r->io) == 0;
}

static struct port_done read_completion(struct ring *r, const struct io_uring_cqe *cqe)
{
    const uint32_t index = (uint32_t)cqe->user_data;
    struct port_done done = {.kind = PORT_WOKEN, .result = cqe->res};

    switch ((enum tag)(cqe->user_data >> 32)) {
    case TAG_RECEIVE:
        done.kind = PORT_RECEIVED;
        done.index = cqe->flags >> IORING_CQE_BUFFER_SHIFT;
        done.has_buffer = (cqe->flags & IORING_CQE_F_BUFFER) != 0;
        done.more = (cqe->flags & IORING_CQE_F_MORE) != 0;
        r->receiving = done.more;
        break;
    case TAG_SEND:
        done.kind = PORT_SENT;
        done.index = index;
        r->sends_pending--;
        break;
    case TAG_WAKE:
        r->wake_armed = false;
        break;
    case TAG_WATCH:
        r->watches[index].armed = cqe->res < 0; /* closed: it wakes nobody any more */
        r->watches[index].is_closed = cqe->res < 0;
        break;
    }
    return done;
}

static unsigned ring_reap(struct port *p, struct port_done *out, unsigned max)
{
    struct ring *r = ring_of(p);
    struct io_uring_cqe *cqe;
    unsigned head;
    unsigned count = 0;

    io_uring_for_each_cqe(&r->io, head, cqe)
    {
        if (count == max)
            break;
        out[count++] = read_completion(r, cqe);
    }
    io_uring_cq_advance(&r->io, count);
    r->period_completions += count;
    return count;
}

/* ---------- open and close ---------- */

/* From what suits us best down to what every kernel with multishot recvmsg (6.0) has. */
static int open_io(struct ring *r, unsigned submissions, unsigned completions)
{
    static const unsigned tries[] = {
        IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_TASKRUN_FLAG |
            IORING_SETUP_R_DISABLED,
        IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_R_DISABLED,
        IORING_SETUP_R_DISABLED,
    };
    int err = -EINVAL;

    for (size_t i = 0; i < sizeof tries / sizeof tries[0] && err == -EINVAL; i++) {
        struct io_uring_params params = {
            .flags = tries[i] | IORING_SETUP_SUBMIT_ALL | IORING_SETUP_CQSIZE,
            .cq_entries = completions,
        };

        err = io_uring_queue_init_params(submissions, &r->io, &params);
    }
    r->io_is_open = err == 0;
    return err;
}

/* Multishot recvmsg has no number of its own; the opcode came with the same kernel. */
static int try_for_multishot(struct ring *r)
{
    struct io_uring_probe *probe = io_uring_get_probe_ring(&r->io);
    bool is_there = probe && io_uring_opcode_supported(probe, IORING_OP_SEND_ZC);

    io_uring_free_probe(probe);
    return is_there ? 0 : -EINVAL;
}

/* A filter may let a ring be made and forbid its use: the kernel itself would say EBADFD. */
static int try_to_enter(const struct ring *r)
{
    if (syscall(__NR_io_uring_enter, r->io.ring_fd, 0, 0, 0, NULL, 0) == 0 || errno == EBADFD)
        return 0;
    return -errno;
}

static int open_buffers(struct ring *r, uint32_t count)
{
    struct io_uring_buf_reg registration = {.ring_entries = count, .bgid = BUFFER_GROUP};
    void *buffers;

    r->buffers_bytes = count * sizeof(struct io_uring_buf);
    buffers =
        mmap(NULL, r->buffers_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (buffers == MAP_FAILED)
        return -ENOMEM;
    r->buffers = buffers;
    registration.ring_addr = (uint64_t)(uintptr_t)r->buffers;
    io_uring_buf_ring_init(r->buffers);
    for (uint32_t id = 0; id < count; id++)
        ring_give_back(&r->port, id);
    return io_uring_register_buf_ring(&r->io, &registration, 0);
}

/* The kernel takes a ring apart at its leisure, and with it the receive that holds the socket: its
 * port would stay taken for a while. */
static void end_receive(struct ring *r)
{
    struct io_uring_sqe *sqe = r->receiving && !r->disabled ? request(r) : NULL;
    struct port_done done;

    if (!sqe)
        return;
    io_uring_prep_cancel64(sqe, tag_of(TAG_RECEIVE, 0), 0);
    io_uring_sqe_set_data64(sqe, tag_of(TAG_WAKE, 0));
    for (int i = 0; i < CANCEL_LOOKS && r->receiving; i++) {
        if (ring_enter(&r->port, 1, CANCEL_NS) < 0)
            return;
        while (ring_reap(&r->port, &done, 1) > 0)
            continue;
    }
}

static void ring_close(struct port *p)
{
    struct ring *r = ring_of(p);

    if (r->io_is_open) {
        if (!generation_is_past(r->generation)) /* a child shares the queues with its parent */
            end_receive(r);
        io_uring_queue_exit(&r->io);
    }
    if (p->fd >= 0)
        close(p->fd);
    if (r->buffers)
        munmap(r->buffers, r->buffers_bytes);
    port_fini(p);
    free(r);
}

static const struct port_ops ring_ops = {
    .close = ring_close,
    .give_back = ring_give_back,
    .receive = ring_receive,
    .send = ring_send,
    .watch = ring_watch,
    .enter = ring_enter,
    .has_work = ring_has_work,
    .arm = ring_arm,
    .reap = ring_reap,
};

int ring_open(struct port **out, const struct port_config *config)
{
    /* Besides sends: receive, wake and watches, each at most once in the queue. */
    const unsigned requests = config->sends + PORT_WATCHES_MAX + 2;
    struct ring *r = calloc(1, sizeof *r);
    int err;

    if (!r)
        return -ENOMEM;
    r->socket_fd = config->socket_fd;
    r->wake_fd = config->wake_fd;
    r->generation = generation_current();
    r->disabled = true;
    r->receive_shape.msg_namelen = PORT_NAME_MAX;
    r->receive_shape.msg_controllen = PORT_CONTROL_MAX;
    r->port.fd = epoll_create1(EPOLL_CLOEXEC);
    err = r->port.fd < 0 ? -errno : port_init(&r->port, &ring_ops, config->buffer_count);
    if (!err)
        err = open_io(r, requests, 2 * (requests + config->buffer_count));
    if (!err)
        err = try_to_enter(r);
    if (!err)
        err = try_for_multishot(r);
    if (!err)
        err = open_buffers(r, config->buffer_count);
    if (err) {
        ring_close(&r->port);
        return err;
    }
    r->port.receives_unasked = !(r->io.flags & IORING_SETUP_DEFER_TASKRUN);
    *out = &r->port;
    return 0;
}
