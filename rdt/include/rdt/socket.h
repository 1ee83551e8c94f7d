/* SPDX-License-Identifier: MIT */
#ifndef RDT_SOCKET_H
#define RDT_SOCKET_H

/*
 * The blocking interface: reliable, ordered messages without an event loop.  A background thread
 * keeps connections alive between calls, and a slow receiver slows its sender down.
 *
 * Listening or dialling beyond loopback needs a key, or `plain` in the config, and otherwise fails
 * with RDT_EINVAL.  On loopback without a key, every user of the machine can connect.
 *
 * Any thread may make any call, but the two close functions free their object and must be its last
 * call.  Timeouts are durations: 0 does not wait and RDT_FOREVER has no limit.  Signals do not
 * interrupt a call.  Every call that waits may return RDT_ETIMEDOUT or RDT_ESYS, and RDT_EINTR in a
 * thread that has attached an interrupt.  A message wakes one thread that receives on its socket.
 * No call is safe under pthread_cancel, which does not end a wait either; use an interrupt.
 *
 * In the child of a fork, calls on an inherited object return RDT_EFORKED or do nothing.  Closing
 * it does not affect the parent, and the child may listen and dial again.
 */

#include <rdt/uring.h>

#ifdef __cplusplus
extern "C" {
#endif

struct rdt_listener; /* opaque */
struct rdt_socket;   /* opaque: one connection */

/* Zero in a field selects the default beside it; a NULL config selects all defaults. */
struct rdt_socket_config {
    size_t size; /* sizeof(struct rdt_socket_config) */
    char *why;   /* NULL, or a buffer for a one-line error message */
    size_t why_cap;
    uint64_t buffer_bytes;             /* 16 MiB for each connection and direction; see below */
    uint64_t message_max;              /* 1 GiB; receiving a longer message ends the connection */
    const struct rdt_config *endpoint; /* tuning; `listen` and `send_fifo` are overridden */
    const struct rdt_uring_config *driver; /* tuning; rdt_listen overrides `bind` */
    const char *key_file; /* encrypts with this key (rdt/key.h); overrides endpoint->key */
    /* endpoint->dead_ns: a peer that is silent for this long is lost.  If neither is set, the limit
     * is endpoint->outage_ns (here 60 s), but 2.5 s once the peer's port has closed (15 s on TCP).
     * To outlast an outage, both sides need about 2 s more than its length.
     * RDT_FOREVER has no limit. */
    uint64_t dead_ns;
    bool plain; /* without a key, allows clear text beyond loopback; a key always applies */
    /* 0, or replaces that of `endpoint`.  All connections of a listener share it. */
    uint64_t rate_limit_bits_per_s;
};

/*
 * A socket queues at most buffer_bytes and one message for sending.  It stops its peer once
 * buffer_bytes are unread, but what it has allowed by then still arrives.  So unread messages total
 * at most twice buffer_bytes, two messages, and its share of endpoint->pool_bytes.
 *
 * Unless buffer_bytes is set, the bytes that may be in flight grow to what the path delivers in
 * eight round trips, at most 128 MiB.  A listener with its sockets, or a dialled socket, keeps up
 * to 128 MiB of free buffers for reuse, each for at most 2 s.
 */

/* Describes why the calling thread's last failed call of the blocking interface failed.  The text
 * is empty before the first failure, and valid until the next one or the end of the thread. */
RDT_API const char *rdt_last_error(void);

/* `address` is "HOST:PORT", "[IPV6]:PORT" or ":PORT" for all interfaces; port 0 picks a free one.
 * RDT_EINVAL, RDT_ERESOLVE, RDT_ENOMEM, RDT_ESYS. */
RDT_API int rdt_listen(struct rdt_listener **out, const char *address,
                       const struct rdt_socket_config *config);
RDT_API void rdt_listener_address(const struct rdt_listener *l, struct rdt_addr *out);
RDT_API int rdt_accept(struct rdt_listener *l, struct rdt_socket **out, uint64_t timeout_ns);

/* As rdt_socket_fd.  It is readable while a connection is pending, and after an abort. */
RDT_API int rdt_listener_fd(struct rdt_listener *l);

/* As rdt_next_rejection.  Does not wait. */
RDT_API bool rdt_listener_next_rejection(struct rdt_listener *l, struct rdt_rejection *out);

/* Refuses further peers, and makes rdt_accept return RDT_ECLOSED, also where it waits already.
 * Accepted sockets stay open, and the listener must still be closed. */
RDT_API void rdt_listener_abort(struct rdt_listener *l);

/* Sockets that were accepted stay open. */
RDT_API void rdt_listener_close(struct rdt_listener *l);

/* Connects to the first address of the host that answers.  RDT_EREFUSED, or as rdt_listen. */
RDT_API int rdt_dial(struct rdt_socket **out, const char *address,
                     const struct rdt_socket_config *config, uint64_t timeout_ns);

/*
 * As rdt_dial, but it returns a socket at once, and looks up the host and connects in the
 * background.  Until then a send or a receive waits, the descriptor is not ready, and an abort, a
 * shutdown or a close gives up.  After a failure, a send or a receive returns rdt_dial's error,
 * but RDT_ECONN in place of RDT_ETIMEDOUT and RDT_ESYS.  The socket must be closed in any case.
 */
RDT_API int rdt_dial_start(struct rdt_socket **out, const char *address,
                           const struct rdt_socket_config *config, uint64_t timeout_ns);

/*
 * After a connection has ended, calls return RDT_ECLOSED if either side closed it, RDT_ELIMIT if
 * the peer exceeded message_max, RDT_ENOMEM if a message found no memory, and otherwise RDT_ECONN.
 * Messages that arrived before the end can still be received.
 */

/* Copies one message, which may be empty, into the send queue; waits while that is full.  Nothing
 * is queued on failure.  RDT_EMSGSIZE: longer than RDT_MESSAGE_MAX. */
RDT_API int rdt_socket_send(struct rdt_socket *s, const void *bytes, size_t len,
                            uint64_t timeout_ns);

/* Takes the next message and sets *len.  A call that fails takes nothing, and sets *len only with
 * RDT_EMSGSIZE, which means that *len exceeds cap. */
RDT_API int rdt_socket_receive(struct rdt_socket *s, void *buf, size_t cap, size_t *len,
                               uint64_t timeout_ns);

/* Puts a copy of a received message back, so that the next receive returns it.  It is for a caller
 * that is cancelled before it can pass the message on.  RDT_ENOMEM; RDT_EMSGSIZE: longer than
 * message_max. */
RDT_API int rdt_socket_unreceive(struct rdt_socket *s, const void *bytes, size_t len);

/*
 * Returns a descriptor for poll, select or epoll, or RDT_ESYS.  It is readable while a message is
 * queued, writable while the send queue has capacity, and both once the connection has ended.
 * Then receive or send with a timeout of 0; after RDT_ETIMEDOUT, poll again.
 * During a shutdown it is not writable, and the end shows only once the shutdown is complete.
 *
 * The first call opens it, and rdt_socket_close closes it.  Do not read, write or close it.
 */
RDT_API int rdt_socket_fd(struct rdt_socket *s);

/* Waits until the peer has acknowledged every message.  RDT_ABORTED: it never will. */
RDT_API int rdt_socket_flush(struct rdt_socket *s, uint64_t timeout_ns);

/* Ends the connection now, which also ends calls that wait in other threads. */
RDT_API void rdt_socket_abort(struct rdt_socket *s);

/*
 * Flushes and ends the connection as rdt_socket_close does, but keeps the socket.  Further sends
 * return RDT_ECLOSED.  After RDT_ETIMEDOUT the shutdown continues in the background: call it again
 * to keep waiting, or when the descriptor is writable.  Once it has returned 0 or RDT_ABORTED,
 * rdt_socket_close does not wait.  That also holds for a connection that had ended before.
 */
RDT_API int rdt_socket_shutdown(struct rdt_socket *s, uint64_t timeout_ns);

/* Flushes, ends the connection and frees the socket whatever the result, which is the flush's.
 * The last close on a port lingers for up to 2 s beyond the timeout, in case a CLOSE is lost. */
RDT_API int rdt_socket_close(struct rdt_socket *s, uint64_t timeout_ns);

/* All zero until a socket of rdt_dial_start has connected. */
RDT_API void rdt_socket_peer(const struct rdt_socket *s, struct rdt_addr *out);

/* Returns false if the connection has not ended. */
RDT_API bool rdt_socket_ended(struct rdt_socket *s, enum rdt_closed *reason);

/* Whether the peer has closed the connection after all its messages had arrived.  false if it
 * aborted, if its close failed, or if it closed in an interrupted thread. */
RDT_API bool rdt_socket_peer_finished(struct rdt_socket *s);

/* RDT_ECONN after the connection has ended. */
RDT_API int rdt_socket_stats(struct rdt_socket *s, struct rdt_stats *out);

/* The same, but after the end it gives the final values.  Its only error is RDT_EFORKED. */
RDT_API int rdt_socket_last_stats(struct rdt_socket *s, struct rdt_stats *out);

/* Returns true, with one line of advice in `why`, once the system's limit on receive buffers has
 * caused losses.  That happens to a busy machine on a long path; see receive_buffer_bytes. */
RDT_API bool rdt_socket_warning(struct rdt_socket *s, char *why, size_t why_cap);

/*
 * An interrupt ends the waits of the threads that have attached it.  Unlike an abort, it leaves
 * connections open, and it reaches a dial or a close, whose socket no other thread may use.
 */
struct rdt_interrupt; /* opaque */

/* RDT_ENOMEM. */
RDT_API int rdt_interrupt_open(struct rdt_interrupt **out);

/* Replaces the calling thread's interrupt; NULL detaches it.  Threads may share one.  RDT_EFORKED.
 */
RDT_API int rdt_interrupt_attach(struct rdt_interrupt *i);

/* From now on, those threads' calls return RDT_EINTR instead of waiting, and an accept, a send or a
 * receive does so even if it need not wait.  A close still frees its object, and neither it nor
 * rdt_thread_stop lingers.  This is not safe in a signal handler. */
RDT_API void rdt_interrupt_raise(struct rdt_interrupt *i);

/* All other threads must have detached it or ended. */
RDT_API void rdt_interrupt_free(struct rdt_interrupt *i);

#ifdef __cplusplus
}
#endif
#endif
