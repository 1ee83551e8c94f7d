/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_H
#define RDT_URING_H

/*
 * The driver: one UDP socket, one io_uring, one thread.  A client of rdt.h like any other, and what
 * most programs want: open an endpoint, open a driver, call rdt_uring_turn in a loop.
 *
 * Receives by one multishot recvmsg into its own buffer ring with UDP_GRO, sends trains with
 * UDP_SEGMENT, submits once a turn.  Runs as an ordinary user.
 *
 * Where the system refuses an io_uring - an old kernel, sysctl kernel.io_uring_disabled, the
 * seccomp profile of a container, no lockable memory - the same driver runs on epoll, sendmsg and
 * recvmmsg, with UDP_SEGMENT and UDP_GRO all the same.  Nothing else changes for the program; the
 * statistics say which it is.  A build without liburing refuses io_uring with ENOPKG.
 *
 * In the child of a fork, calls on an inherited driver return RDT_EFORKED or do nothing, and
 * rdt_uring_free does not affect the parent.  Only a driver on epoll can move to the child, and the
 * parent must then make no further call on it.
 */

#include <rdt/rdt.h>

#ifdef __cplusplus
extern "C" {
#endif

enum rdt_uring_backend {
    RDT_BACKEND_AUTO, /* io_uring; epoll where the system refuses it, and for `spin` */
    RDT_BACKEND_IO_URING,
    RDT_BACKEND_EPOLL,
};

struct rdt_uring_config {
    size_t size;              /* sizeof(struct rdt_uring_config) */
    struct rdt_addr bind;     /* all zero: any address (IPv4 and IPv6), any port; an address of
                                 IPv4, 0.0.0.0 too: IPv4 alone, which saves the kernel work.
                                 Its scope_id, unless 0, is the index of the interface to send on */
    uint32_t receive_buffers; /* 16; a power of two up to 4096; each takes a whole GRO train of
                                 64 KiB */
    uint32_t send_buffers;    /* 16 trains under way, at most 4096 */
    uint32_t socket_bytes;    /* 4 MiB asked for in SO_RCVBUF and SO_SNDBUF */
    bool no_gso;              /* RDT_NO_OFFLOAD=1 in the environment sets both */
    bool no_gro;
    bool spin; /* poll instead of sleeping: the lowest latency, a busy core.  Who never sleeps asks
                  the socket itself, so AUTO takes epoll's system calls then: they are quicker at it
                */
    char *why; /* NULL, or where rdt_uring_open says in one line why it failed, and which setting of
                  the system would help */
    size_t why_cap;
    enum rdt_uring_backend backend;
    bool reuse_port;    /* share `bind` with other drivers, see below */
    const char *impair; /* NULL, or a simulated link for received datagrams: rdt_link_model_load */
    bool icmp_errors;   /* read the socket's error queue, for monitor_peers or outage_ns */
    /* About so many bytes are sent, and received, in one turn.  128 KiB stay in the cache, which
     * suits a loop that does little else.  0: as many as the buffers hold. */
    uint64_t batch_bytes;
};

/*
 * Several endpoints on one port (SO_REUSEPORT), each with a driver and a thread of its own: more
 * cores for those who are connected to.  The kernel deals peers out by a hash of both addresses, so
 * all datagrams of a peer that stays where it is come to one endpoint.
 *
 * - All drivers of the port set reuse_port and belong to one user.  The first may bind to port 0,
 *   the others to what rdt_uring_local says then.
 * - Whenever one of them is opened or closed the kernel deals anew, and peers land on endpoints
 * that do not know them.  So open all before the first peer comes.  With the same
 * rdt_config.reset_key everywhere such a peer is told at once (RDT_CLOSED_RESET) and may connect
 * again; else its connection is dead after dead_ns.
 * - A peer that moves, or that a NAT gives another port, is dealt out again, too: with n endpoints
 *   it lands on another one n - 1 times of n, and its connection is dead after dead_ns.  RESET does
 *   not help it: nobody but the endpoint that knows it can tell that it is the one that moved.
 * - Whoever connects twice from one address and port, as rdt_connect does twice on one driver, has
 *   both connections with the same endpoint.
 */

struct rdt_uring; /* opaque */

/* RDT_ESYS with errno from socket, bind, or what the backend needs; RDT_ENOMEM; RDT_EINVAL: a field
 * is out of range, and `why` says which, or `size` is not set.  Nothing stays open on failure. */
RDT_API int rdt_uring_open(struct rdt_uring **out, const struct rdt_uring_config *config);

/* Waits for what the kernel still holds, then closes the socket and all else. */
RDT_API void rdt_uring_free(struct rdt_uring *u);

/* CLOCK_MONOTONIC in nanoseconds: the `now` for every call of the core. */
RDT_API uint64_t rdt_uring_now(const struct rdt_uring *u);

/* The address the socket is bound to, its port filled in. */
RDT_API struct rdt_addr rdt_uring_local(const struct rdt_uring *u);

/* What the kernel lets the socket hold: the value for rdt_config.receive_buffer_bytes.  So open the
 * driver first, then the endpoint. */
RDT_API uint64_t rdt_uring_receive_buffer(const struct rdt_uring *u);

/*
 * One whole turn: take what arrived, run a due timeout, hand trains to the kernel, submit once and,
 * if `sleep` and nothing is left to do, wait until something arrives, rdt_uring_wake, a watched
 * descriptor, or min(rdt_deadline(ep), until_ns).  Drain rdt_next_event after it: a turn never
 * sleeps when it has taken datagrams in.  Work per turn is bounded.  RDT_ESYS: ring or
 * socket are broken.
 *
 * Take turns whatever else there is to do, one every fifth of the peer's dead_ns: a program that
 * takes none for all of it (2.5 s) is dead to its peer, which ends the connection.
 *
 * A turn that comes late, because the program was busy or was not let run, takes what waits in the
 * socket before it lets a timeout expire.  A loop made of the parts below should do the same: while
 * rdt_uring_next_arrival has something after rdt_uring_wait(u, 0), no peer is silent.
 */
RDT_API int rdt_uring_turn(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t until_ns,
                           bool sleep);

/* Whether a turn would find anything: a datagram, or a deadline that has come.  For a thread with
 * many endpoints: one that this is not true of, and that the program has given nothing since its
 * last turn, needs none.  With an io_uring it costs no system call. */
RDT_API bool rdt_uring_is_due(const struct rdt_uring *u, uint64_t now_ns);

/*
 * Closes a connection as rdt_shutdown does and runs the loop until that is done, so the program may
 * exit afterwards.  Events stay queued, RDT_EV_CLOSED too.  0: the peer acknowledged everything
 * that was queued.  RDT_ABORTED: it did not.  RDT_ETIMEDOUT: unknown; the connection was aborted.
 * RDT_EAGAIN: take the pending RDT_EV_SEGMENT events and call again.  RDT_ECONN, RDT_ESYS.
 */
RDT_API int rdt_uring_close(struct rdt_uring *u, struct rdt_endpoint *ep, struct rdt_conn conn,
                            uint64_t timeout_ns);

/* Resolves "HOST:PORT", "[IPV6]:PORT" or ":PORT" (any address) to at most `cap` addresses and
 * returns their count.  May block.  RDT_EINVAL or RDT_ERESOLVE, explained in `why` unless NULL. */
RDT_API int rdt_resolve(struct rdt_addr *out, size_t cap, const char *text, char *why,
                        size_t why_cap);

/* ---------- inside another event loop ---------- */

/* A descriptor to poll for reading, level-triggered, on the thread that takes the turns.  It
 * belongs to the driver.  When it is readable or the timeout has passed, call
 * rdt_uring_turn(u, ep, 0, false) and take the events. */
RDT_API int rdt_uring_fd(const struct rdt_uring *u);

/* Arms the descriptor and returns how long the loop may sleep, as poll(2) takes it: -1 is no limit.
 * Call it before every sleep, after the last call on the endpoint. */
RDT_API int rdt_uring_timeout_ms(struct rdt_uring *u, const struct rdt_endpoint *ep);

/* ---------- the parts, for loops that put something in between ---------- */

/* The next received datagram (GRO trains come apart here).  Its bytes stay valid until the next
 * call of rdt_uring_next_arrival or rdt_uring_wait.  false: none; bounded per rdt_uring_wait. */
RDT_API bool rdt_uring_next_arrival(struct rdt_uring *u, struct rdt_arrival *out);

/* The same for rdt_input_train: all datagrams that are left of a GRO train, each *segment_len long
 * except the last.  With `impair`, one at a time. */
RDT_API bool rdt_uring_next_train(struct rdt_uring *u, struct rdt_arrival *out,
                                  size_t *segment_len);

/* A free train buffer, or NULL when all are under way (they come back in rdt_uring_wait). */
RDT_API void *rdt_uring_train_buffer(struct rdt_uring *u, size_t *cap);

/* Queues the train that was written to the last rdt_uring_train_buffer.  Sent by the next wait; a
 * body that it has elsewhere (rdt_next_train_lent) has left or is copied when that returns. */
RDT_API void rdt_uring_send_train(struct rdt_uring *u, const struct rdt_train *train);

/* Call it before rdt_uring_wait.  A steady stream then wakes the thread less often, if all of the
 * endpoint's busy connections have long round trips.  Without it, they count as short. */
RDT_API void rdt_uring_adapt(struct rdt_uring *u, const struct rdt_endpoint *ep);

/* Submits, and sleeps until something completes or until_ns (0: does not sleep).  RDT_ESYS. */
RDT_API int rdt_uring_wait(struct rdt_uring *u, uint64_t until_ns);

/* Ends or prevents the next sleep.  The only call allowed from another thread (or a signal
 * handler). */
RDT_API void rdt_uring_wake(struct rdt_uring *u);

/* Sleeps end when fd becomes readable, too (an eventfd, a signalfd).  At most 8.  RDT_ELIMIT;
 * RDT_ESYS: nobody can wait for it (a regular file). */
RDT_API int rdt_uring_watch(struct rdt_uring *u, int fd);

/*
 * What the network and the system do is never an error of a call, but counted here.
 *
 * A train that the kernel refuses is lost like one that a router dropped: the endpoint slows down
 * and repeats it.  That holds for every errno (a firewall's EPERM, no route, an interface that is
 * down or has no room), and passes when its cause does; a peer that stays out of reach is dead
 * after dead_ns.  Two refusals lose nothing: EAGAIN waits until the socket has room; EIO or EINVAL
 * for a train that passes as single datagrams switches UDP_SEGMENT off for good.  EMSGSIZE, a
 * datagram larger than the route's MTU, makes those that follow smaller (rdt_uring_next_narrow).
 * Of ICMP errors only "port unreachable" is looked at, and only with icmp_errors.
 */
struct rdt_uring_stats {
    size_t size;
    uint64_t receive_completions;
    uint64_t datagrams_received;
    uint64_t trains_sent;
    uint64_t datagrams_sent;
    uint64_t send_errors; /* datagrams that the kernel refused, counted as loss */
    uint64_t truncated;   /* received datagrams or trains that were cut off: dropped */
    uint64_t rearmed;     /* the receive ended and was started again */
    uint64_t out_of_buffers;
    uint64_t submits;                /* times that the kernel was asked to send, receive or wait */
    uint64_t receive_buffer_granted; /* what SO_RCVBUF gave, bytes */
    bool gso;                        /* in use now */
    bool gro;
    bool clamped; /* a buffer is smaller than asked for: net.core.rmem_max or wmem_max is lower */
    int last_send_error; /* errno of the newest refusal; 0: none but EMSGSIZE, which is no fault */
    uint64_t buffer_asked; /* socket_bytes */
    uint64_t send_buffer_granted;
    uint64_t send_stalls;           /* the socket was full */
    uint64_t trains_in_pieces;      /* sent as single datagrams */
    uint64_t receive_errors;        /* the receive was started again, a little later */
    enum rdt_uring_backend backend; /* IO_URING or EPOLL: what is in use */
    int io_uring_refused;           /* errno, when RDT_BACKEND_AUTO wanted it in vain; else 0 */
};

RDT_API void rdt_uring_stats(const struct rdt_uring *u, struct rdt_uring_stats *out);

/*
 * Datagrams are never fragmented: DF is set.  The route to `peer` has refused one that was too
 * large for it, and takes datagram_bytes: tell rdt_route_limit.  rdt_uring_turn does that by
 * itself. false: there is nothing to tell.
 */
RDT_API bool rdt_uring_next_narrow(struct rdt_uring *u, struct rdt_addr *peer,
                                   uint32_t *datagram_bytes);

/*
 * With icmp_errors: the next "port unreachable" that came from the host which the datagram was for.
 * out->from is that destination, and the bytes, valid until the next call, are the datagram's
 * first: tell rdt_input_unreachable.  rdt_uring_turn does that by itself; any other loop must call
 * this after each wait until it is false, or no wait sleeps.
 */
RDT_API bool rdt_uring_next_unreachable(struct rdt_uring *u, struct rdt_arrival *out);

/* The largest UDP payload that fits the route to `peer` without fragments, by the kernel's table
 * (1472 for Ethernet, 65507 for loopback); 1452 when the kernel does not say. */
RDT_API uint32_t rdt_uring_route_datagram(const struct rdt_addr *peer);

/* Fills rdt_config.entropy from the system's generator.  RDT_ESYS. */
RDT_API int rdt_uring_entropy(uint8_t entropy[32]);

#ifdef __cplusplus
}
#endif
#endif
