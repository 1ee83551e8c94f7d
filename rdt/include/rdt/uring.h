/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_H
#define RDT_URING_H

/*
 * The driver connects an endpoint to one UDP socket, with one io_uring and on one thread.  Most
 * programs open an endpoint and a driver, and call rdt_uring_turn in a loop.
 *
 * It receives with one multishot recvmsg and UDP_GRO into its own ring of buffers, sends GSO
 * batches with UDP_SEGMENT, and submits once in each iteration.  It needs no privileges.
 *
 * The system may refuse an io_uring because of an old kernel, the sysctl kernel.io_uring_disabled,
 * a container's seccomp profile or a lack of lockable memory.  The driver then uses epoll, sendmsg
 * and recvmmsg, still with UDP_SEGMENT and UDP_GRO.  Only the statistics show the difference.  A
 * build without liburing refuses io_uring with ENOPKG.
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
    size_t size; /* sizeof(struct rdt_uring_config) */
    /* All zero: any port on all IPv4 and IPv6 addresses.  An IPv4 address, including 0.0.0.0,
     * selects IPv4 alone, which saves the kernel work.  Its scope_id, unless 0, is the index of the
     * interface to send on. */
    struct rdt_addr bind;
    uint32_t receive_buffers; /* 16 GRO batches of 64 KiB; a power of two up to 4096 */
    uint32_t send_buffers;    /* 16 GSO batches in flight; at most 4096 */
    uint32_t socket_bytes;    /* 4 MiB asked for in SO_RCVBUF and SO_SNDBUF */
    bool no_gso;              /* RDT_NO_OFFLOAD=1 in the environment sets both */
    bool no_gro;
    /* Polls instead of sleeping, which gives the lowest latency and occupies a core.
     * RDT_BACKEND_AUTO then uses epoll's system calls, which poll a socket faster. */
    bool spin;
    /* NULL, or a buffer in which rdt_uring_open explains a failure in one line, with any system
     * setting that would help. */
    char *why;
    size_t why_cap;
    enum rdt_uring_backend backend;
    bool reuse_port;    /* share `bind` with other drivers, see below */
    const char *impair; /* NULL, or a simulated link for received datagrams: rdt_link_model_load */
    bool icmp_errors;   /* read the socket's error queue, for monitor_peers or outage_ns */
    /* The approximate limit on the bytes sent, and on those received, in one iteration.  128 KiB
     * stay in the cache, which suits a loop that does little else.  0: as many as the buffers
     * hold. */
    uint64_t batch_bytes;
};

/*
 * A server can use more cores with several endpoints on one port (SO_REUSEPORT), each with its own
 * driver and thread.  The kernel assigns peers by a hash of both addresses, so all datagrams of a
 * peer reach the same endpoint while its address stays the same.
 *
 * - All drivers of the port must set reuse_port and belong to one user. The first may bind to port
 *   0, and the others to the result of rdt_uring_local.
 *
 * - Opening or closing a driver reassigns the peers, so open all before the first peer connects. If
 *   all endpoints have the same rdt_config.reset_key, a reassigned peer gets RDT_CLOSED_RESET at
 *   once and may connect again. Otherwise its connection ends after dead_ns.
 *
 * - A peer that moves, or whose NAT gives it a different port, is reassigned too. With n endpoints,
 *   it reaches a different one with probability (n - 1) / n, and its connection ends after dead_ns.
 *   A RESET cannot help, because only its own endpoint could recognize it.
 *
 * - All connections from one address and port, such as those of one driver, reach the same
 *   endpoint.
 */

struct rdt_uring; /* opaque */

/* RDT_ESYS with errno from socket, bind, or what the backend needs; RDT_ENOMEM; RDT_EINVAL: a field
 * is out of range, and `why` says which, or `size` is not set.  Nothing stays open on failure. */
RDT_API int rdt_uring_open(struct rdt_uring **out, const struct rdt_uring_config *config);

/* Waits until the kernel has returned all buffers, then closes the socket and frees the driver. */
RDT_API void rdt_uring_free(struct rdt_uring *u);

/* CLOCK_MONOTONIC in nanoseconds: the `now` for every call of the core. */
RDT_API uint64_t rdt_uring_now(const struct rdt_uring *u);

/* The address the socket is bound to, its port filled in. */
RDT_API struct rdt_addr rdt_uring_local(const struct rdt_uring *u);

/* The size of the socket's receive buffer, for rdt_config.receive_buffer_bytes.  Open the driver
 * before the endpoint to use it. */
RDT_API uint64_t rdt_uring_receive_buffer(const struct rdt_uring *u);

/* NULL, or the limit in the file that RDT_SHARED_LIMIT names, for rdt_config.shared_limit.  Valid
 * until rdt_uring_free.  rdt/thread.h and rdt/socket.h apply it by themselves. */
RDT_API struct rdt_shared_limit *rdt_uring_shared_limit(const struct rdt_uring *u);

/*
 * Runs one iteration of the loop: it processes received datagrams, runs a timeout that is due, and
 * submits GSO batches to the kernel.  If `sleep` is set and nothing is left to do, it then waits
 * for a datagram, rdt_uring_wake, a watched descriptor, or min(rdt_deadline(ep), until_ns).  It
 * never sleeps after it has processed datagrams, and its work is bounded.  Afterwards, call
 * rdt_next_event until that returns false.  RDT_ESYS: the ring or the socket is broken.
 *
 * Call it at least five times within the peer's dead_ns (2.5 s by default), even while the program
 * is busy.  If there is no call for all of dead_ns, the peer ends the connection.
 *
 * If the call is late, because the program was busy or paused, it reads the socket before it lets a
 * timeout expire.  A loop built from the parts below should do the same: no peer counts as silent
 * while rdt_uring_next_arrival returns datagrams after rdt_uring_wait(u, 0).
 */
RDT_API int rdt_uring_turn(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t until_ns,
                           bool sleep);

/* Whether a datagram has arrived or a deadline has passed.  A thread with many endpoints may skip
 * rdt_uring_turn for one if this is false and the program has made no call on it since its last
 * iteration.  With an io_uring, the check needs no system call. */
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

/* A descriptor to poll for reading, level-triggered, on the thread that calls rdt_uring_turn.  It
 * belongs to the driver.  When it is readable or the timeout has passed, call rdt_uring_turn(u, ep,
 * 0, false) and take the events. */
RDT_API int rdt_uring_fd(const struct rdt_uring *u);

/* Arms the descriptor and returns how long the loop may sleep, as poll(2) takes it: -1 is no limit.
 * Call it before every sleep, after the last call on the endpoint. */
RDT_API int rdt_uring_timeout_ms(struct rdt_uring *u, const struct rdt_endpoint *ep);

/* ---------- the parts of rdt_uring_turn, for custom loops ---------- */

/* Returns the next received datagram, dividing GRO batches.  Its bytes stay valid until the next
 * call of rdt_uring_next_arrival or rdt_uring_wait.  Returns false if there is none, which happens
 * after a bounded number for each rdt_uring_wait. */
RDT_API bool rdt_uring_next_arrival(struct rdt_uring *u, struct rdt_arrival *out);

/* The same for rdt_input_train: all datagrams that are left of a GRO batch, each *segment_len long
 * except the last.  With `impair`, one at a time. */
RDT_API bool rdt_uring_next_train(struct rdt_uring *u, struct rdt_arrival *out,
                                  size_t *segment_len);

/* A free buffer for a GSO batch, or NULL if all are in flight.  rdt_uring_wait frees them. */
RDT_API void *rdt_uring_train_buffer(struct rdt_uring *u, size_t *cap);

/* Queues the batch that was written to the last rdt_uring_train_buffer.  The next rdt_uring_wait
 * sends it.  When that returns, a borrowed body (rdt_next_train_lent) has been sent or copied. */
RDT_API void rdt_uring_send_train(struct rdt_uring *u, const struct rdt_train *train);

/* Call it before rdt_uring_wait.  A steady stream then wakes the thread less often, if all of the
 * endpoint's busy connections have long round trips.  Without it, they count as short. */
RDT_API void rdt_uring_adapt(struct rdt_uring *u, const struct rdt_endpoint *ep);

/* Submits, and sleeps until something completes or until_ns (0: does not sleep).  RDT_ESYS. */
RDT_API int rdt_uring_wait(struct rdt_uring *u, uint64_t until_ns);

/* Ends or prevents the next sleep.  The only call allowed from another thread (or a signal
 * handler). */
RDT_API void rdt_uring_wake(struct rdt_uring *u);

/* The eventfd that rdt_uring_wake adds to.  A different process that is given a copy can wake the
 * loop in the same way.  It belongs to the driver, and only the driver may read it. */
RDT_API int rdt_uring_wake_fd(const struct rdt_uring *u);

/* Also ends a sleep when fd, such as an eventfd or a signalfd, becomes readable.  RDT_ELIMIT: 8
 * descriptors are watched already.  RDT_ESYS: it cannot be polled, like a regular file. */
RDT_API int rdt_uring_watch(struct rdt_uring *u, int fd);

/*
 * Network errors do not fail a call, and are counted here instead.
 *
 * A batch that the kernel refuses counts as lost, so the endpoint slows down and retransmits it.
 * That holds for every errno, such as a firewall's EPERM, a missing route, or an interface that is
 * down or full.  The connection recovers when the cause ends, or is closed after dead_ns.
 *
 * Two refusals lose nothing.  After EAGAIN, the driver waits until the socket has capacity.  After
 * EIO or EINVAL for a batch whose datagrams can be sent singly, it turns UDP_SEGMENT off
 * permanently.  EMSGSIZE, for a datagram larger than the route's MTU, makes later ones smaller
 * (rdt_uring_next_narrow).  The only ICMP error that is used is "port unreachable", and only with
 * icmp_errors.
 */
struct rdt_uring_stats {
    size_t size;
    uint64_t receive_completions;
    uint64_t datagrams_received;
    uint64_t trains_sent;
    uint64_t datagrams_sent;
    uint64_t send_errors; /* datagrams that the kernel refused, counted as loss */
    uint64_t truncated;   /* truncated datagrams or batches, which were dropped */
    uint64_t rearmed;     /* the receive ended and was started again */
    uint64_t out_of_buffers;
    uint64_t submits;                /* times that the kernel was asked to send, receive or wait */
    uint64_t receive_buffer_granted; /* what SO_RCVBUF gave, bytes */
    bool gso;                        /* in use now */
    bool gro;
    bool clamped; /* a buffer is smaller than asked for: net.core.rmem_max or wmem_max is lower */
    int last_send_error;   /* errno of the latest refusal other than EMSGSIZE, or 0 */
    uint64_t buffer_asked; /* socket_bytes */
    uint64_t send_buffer_granted;
    uint64_t send_stalls;           /* the socket was full */
    uint64_t trains_in_pieces;      /* sent as single datagrams */
    uint64_t receive_errors;        /* the receive was started again, a little later */
    enum rdt_uring_backend backend; /* IO_URING or EPOLL: what is in use */
    int io_uring_refused;           /* errno if RDT_BACKEND_AUTO was refused an io_uring, or 0 */
};

RDT_API void rdt_uring_stats(const struct rdt_uring *u, struct rdt_uring_stats *out);

/*
 * The driver sets DF, so datagrams are never fragmented.  Returns true if the route to `peer` has
 * refused one, with the largest size that it accepts in datagram_bytes.  Pass both to
 * rdt_route_limit, as rdt_uring_turn does.
 */
RDT_API bool rdt_uring_next_narrow(struct rdt_uring *u, struct rdt_addr *peer,
                                   uint32_t *datagram_bytes);

/*
 * With icmp_errors: the next "port unreachable" that came from the host which the datagram was for.
 * out->from is that destination, and the bytes, valid until the next call, are the start of the
 * datagram.  Pass them to rdt_input_unreachable, as rdt_uring_turn does.  Any other loop must call
 * this after each wait until it is false, or no wait sleeps.
 */
RDT_API bool rdt_uring_next_unreachable(struct rdt_uring *u, struct rdt_arrival *out);

/* The largest UDP payload that fits the route to `peer` without fragments, according to the kernel:
 * 1472 for Ethernet and 65507 for loopback.  It is 1452 if the kernel gives no answer. */
RDT_API uint32_t rdt_uring_route_datagram(const struct rdt_addr *peer);

/* Fills rdt_config.entropy from the system's generator.  RDT_ESYS. */
RDT_API int rdt_uring_entropy(uint8_t entropy[32]);

#ifdef __cplusplus
}
#endif
#endif
