/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: one turn of the loop enters the port once.  Every fresh send completes within the call
 * that submits it (see sender.c), so a wait asks for one completion more than there are fresh
 * sends: submitting and sleeping is one system call of an io_uring.  Completions are moved out of
 * the port as soon as they are seen, into the sender's free slots and the receiver's queue.
 */
#include "loop.h"

#include "../core/endpoint/busy_rtt.h"
#include "../core/util/sized.h"
#include "carriers.h"
#include "direct.h"
#include "generation.h"
#include "shared_limit.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <rdt/link.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

enum {
    MILLISECOND_NS = 1000000,
    RECEIVE_BUFFERS_DEFAULT = 16,
    RECEIVE_BUFFERS_MAX = 4096,
    SEND_BUFFERS_DEFAULT = 16,
    SEND_BUFFERS_MAX = 4096,
    SOCKET_BYTES_DEFAULT = 4 << 20,
    REAP_MAX = 32,              /* completions at a time */
    LEAVE_ROUNDS = 10,          /* how often rdt_uring_free waits for the kernel ... */
    LEAVE_NS = 10000000,        /* ... and how long each time */
    RECEIVE_PAUSE_NS = 1000000, /* after an error: the next one may come at once */
    ABSENCE_NS = 10000000,      /* so long without a look at the socket, and it may be full */
    TICK_NS = 1000000,          /* a turn that follows so late and does not sleep is a tick */
    TICK_WORK_NS = 4000000,     /* for how long a tick refills the send buffers */
    ABSENCE_WAITS = 1024,       /* so often it is emptied then */
    PROGRAM_WATCHES_MAX = 8,
};

struct rdt_uring {
    atomic_uint generation; /* 0 until a process has claimed the driver */
    unsigned last_user;     /* the generation that last sent or waited; 0: none */
    struct port *port;
    struct udp_socket socket;
    struct sender sender;
    struct receiver receiver;
    struct coalesce coalesce;
    struct rdt_link *link;                 /* NULL: not impaired */
    struct rdt_shared_limit *shared_limit; /* NULL: none */
    struct carriers carriers;
    struct direct direct;
    struct segments_handler on_segments;
    enum rdt_uring_backend backend;
    int refused; /* errno that io_uring was refused with */
    bool spin;
    uint64_t batch_bytes; /* sent in a turn at most */
    uint64_t looked_ns;   /* when the last turn took what had arrived */
    uint64_t behind;      /* bytes that may wait in the socket since an absence */
    bool is_due;          /* the last turn has left something to do, */
    uint64_t due_ns;      /* or has until then */

    int wake_fd;
    bool woken;    /* by rdt_uring_wake or a watched descriptor, and no sleep has ended by it */
    bool has_room; /* the socket, again, since the last wait began */
    struct pollfd wakers[1 + PORT_WATCHES_MAX]; /* wake_fd, then the watched descriptors */
    uint32_t watch_count;
    uint64_t submits;
};

/* ---------- open and free ---------- */

void loop_claim(struct rdt_uring *u)
{
    if (atomic_load_explicit(&u->generation, memory_order_relaxed) == 0)
        atomic_store(&u->generation, generation_current());
}

bool loop_is_inherited(const struct rdt_uring *u)
{
    return generation_is_past(atomic_load_explicit(&u->generation, memory_order_relaxed));
}

static uint32_t or_default(uint32_t value, uint32_t fallback)
{
    return value ? value : fallback;
}

/* `why` says which field is wrong, and what it may be. */
static bool is_valid(const struct rdt_uring_config *c, struct loop_mode mode)
{
    const size_t cap = c->why ? c->why_cap : 0;

    if (c->receive_buffers > RECEIVE_BUFFERS_MAX || (c->receive_buffers & (c->receive_buffers - 1)))
        snprintf(c->why, cap, "receive_buffers is %u; it must be a power of two up to %d",
                 c->receive_buffers, RECEIVE_BUFFERS_MAX);
    else if (c->send_buffers > SEND_BUFFERS_MAX)
        snprintf(c->why, cap, "send_buffers is %u; the maximum is %d", c->send_buffers,
                 SEND_BUFFERS_MAX);
    else if ((unsigned)c->backend > RDT_BACKEND_EPOLL)
        snprintf(c->why, cap, "backend is %u; the maximum is %d", (unsigned)c->backend,
                 RDT_BACKEND_EPOLL);
    else if (!sharing_is_valid(mode))
        snprintf(c->why, cap, "descriptor %d cannot share a port; expected a datagram socket",
                 mode.sharing_fd);
    else if (c->reuse_port && mode.tcp == TCP_MODE_LISTEN)
        snprintf(c->why, cap, "reuse_port cannot be combined with listening on TCP");
    else
        return true;
    return false;
}

/* For networks that drop batches, or deliver them wrongly.  false: explained in `why`. */
static bool read_environment(struct rdt_uring_config *c)
{
    const char *value = secure_getenv("RDT_NO_OFFLOAD");

    if (!value || strcmp(value, "") == 0 || strcmp(value, "0") == 0)
        return true;
    c->no_gso = c->no_gro = true;
    if (strcmp(value, "1") == 0)
        return true;
    snprintf(c->why, c->why ? c->why_cap : 0, "RDT_NO_OFFLOAD is \"%.20s\"; it must be 0 or 1",
             value);
    return false;
}

static int open_port(struct rdt_uring *u, enum rdt_uring_backend backend, uint32_t receive_buffers)
{
    const struct port_config config = {
        .socket_fd = u->socket.fd,
        .wake_fd = u->wake_fd,
        .sends = u->sender.slot_count,
        .buffer_count = receive_buffers,
    };
    int err;

    if (backend == RDT_BACKEND_AUTO && u->spin)
        backend = RDT_BACKEND_EPOLL;
    err = port_open(&u->port, &config, backend, &u->refused);
    if (err) {
        errno = -err;
        return RDT_ESYS;
    }
    u->backend = backend;
    if (backend == RDT_BACKEND_AUTO)
        u->backend = u->refused ? RDT_BACKEND_EPOLL : RDT_BACKEND_IO_URING;
    /* A ring refers to this process's memory.  On epoll, a daemon's child may carry on. */
    if (u->backend == RDT_BACKEND_IO_URING)
        loop_claim(u);
    u->sender.port = u->port;
    u->receiver.port = u->port;
    return 0;
}

/* `what` tells which part failed. */
static int open_parts(struct rdt_uring *u, const struct rdt_uring_config *config,
                      struct loop_mode mode, enum refusal *what)
{
    const uint32_t send_buffers = or_default(config->send_buffers, SEND_BUFFERS_DEFAULT);
    const uint32_t receive_buffers = or_default(config->receive_buffers, RECEIVE_BUFFERS_DEFAULT);
    const struct udp_socket_config socket_config = {
        .bind = config->bind,
        .socket_bytes = or_default(config->socket_bytes, SOCKET_BYTES_DEFAULT),
        .gro = !config->no_gro,
        .gso = !config->no_gso,
        .reuse_port = config->reuse_port,
        .is_unbound = mode.sharing == SHARING_SECONDARY,
        .icmp_errors = config->icmp_errors || mode.sharing == SHARING_PRIMARY,
    };
    int err = sender_open(&u->sender, &u->socket, send_buffers);

    if (!err)
        err = receiver_open(&u->receiver, &u->socket, receive_buffers);
    u->receiver.batch_bytes = config->batch_bytes;
    *what = REFUSAL_MEMORY;
    if (err)
        return err;
    err = carriers_open(&u->carriers, &socket_config, mode, what);
    if (err)
        return err;
    u->wake_fd = eventfd(0, EFD_CLOEXEC);
    if (u->wake_fd < 0)
        return RDT_ESYS;
    u->wakers[0] = (struct pollfd){.fd = u->wake_fd, .events = POLLIN};
    u->direct = (struct direct){.socket = &u->socket, .sender = &u->sender, .wake_fd = u->wake_fd};
    coalesce_init(&u->coalesce, u->socket.receive_bytes);
    *what = config->backend == RDT_BACKEND_IO_URING ? REFUSAL_RING : REFUSAL_EPOLL;
    err = open_port(u, config->backend, receive_buffers);
    if (!err && u->carriers.sharing.fd >= 0)
        err = rdt_uring_watch(u, u->carriers.sharing.fd);
    return err || !u->carriers.tcp ? err : rdt_uring_watch(u, tcp_fd(u->carriers.tcp));
}

static int open_link(struct rdt_uring *u, const struct rdt_link_config *config,
                     struct rdt_link_model *model)
{
    const int err = rdt_link_open(&u->link, config, 0);

    return err ? err : rdt_link_follow(u->link, config, model, 0, loop_now());
}

int loop_open(struct rdt_uring **out, const struct rdt_uring_config *config, struct loop_mode mode)
{
    struct rdt_uring_config own = {.size = 0};
    enum refusal what = REFUSAL_MEMORY;
    struct rdt_link_config link;
    struct rdt_link_model *model = NULL;
    struct rdt_shared_limit *shared_limit;
    struct rdt_uring *u;
    int err = RDT_ENOMEM;
    int saved;

    assert(out);
    assert(config);
    if (!sized_read(&own, sizeof own, config))
        return sized_reject("rdt_uring_config", own.why, own.why_cap);
    if (!is_valid(&own, mode) || !read_environment(&own) ||
        !shared_limit_open(&shared_limit, own.why, own.why_cap))
        return RDT_EINVAL;
    if (own.impair && rdt_link_model_load(&model, &link, own.impair, own.why, own.why_cap)) {
        shared_limit_close(shared_limit);
        return RDT_EINVAL;
    }
    u = calloc(1, sizeof *u);
    if (u) {
        u->spin = own.spin;
        u->batch_bytes = own.batch_bytes ? own.batch_bytes : UINT64_MAX;
        u->socket.fd = -1;
        u->wake_fd = -1;
        carriers_init(&u->carriers, &u->socket, &u->sender, &u->receiver, &u->coalesce);
        err = own.impair ? open_link(u, &link, model) : 0;
        u->shared_limit = shared_limit;
        if (!err)
            err = open_parts(u, &own, mode, &what);
    } else {
        shared_limit_close(shared_limit);
    }
    saved = errno;
    rdt_link_model_free(model);
    if (err == 0) {
        *out = u;
        return 0;
    }
    if (own.why)
        refusal_explain(own.why, own.why_cap, what, saved, &own.bind);
    rdt_uring_free(u);
    errno = saved;
    return err;
}

int rdt_uring_open(struct rdt_uring **out, const struct rdt_uring_config *config)
{
    return loop_open(out, config, (struct loop_mode){.tcp = TCP_MODE_OFF});
}

int rdt_uring_open_tcp(struct rdt_uring **out, const struct rdt_uring_config *config, bool listen)
{
    return loop_open(out, config,
                     (struct loop_mode){.tcp = listen ? TCP_MODE_LISTEN : TCP_MODE_DIAL});
}

int rdt_uring_open_secondary(struct rdt_uring **out, const struct rdt_uring_config *config, int fd)
{
    return loop_open(out, config,
                     (struct loop_mode){.sharing = SHARING_SECONDARY, .sharing_fd = fd});
}

static int enter(struct rdt_uring *u, unsigned completions, uint64_t timeout_ns);

/* Lets queued trains leave: the last one may tell the peer that the connection is over. */
static void leave(struct rdt_uring *u)
{
    for (int i = 0; i < LEAVE_ROUNDS && !sender_is_idle(&u->sender); i++)
        if (enter(u, or_default(u->sender.fresh, 1), LEAVE_NS))
            return;
}

void rdt_uring_free(struct rdt_uring *u)
{
    if (!u)
        return;
    if (loop_is_inherited(u) || generation_is_past(u->last_user)) {
        u->link = NULL; /* a thread of the parent may have been changing it */
        if (u->carriers.tcp)
            tcp_forget_streams(u->carriers.tcp);
    } else if (u->port) {
        leave(u);
    }
    if (u->port)
        port_close(u->port);
    carriers_close(&u->carriers);
    if (u->wake_fd >= 0)
        close(u->wake_fd);
    receiver_close(&u->receiver);
    sender_close(&u->sender);
    if (u->link)
        rdt_link_free(u->link);
    shared_limit_close(u->shared_limit);
    free(u);
}

/* ---------- small answers ---------- */

uint64_t rdt_uring_now(const struct rdt_uring *u)
{
    (void)u;
    return loop_now();
}

struct rdt_addr rdt_uring_local(const struct rdt_uring *u)
{
    return u->socket.local;
}

uint64_t rdt_uring_receive_buffer(const struct rdt_uring *u)
{
    return 2 * u->socket.receive_bytes; /* it counts its own needs, too, and doubles for them */
}

struct rdt_shared_limit *rdt_uring_shared_limit(const struct rdt_uring *u)
{
    return u->shared_limit;
}

void rdt_uring_stats(const struct rdt_uring *u, struct rdt_uring_stats *out)
{
    const struct rdt_uring_stats now = {
        .size = out->size,
        .receive_completions = u->receiver.stats.completions,
        .datagrams_received = u->receiver.stats.datagrams,
        .trains_sent = u->sender.stats.trains,
        .datagrams_sent = u->sender.stats.datagrams,
        .send_errors = u->sender.stats.errors,
        .truncated = u->receiver.stats.truncated,
        .rearmed = u->receiver.stats.rearmed,
        .out_of_buffers = u->receiver.stats.out_of_buffers,
        .submits = u->submits,
        .receive_buffer_granted = u->socket.receive_bytes,
        .gso = u->socket.gso,
        .gro = u->socket.gro,
        .clamped = u->socket.receive_bytes < u->socket.asked_bytes ||
                   u->socket.send_bytes < u->socket.asked_bytes,
        .last_send_error = u->sender.stats.last_error,
        .buffer_asked = u->socket.asked_bytes,
        .send_buffer_granted = u->socket.send_bytes,
        .send_stalls = u->sender.stats.stalls,
        .trains_in_pieces = u->sender.stats.in_pieces,
        .receive_errors = u->receiver.stats.errors,
        .backend = u->backend,
        .io_uring_refused = u->refused,
    };

    assert(out->size >= sizeof out->size);
    memcpy(out, &now, out->size < sizeof now ? out->size : sizeof now);
}

int loop_network_error(const struct rdt_uring *u)
{
    return u->carriers.has_met_closed_port ? ECONNREFUSED : u->sender.stats.last_error;
}

bool loop_has_closed_stream(const struct rdt_uring *u, const struct rdt_addr *peer)
{
    return u->carriers.tcp && tcp_has_closed_stream(u->carriers.tcp, peer);
}

bool loop_warning(const struct rdt_uring *u, char *why, size_t why_cap)
{
    enum { HARMLESS_DROPS = 16 };
    const struct udp_socket *socket = &u->socket;

    if (socket->receive_bytes >= socket->asked_bytes || udp_drop_count(socket) <= HARMLESS_DROPS)
        return false;
    snprintf(why, why_cap,
             "the socket's receive buffer of %" PRIu64
             " KiB has overflowed, so data had to be sent again; "
             "to enlarge it, run sysctl -w net.core.rmem_max=%" PRIu64,
             socket->receive_bytes / 1024, socket->asked_bytes);
    return true;
}

void rdt_uring_wake(struct rdt_uring *u)
{
    const int saved = errno; /* a signal handler must not change it */
    const uint64_t one = 1;
    ssize_t n;

    if (loop_is_inherited(u))
        return;
    do
        n = write(u->wake_fd, &one, sizeof one);
    while (n < 0 && errno == EINTR);
    errno = saved;
}

int rdt_uring_wake_fd(const struct rdt_uring *u)
{
    return u->wake_fd;
}

int rdt_uring_watch(struct rdt_uring *u, int fd)
{
    const uint32_t own_count =
        (u->carriers.tcp ? 1u : 0u) + (u->carriers.sharing.fd >= 0 ? 1u : 0u);
    int err;

    if (loop_is_inherited(u))
        return RDT_EFORKED;
    if (u->watch_count == PROGRAM_WATCHES_MAX + own_count)
        return RDT_ELIMIT;
    err = port_watch(u->port, fd);
    if (err) {
        errno = -err;
        return RDT_ESYS;
    }
    u->wakers[++u->watch_count] = (struct pollfd){.fd = fd, .events = POLLIN};
    return 0;
}

int rdt_uring_allow_tcp(struct rdt_uring *u, const struct rdt_addr *peer)
{
    if (loop_is_inherited(u))
        return RDT_EFORKED;
    return u->carriers.tcp ? tcp_allow(u->carriers.tcp, peer, rdt_uring_now(u)) : RDT_EINVAL;
}

int rdt_uring_prefer_tcp(struct rdt_uring *u, const struct rdt_addr *peer)
{
    if (loop_is_inherited(u))
        return RDT_EFORKED;
    return u->carriers.tcp ? tcp_prefer(u->carriers.tcp, peer) : RDT_EINVAL;
}

void rdt_uring_path(const struct rdt_uring *u, const struct rdt_addr *peer, struct rdt_path *out)
{
    *out = (struct rdt_path){.remote = *peer};
    if (u->carriers.tcp)
        tcp_path(u->carriers.tcp, peer, out);
}

/* ---------- send and receive ---------- */

void *rdt_uring_train_buffer(struct rdt_uring *u, size_t *cap)
{
    if (loop_is_inherited(u))
        return NULL;
    return carriers_train_buffer(&u->carriers, cap);
}

void rdt_uring_send_train(struct rdt_uring *u, const struct rdt_train *train)
{
    if (loop_is_inherited(u))
        return;
    u->last_user = generation_current();
    carriers_send_train(&u->carriers, train);
}

bool rdt_uring_next_narrow(struct rdt_uring *u, struct rdt_addr *peer, uint32_t *datagram_bytes)
{
    if (loop_is_inherited(u))
        return false;
    return carriers_next_narrow(&u->carriers, peer, datagram_bytes);
}

bool rdt_uring_next_unreachable(struct rdt_uring *u, struct rdt_arrival *out)
{
    if (loop_is_inherited(u))
        return false;
    return carriers_next_unreachable(&u->carriers, out);
}

static bool next_from_socket(struct rdt_uring *u, struct rdt_arrival *out)
{
    const struct open_train *train = carriers_find_datagrams(&u->carriers);

    if (!train)
        return false;
    *out = train->rest;
    if (out->len > train->segment_len)
        out->len = train->segment_len;
    carriers_consume(&u->carriers, out->len);
    return true;
}

bool rdt_uring_next_arrival(struct rdt_uring *u, struct rdt_arrival *out)
{
    uint64_t now;

    if (loop_is_inherited(u))
        return false;
    if (!u->link)
        return next_from_socket(u, out);
    now = rdt_uring_now(u);
    while (next_from_socket(u, out))
        rdt_link_put(u->link, out, now);
    return rdt_link_next(u->link, now, out);
}

bool rdt_uring_next_train(struct rdt_uring *u, struct rdt_arrival *out, size_t *segment_len)
{
    if (loop_is_inherited(u))
        return false;
    if (u->link) {
        if (!rdt_uring_next_arrival(u, out))
            return false;
        *segment_len = out->len;
        return true;
    }
    const struct open_train *train = carriers_find_datagrams(&u->carriers);

    if (!train)
        return false;
    *out = train->rest;
    *segment_len = train->segment_len;
    carriers_consume(&u->carriers, out->len);
    return true;
}

/* The earlier of until_ns and the time at which the simulated link delivers. */
static uint64_t until_link(const struct rdt_uring *u, uint64_t until_ns)
{
    const uint64_t due_ns = u->link ? rdt_link_deadline(u->link) : RDT_FOREVER;

    return due_ns < until_ns ? due_ns : until_ns;
}

/* ---------- wait ---------- */

static void on_done(struct rdt_uring *u, const struct port_done *done)
{
    bool was_stalled;

    if (done->result < 0 && done->result != -ENOBUFS && done->result != -EAGAIN)
        u->socket.has_errors = u->socket.icmp_errors;
    switch (done->kind) {
    case PORT_RECEIVED:
        receiver_on_received(&u->receiver, done);
        break;
    case PORT_SENT:
        was_stalled = u->sender.stalled > 0;
        sender_on_sent(&u->sender, done->index, done->result);
        u->has_room = u->has_room || (was_stalled && u->sender.stalled == 0);
        break;
    case PORT_WOKEN:
        u->woken = true;
        break;
    }
}

static void reap(struct rdt_uring *u)
{
    struct port_done done[REAP_MAX];
    unsigned count;

    do {
        count = port_reap(u->port, done, REAP_MAX);
        for (unsigned i = 0; i < count; i++)
            on_done(u, &done[i]);
    } while (count == REAP_MAX);
}

static int enter(struct rdt_uring *u, unsigned completions, uint64_t timeout_ns)
{
    int err = port_enter(u->port, completions, timeout_ns);

    u->submits++;
    u->sender.fresh = 0;
    if (!err)
        reap(u);
    sender_keep(&u->sender);
    if (err)
        errno = -err;
    return err ? RDT_ESYS : 0;
}

static bool has_come(const struct rdt_uring *u)
{
    return u->woken || u->has_room || u->socket.has_errors || carriers_has_input(&u->carriers);
}

/* An io_uring is watched in its shared memory: no system call until there is something to get. */
static int spin_until(struct rdt_uring *u, uint64_t until_ns)
{
    int err = enter(u, 0, 0);

    while (!err && !has_come(u) && rdt_uring_now(u) < until_ns) {
#if defined(__x86_64__)
        __builtin_ia32_pause();
#endif
        if (port_has_work(u->port))
            err = enter(u, 0, 0);
    }
    return err;
}

/* A short sleep that arrivals do not end; a wake or a watched descriptor does. */
static int collect_arrivals(struct rdt_uring *u, uint64_t timeout_ns)
{
    const uint64_t pause_ns = timeout_ns < u->coalesce.pause_ns ? timeout_ns : u->coalesce.pause_ns;
    const struct timespec pause = {.tv_nsec = (long)pause_ns};
    const int err = u->sender.fresh > 0 ? enter(u, 0, 0) : 0;

    if (err || has_come(u))
        return err;
    if (ppoll(u->wakers, 1 + u->watch_count, &pause, NULL) > 0)
        return enter(u, 1, pause_ns); /* the port reports and clears the cause */
    return enter(u, 0, 0);
}

/* Several queued trains are submitted before the sleep, so that one that finds the socket full is
 * queued again first.  A single train rarely fills a socket, and the pacer or a reply ends the
 * sleep soon. */
static int sleep_until(struct rdt_uring *u, uint64_t now_ns, uint64_t until_ns)
{
    if (u->sender.fresh > 1 || coalesce_is_active(&u->coalesce)) {
        const int err = enter(u, 0, 0);

        now_ns = rdt_uring_now(u);
        if (err || has_come(u) || now_ns >= until_ns)
            return err;
    }
    if (coalesce_on_sleep(&u->coalesce, now_ns) && u->sender.stalled == 0)
        return collect_arrivals(u, until_ns - now_ns);
    return enter(u, u->sender.fresh + 1, until_ns - now_ns);
}

static uint64_t end_of_pause(const struct rdt_uring *u, uint64_t until_ns)
{
    const uint64_t end_ns = rdt_uring_now(u) + RECEIVE_PAUSE_NS;

    return end_ns < until_ns ? end_ns : until_ns;
}

/* While the socket is full, the secondary's parcels stay unread, and would end every sleep at once.
 */
static void pause_if_stalled(const struct rdt_uring *u)
{
    struct pollfd socket = {.fd = u->socket.fd, .events = POLLIN | POLLOUT};

    if (u->carriers.sharing.fd >= 0 && u->sender.stalled > 0)
        poll(&socket, 1, 1);
}

void rdt_uring_adapt(struct rdt_uring *u, const struct rdt_endpoint *ep)
{
    coalesce_set_rtt(&u->coalesce, endpoint_busy_rtt_ns(ep));
}

int rdt_uring_wait(struct rdt_uring *u, uint64_t until_ns)
{
    const bool may_sleep = until_ns > 0;
    uint64_t now;
    int err = 0;

    if (loop_is_inherited(u))
        return RDT_EFORKED;
    u->last_user = generation_current();
    until_ns = until_link(u, until_ns);
    receiver_release(&u->receiver);
    if (u->receiver.paused)
        until_ns = end_of_pause(u, until_ns);
    else
        receiver_arm(&u->receiver);
    u->receiver.paused = false;
    u->has_room = false;
    if (has_come(u))
        until_ns = 0; /* there is something to take already, or was a reason to wake */
    now = until_ns && !u->spin ? rdt_uring_now(u) : 0;
    if (now >= until_ns) {
        if (port_has_work(u->port))
            err = enter(u, 0, 0);
    } else if (u->spin) { /* it looks before it asks for the time */
        err = spin_until(u, until_ns);
    } else {
        pause_if_stalled(u);
        err = sleep_until(u, now, until_ns);
    }
    carriers_on_waited(&u->carriers, u->woken);
    u->woken = u->woken && !may_sleep;
    if (err || u->receiver.fault == 0)
        return err;
    errno = u->receiver.fault;
    return RDT_ESYS;
}

/* ---------- all of it ---------- */

/* false: there is more to send than there are buffers, or than a batch holds. */
static bool send_trains(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t now)
{
    for (uint64_t len = 0;;) {
        size_t cap;
        struct rdt_train train;
        void *buffer = rdt_uring_train_buffer(u, &cap);

        if (!buffer)
            return false;
        if (!rdt_next_train_lent(ep, now, buffer, cap, &train))
            return true;
        rdt_uring_send_train(u, &train);
        len += train.len;
        if (len + train.len > u->batch_bytes) /* the next is probably as long */
            return !rdt_has_output(ep);
    }
}

void loop_set_segments_handler(struct rdt_uring *u, struct segments_handler handler)
{
    u->on_segments = handler;
}

/* Segments lie in the last arrival.  false: the program takes them only after this turn. */
static bool hand_over_segments(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    if (u->on_segments.call && rdt_has_segments(ep))
        u->on_segments.call(u->on_segments.ctx, ep, u->looked_ns);
    return !rdt_has_segments(ep);
}

/* How many bytes there were. */
static size_t take_arrivals(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    struct rdt_arrival arrival;
    const struct open_train *train;
    size_t bytes = 0;

    u->looked_ns = rdt_uring_now(u);
    while (!u->link && hand_over_segments(u, ep) &&
           (train = carriers_find_datagrams(&u->carriers)) != NULL) {
        const size_t len = rdt_input_train(ep, &train->rest, train->segment_len, u->looked_ns);

        carriers_consume(&u->carriers, len);
        bytes += len;
    }
    while (u->link && hand_over_segments(u, ep) && rdt_uring_next_arrival(u, &arrival)) {
        bytes += arrival.len;
        rdt_input(ep, &arrival, u->looked_ns);
    }
    while (rdt_uring_next_unreachable(u, &arrival)) {
        rdt_input_unreachable(ep, &arrival.from, arrival.bytes, arrival.len, u->looked_ns);
        u->is_due = true;
    }
    return bytes;
}

/*
 * A program that was busy elsewhere, or was not let run, finds its timers expired and what would
 * have stopped them in the socket: that is looked at first, or peers would be taken for dead that
 * have been talking all the time.  No more than a socket can hold: others may send without end.
 * There may be more behind what is of no use, an empty datagram.
 */
static int catch_up(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    for (int i = 0; i < ABSENCE_WAITS && u->behind > 0; i++) {
        const uint64_t completions = u->receiver.stats.completions;
        int err = rdt_uring_wait(u, 0);
        size_t bytes;

        if (err)
            return err;
        bytes = take_arrivals(u, ep);
        u->behind -= bytes < u->behind ? bytes : u->behind;
        if (rdt_has_segments(ep))
            return 0; /* they are the program's first */
        if (u->receiver.stats.completions == completions)
            break;
    }
    u->behind = 0;
    return 0;
}

int loop_send(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t *until_ns)
{
    uint64_t now = rdt_uring_now(u);
    struct rdt_addr peer;
    uint32_t datagram_bytes;
    int err = 0;

    assert(!rdt_has_segments(ep)); /* the kernel would get their buffer back */
    if (u->direct.unsent.len > 0) {
        u->socket.has_errors = u->socket.icmp_errors; /* the first try may have met one */
        rdt_uring_send_train(u, &u->direct.unsent);
        u->direct.unsent.len = 0;
    }
    while (rdt_uring_next_narrow(u, &peer, &datagram_bytes)) {
        rdt_route_limit(ep, &peer, datagram_bytes);
        sharing_report_narrow(&u->carriers.sharing, &peer, datagram_bytes);
    }
    if (now >= rdt_deadline(ep)) {
        if (u->looked_ns && now - u->looked_ns > ABSENCE_NS)
            u->behind = 2 * u->socket.receive_bytes;
        if (u->behind > 0) {
            u->is_due = true; /* should this be all */
            err = catch_up(u, ep);
            if (err || rdt_has_segments(ep))
                return err;
            now = u->looked_ns;
        }
        rdt_on_timeout(ep, now);
        *until_ns = 0; /* it may have made events */
    }
    if (u->carriers.sharing.role == SHARING_PRIMARY)
        carriers_send_for_secondary(&u->carriers);
    u->is_due = !send_trains(u, ep, now) && u->sender.stalled == 0 &&
                u->carriers.sharing.unsent.kind == PARCEL_NONE;
    if (u->is_due)
        *until_ns = 0;
    rdt_uring_adapt(u, ep);
    const uint64_t trim_ns = rdt_trim(ep, now);

    u->due_ns = rdt_deadline(ep);
    if (trim_ns < u->due_ns)
        u->due_ns = trim_ns;
    if (u->carriers.sharing.unsent.kind !=
        PARCEL_NONE) /* nothing reports space in the local socket */
        u->due_ns = now + MILLISECOND_NS;
    if (u->due_ns < *until_ns)
        *until_ns = u->due_ns;
    return 0;
}

int loop_return_bodies(struct rdt_uring *u, uint64_t *until_ns)
{
    if (u->sender.lent == 0)
        return 0;
    const bool was_stalled = u->sender.stalled > 0;
    const int err = enter(u, 0, 0);

    if (was_stalled && u->sender.stalled == 0) /* the wait would not learn of the room */
        *until_ns = 0;
    return err;
}

struct direct *loop_direct(struct rdt_uring *u)
{
    const bool is_plain = !u->carriers.tcp && u->carriers.sharing.role == SHARING_NONE &&
                          !u->link && !u->spin && !u->port->receives_unasked;
    const bool is_idle = sender_is_idle(&u->sender) && u->direct.unsent.len == 0 && !has_come(u);

    return is_plain && is_idle ? &u->direct : NULL;
}

bool loop_receive(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    const bool has_received = take_arrivals(u, ep) > 0;

    if (has_received || u->has_room)
        u->is_due = true; /* perhaps: an answer, or what had no room */
    return has_received;
}

static int iterate(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t until_ns)
{
    int err = loop_send(u, ep, &until_ns);

    if (err || rdt_has_segments(ep))
        return err;
    err = rdt_uring_wait(u, until_ns);
    if (!err)
        loop_receive(u, ep);
    return err;
}

/* The next turn is far off, so this one empties the socket first, and then sends all that is due
 * even if that is more than the send buffers hold. */
static int tick(struct rdt_uring *u, struct rdt_endpoint *ep)
{
    const uint64_t end_ns = rdt_uring_now(u) + TICK_WORK_NS;
    int err;

    u->is_due = true;
    u->behind = 2 * u->socket.receive_bytes;
    err = catch_up(u, ep);
    while (!err && !rdt_has_segments(ep)) {
        err = iterate(u, ep, 0);
        if (!rdt_has_output(ep) || u->sender.stalled > 0 || rdt_uring_now(u) >= end_ns)
            break;
    }
    return err;
}

int rdt_uring_turn(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t until_ns, bool sleep)
{
    if (loop_is_inherited(u))
        return RDT_EFORKED;
    assert(!rdt_has_segments(ep));
    if (sleep && until_ns > 0)
        return iterate(u, ep, until_ns);
    return u->looked_ns && rdt_uring_now(u) - u->looked_ns >= TICK_NS ? tick(u, ep)
                                                                      : iterate(u, ep, 0);
}

/* An io_uring stops watching a descriptor from its report until the next submission. */
static bool is_readable(int fd)
{
    return fd >= 0 && poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) > 0;
}

bool rdt_uring_is_due(const struct rdt_uring *u, uint64_t now_ns)
{
    if (loop_is_inherited(u))
        return true;
    return u->is_due || now_ns >= until_link(u, u->due_ns) || carriers_has_input(&u->carriers) ||
           !u->receiver.armed || port_has_work(u->port) ||
           (u->carriers.tcp && is_readable(tcp_fd(u->carriers.tcp))) ||
           is_readable(u->carriers.sharing.fd);
}

int rdt_uring_close(struct rdt_uring *u, struct rdt_endpoint *ep, struct rdt_conn conn,
                    uint64_t timeout_ns)
{
    const uint64_t until_ns = loop_deadline(rdt_uring_now(u), timeout_ns);
    int status;

    if (loop_is_inherited(u))
        return RDT_EFORKED;
    rdt_shutdown(ep, conn, rdt_uring_now(u)); /* it may be closing already */
    while ((status = rdt_close_status(ep, conn)) == RDT_EAGAIN && !rdt_has_segments(ep)) {
        const bool is_late = rdt_uring_now(u) >= until_ns;
        int err;

        if (is_late)
            rdt_abort(ep, conn, rdt_uring_now(u));
        err = rdt_uring_turn(u, ep, until_ns, true);
        if (err || is_late)
            return err ? err : RDT_ETIMEDOUT;
    }
    return status;
}

/* ---------- inside another event loop ---------- */

int rdt_uring_fd(const struct rdt_uring *u)
{
    return u->port->fd;
}

/* Arms the descriptor, so that a socket that is not being read does not end the pause. */
static int arm_for_pause(struct rdt_uring *u, int pause_ms)
{
    port_arm(u->port);
    return pause_ms;
}

int rdt_uring_timeout_ms(struct rdt_uring *u, const struct rdt_endpoint *ep)
{
    if (loop_is_inherited(u))
        return 0; /* the turn that follows reports it */
    const uint64_t now = rdt_uring_now(u);
    const uint64_t deadline = until_link(u, rdt_deadline(ep));
    uint64_t ms;

    if (u->carriers.sharing.unsent.kind != PARCEL_NONE)
        return arm_for_pause(u, 1);
    if (u->is_due || now >= deadline || rdt_has_events(ep) || carriers_has_input(&u->carriers) ||
        (rdt_has_output(ep) && u->sender.stalled == 0))
        return 0;
    if (u->receiver.paused)
        return arm_for_pause(u, RECEIVE_PAUSE_NS / MILLISECOND_NS);
    if (!u->receiver.armed || !port_arm(u->port))
        return 0;
    if (deadline == RDT_FOREVER)
        return -1;
    ms = (deadline - now - 1) / MILLISECOND_NS + 1;
    return ms < INT_MAX ? (int)ms : INT_MAX;
}
