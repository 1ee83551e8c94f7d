/* SPDX-License-Identifier: MIT */
#ifndef RDT_RDT_H
#define RDT_RDT_H

/*
 * Reliable messages over UDP: the protocol core.
 *
 * The core does no I/O.  It takes bytes, time and randomness as arguments, and returns datagrams
 * and events as data.  The driver that owns the socket (rdt/uring.h, a simulator or your own code)
 * runs this loop:
 *
 *     for each datagram received      rdt_input(ep, &arrival, now);
 *     if (now >= rdt_deadline(ep))    rdt_on_timeout(ep, now);
 *     while (rdt_next_event(ep, &ev)) react: rdt_send, rdt_post, rdt_release ...
 *     while (rdt_next_train(ep, now, buf, cap, &train)) send it
 *     sleep until rdt_deadline(ep) or the next datagram
 *
 * Run the loop at least five times within the peer's dead_ns, even while the program is busy.  If
 * it does not run for all of dead_ns, the peer ends the connection.
 *
 * Two names differ from the glossary's terms: a "train" is a GSO/GRO batch of datagrams, and a
 * "landing" is a posted receive buffer.
 *
 * Time is any monotonic count of nanoseconds; the origin does not matter.  One endpoint belongs to
 * one thread; different endpoints are independent.  The library changes no globals once it is
 * loaded, never prints, never exits, never aborts because of input and allocates only in rdt_open.
 * A build with libcrypto turns off that library's exit handler.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#ifdef RDT_BUILDING_LIBRARY
#define RDT_API __attribute__((visibility("default")))
#else
#define RDT_API
#endif

enum {
    RDT_PROTOCOL_VERSION = 3, /* of the wire format in docs/protocol.md */
};

/* The version of these headers.  The number is major * 10000 + minor * 100 + patch. */
#define RDT_VERSION        "0.10.0"
#define RDT_VERSION_NUMBER 1000

/* The version of the library in use. */
RDT_API const char *rdt_version(void);
RDT_API int rdt_version_number(void);

#define RDT_FOREVER UINT64_MAX /* as a timeout or deadline: none */

/* ---------- errors ---------- */

enum rdt_err {
    RDT_OK = 0,
    RDT_EAGAIN = -1,   /* the queue is full; one RDT_EV_WRITABLE will follow */
    RDT_EINVAL = -2,   /* an argument is out of its documented range */
    RDT_ENOMEM = -3,   /* memory could not be allocated */
    RDT_ECONN = -4,    /* the handle names no connection, or one that is closing */
    RDT_EMSGSIZE = -5, /* larger than the maximum, or than the posted buffer */
    RDT_ESYS = -6,     /* a system call failed; errno says why (drivers only) */
    RDT_ELIMIT = -7,   /* a configured limit is reached (connections, posts) */
    RDT_EEXIST = -8,   /* a buffer is already posted for this (channel, tag) */
    /* In RDT_EV_RELEASED: the message was cancelled, or the connection ended before the peer
     * acknowledged it. */
    RDT_ABORTED = -9,
    RDT_EREFUSED = -10, /* in RDT_EV_RELEASED: the peer called rdt_refuse */
    /* In RDT_EV_RELEASED: the message was abandoned before the peer had acknowledged enough of it;
     * see deadline_ns and loss_budget. */
    RDT_ELOST = -11,
    RDT_ETIMEDOUT = -12, /* a call that waits ran out of time */
    RDT_ECLOSED = -13,   /* the connection was closed by either side (rdt/socket.h) */
    RDT_ERESOLVE = -14,  /* a host name could not be resolved */
    RDT_EFORKED = -15,   /* the handle was inherited by fork */
    RDT_EINTR = -16      /* rdt_interrupt_raise has ended the call (rdt/socket.h) */
};

RDT_API const char *rdt_strerror(int err);

/* ---------- addresses ---------- */

enum {
    RDT_ADDR_TEXT_MAX = 64, /* "[v6%scope]:port" and a NUL fit */
};

/* An IPv6 address, or an IPv4 one as ::ffff:a.b.c.d.  Port and scope in host byte order. */
struct rdt_addr {
    uint8_t ip[16];
    uint32_t scope_id;
    uint16_t port;
    uint16_t reserved; /* zero */
};

RDT_API bool rdt_addr_is_v4(const struct rdt_addr *addr);
RDT_API bool rdt_addr_is_loopback(const struct rdt_addr *addr);
RDT_API bool rdt_addr_equal(const struct rdt_addr *a, const struct rdt_addr *b);
RDT_API struct rdt_addr rdt_addr_v4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, uint16_t port);

/* Whether it is in 100::/64, where a driver numbers the TCP streams that it accepts (rdt/tcp.h).
 * Such an address means nothing outside that driver. */
RDT_API bool rdt_addr_is_stream(const struct rdt_addr *addr);

/* "1.2.3.4:77" or "[fe80::1%2]:77", numeric only.  RDT_EINVAL otherwise. */
RDT_API int rdt_addr_parse(struct rdt_addr *addr, const char *text);

/* Writes the form that rdt_addr_parse reads.  buf holds RDT_ADDR_TEXT_MAX bytes. */
RDT_API void rdt_addr_format(const struct rdt_addr *addr, char *buf);

/* ---------- datagrams in and out ---------- */

/* One received datagram.  The core may change its bytes until rdt_input returns.  Do not change or
 * free them while rdt_has_segments is true. */
struct rdt_arrival {
    struct rdt_addr from;
    struct rdt_addr local; /* the address it was sent to; all zero: unknown */
    void *bytes;
    size_t len;
    uint8_t ecn; /* the two ECN bits */
};

/* A GSO batch: datagrams for one destination.  All are segment_len long, except that the last may
 * be shorter. */
struct rdt_train {
    struct rdt_addr to;
    struct rdt_addr local; /* the source address; all zero: any */
    size_t len;            /* in bytes, including the body */
    size_t segment_len;
    uint8_t ecn;      /* the ECN bits of every datagram: 0, or 2 for ECT(0) */
    const void *body; /* bytes that rdt_next_train_lent has not copied, or NULL */
    size_t body_at;   /* the offset in the buffer at which the body belongs */
    size_t body_len;
};

/* ---------- configuration ---------- */

struct rdt_allocator {
    void *(*alloc)(void *ctx, size_t size); /* 64-byte aligned, or NULL */
    void (*free)(void *ctx, void *ptr);
    void *ctx;
};

/* Congestion control algorithms. */
enum rdt_cc {
    RDT_CC_AUTO = 0,  /* the default, which is RDT_CC_BBR */
    RDT_CC_FIXED = 1, /* a constant window of fixed_window bytes, for tests */
    RDT_CC_BBR = 2,   /* models the path's rate, delay and random loss */
    RDT_CC_CUBIC = 3, /* RFC 9438, as in most TCP stacks; slows down at every loss */
    /* A window with a delay target and no pacing, for a sender that has a path to itself with a
     * round trip under 200 us. */
    RDT_CC_LAN = 4
};

enum {
    RDT_CC_MAX = 4, /* no algorithm has a larger number */
};

/* "auto", "fixed", "bbr", "cubic", "lan"; NULL: there is no such algorithm. */
RDT_API const char *rdt_cc_name(enum rdt_cc algorithm);

/* Whether a listening endpoint validates a new peer's address before it allocates memory for it.
 * Validation costs the client one round trip. */
enum rdt_cookies {
    RDT_COOKIES_AUTO = 0, /* while a quarter of connections_max are not validated */
    RDT_COOKIES_ALWAYS = 1,
    RDT_COOKIES_NEVER = 2
};

enum { RDT_KEY_BYTES = 32 };

enum rdt_cipher {
    RDT_CIPHER_NONE = 0,
    RDT_CIPHER_CHACHA20_POLY1305 = 1,
    RDT_CIPHER_AES256_GCM = 2, /* if both CPUs have AES instructions */
    RDT_CIPHER_AEGIS256 = 3,   /* reserved, and never chosen */
    RDT_CIPHER_AES128_GCM = 4  /* if both sides also have intel-ipsec-mb or libcrypto */
};

struct rdt_trace; /* defined at the end of this file */

/* A rate limit for several endpoints, in any threads, or in processes that map the same memory.
 * They must use the same clock.  Set the rate and zero the rest before the first one opens. */
struct rdt_shared_limit {
    uint64_t bits_per_s;            /* as rdt_config.rate_limit_bits_per_s, but not 0 */
    uint64_t booked_ns, control_ns; /* the endpoints change these atomically */
};

/* Zero in a field selects the default, with which its comment begins.  UINT64_MAX in dead_ns or
 * handshake_ns means no limit. */
struct rdt_config {
    size_t size;         /* sizeof(struct rdt_config): fields are added at the end only */
    uint8_t entropy[32]; /* from getrandom, or from a seed; all randomness comes from it */
    struct rdt_allocator allocator; /* reserved address space; see rdt_open */
    bool listen;                    /* accept connections */
    enum rdt_cc cc;                 /* RDT_CC_AUTO */
    uint32_t connections_max;       /* 64 */
    uint32_t datagram_max;          /* 65507 bytes of UDP payload; from 548 to 65507 */
    uint32_t train_segments_max;    /* 44 datagrams */
    uint32_t train_bytes_max;       /* 65507; never below datagram_max */
    /* 256 outgoing messages pending per connection.  A sixteenth of them is reserved for messages
     * up to RDT_SMALL_MAX.  Unless it is set, large messages also use the slots of
     * small_messages_max if the path needs them, and this limit and send_bytes_max then apply to
     * each channel. */
    uint32_t messages_max;
    /* 1 GiB of outgoing bytes pending per connection.  A larger message is accepted if nothing else
     * is pending, and one up to RDT_SMALL_MAX is always accepted. */
    uint64_t send_bytes_max;
    uint32_t incoming_max;     /* 256 messages arriving or not yet released per connection */
    uint32_t posts_max;        /* 256 posted buffers per connection */
    uint32_t pool_message_max; /* 65536: larger messages need a posted buffer; at least 8 */
    /* 16 MiB, which grow on demand (docs/tuning.md).  All messages without a posted buffer share
     * this pool, and one of pool_message_max must fit.  If it has less than 4/3 of pool_message_max
     * for each of connections_max, packets may be dropped and retransmitted when many peers send at
     * once. */
    uint64_t pool_bytes;
    uint64_t fixed_window; /* 1 MiB, RDT_CC_FIXED */
    /* 2.5 s.  A peer that sends no valid packet for this long is dead.  Raise it if the peer's loop
     * may pause for longer. */
    uint64_t dead_ns;
    /* dead_ns / 5, at most 15 s.  A PING is sent after this much silence.  It must be less than
     * dead_ns. */
    uint64_t ping_ns;
    /* 10 s.  A handshake that gets no answer for this long ends with RDT_CLOSED_TIMEOUT. */
    uint64_t handshake_ns;
    uint64_t max_ack_delay_ns; /* 1 ms, at most 1 s; up to five times as long on a long path */
    enum rdt_cookies cookies;  /* RDT_COOKIES_AUTO */
    /* A secret.  An endpoint that restarts with the same key can reset its earlier connections at
     * once.  If it is all zero, it is drawn from the entropy, and peers notice a restart only after
     * dead_ns. */
    uint8_t reset_key[32];
    /* Datagrams grow to the size that the path and both sides' datagram_max allow.  Probes discover
     * that size while there is data to fill them, and again when the path changes.  Datagrams must
     * never be fragmented, so the driver sets DF. */
    /* The first size defaults to 1200, and lies between 548 and datagram_max.  If the route's size
     * is known (rdt_uring_route_datagram), begin with that. */
    uint32_t datagram_first;
    bool datagram_fixed; /* always use datagram_max, without probes */
    bool no_ecn;         /* never set ECT(0); by default each path is tested for ECN */
    /* NULL, or a function that receives each struct rdt_trace.  It must not call the endpoint.
     * rdt/trace.h has one that writes JSON. */
    void (*trace)(void *ctx, const struct rdt_trace *event);
    void *trace_ctx;
    /* 212992.  The size of the socket's receive buffer, from rdt_uring_receive_buffer or
     * getsockopt(SO_RCVBUF).  All peers together may have at most half of it in flight.  Long paths
     * are exempt: those whose shortest round trip is at least 2 ms, or at least 200 us if that half
     * would not sustain 1.6 Gbit/s.  UINT64_MAX means no limit. */
    uint64_t receive_buffer_bytes;
    /* 20, at most 500.  RDT_CC_BBR treats a round trip as congested if its delay has grown and its
     * loss exceeds the path's random loss by this many thousandths. */
    uint32_t loss_permille;
    /* connections_max.  The number of connections that may have packets in flight at once.  The
     * messages of the others wait for a free place.  Meanwhile those connections stay alive and
     * receive, but packets that arrive out of order must be retransmitted.  Each place takes 4.2 MB
     * of address space, which takes memory only as it is used. */
    uint32_t busy_max;
    char *why; /* NULL, or a buffer in which rdt_open explains an invalid field */
    size_t why_cap;
    /* Sends the messages of a channel one after the other instead of interleaved.  The first then
     * arrive sooner, but a small one waits for a large one before it. */
    bool send_fifo;
    /* Messages up to RDT_SMALL_MAX per connection and direction in addition to messages_max and
     * incoming_max.  None if one of those is set; otherwise 16384 with up to 32 connections, and
     * fewer with more (docs/tuning.md). */
    uint64_t small_messages_max;
    bool no_aes; /* with a key, always use ChaCha20-Poly1305 */
    /* NULL, or RDT_KEY_BYTES random bytes (rdt/key.h), which rdt_open copies.  Every connection is
     * then encrypted and authenticated, only peers with the same key connect, and cookies are
     * always required.  `entropy` must be secret and never used twice.  Wipe your copy of it after
     * rdt_open: together with the key it decrypts recorded traffic. */
    const uint8_t *key;
    /* For programs that keep connections through outages and act on silence themselves.  ping_ns
     * defaults to 200 ms at most, however long dead_ns is, and PINGs are sent in addition to
     * probes.  Time for which this process was paused does not count as the peer's silence.
     * RDT_EV_MOVED occurs only with this option.  RDT_CLOSED_EXITED is reported early, which
     * assumes that the peer has set the option too. */
    bool monitor_peers;
    /* 0, or how long a peer may be silent while nothing suggests that it is gone; at least dead_ns.
     * dead_ns then applies only after an ICMP "port unreachable" (rdt_input_unreachable) or a RESET
     * that cannot be verified, and the reason is RDT_CLOSED_EXITED.  PINGs stay as frequent. */
    uint64_t outage_ns;
    /* 0, or the most that all connections together send, from 64 kbit/s to 1000 Gbit/s.  Every
     * datagram counts, with its Ethernet, IP and UDP headers.  Busy connections get equal shares.
     * Acknowledgements and keep-alives go first, with up to half of the rate.  Unless
     * datagram_fixed is set, datagram_max falls to 2 ms at this rate, but not below 1472. */
    uint64_t rate_limit_bits_per_s;
    /* NULL, or a further limit that several endpoints obey together.  Borrowed for as long as the
     * endpoint sends. */
    struct rdt_shared_limit *shared_limit;
};

/* Reads a rate limit such as "20mbit": a decimal number and bit, kbit, mbit or gbit, in powers of
 * 1000.  On RDT_EINVAL `why`, which may be NULL, holds one line with the allowed values. */
RDT_API int rdt_rate_parse(uint64_t *bits_per_s, const char *text, char *why, size_t why_cap);

struct rdt_endpoint; /* opaque */

/* A connection of one endpoint.  A handle outlives its connection: later calls get RDT_ECONN. */
struct rdt_conn {
    uint32_t slot;
    uint32_t generation; /* never 0, so an all-zero handle is invalid */
};

/* Opens an endpoint.  It reserves all the address space that it will need, which takes memory only
 * once it is used.  With your own allocator, or with too little address space, the default pool
 * stays at 16 MiB and fewer packets may be in flight.  RDT_EINVAL, RDT_ENOMEM. */
RDT_API int rdt_open(struct rdt_endpoint **out, const struct rdt_config *config);
RDT_API void rdt_free(struct rdt_endpoint *ep);

/* Returns the memory of closed connections and of idle buffers to the system, unless it came from
 * your allocator.  It is cheap enough for every iteration of a loop, and rdt/uring.h calls it for
 * you.  Returns the time of the next useful call, or RDT_FOREVER. */
RDT_API uint64_t rdt_trim(struct rdt_endpoint *ep, uint64_t now_ns);

/* ---------- input, output and timers ---------- */

/* Processes one datagram.  An invalid one is dropped and counted in the statistics. */
RDT_API void rdt_input(struct rdt_endpoint *ep, const struct rdt_arrival *arrival, uint64_t now_ns);

/*
 * The same for a GRO batch, at less cost: `arrival` holds datagrams of segment_len bytes, the last
 * of which may be shorter.  Returns the bytes taken.  That is all of them, unless a datagram leaves
 * segments (rdt_has_segments).  It then takes only those that continue the same message; pass the
 * rest once the segments have been taken.
 */
RDT_API size_t rdt_input_train(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                               size_t segment_len, uint64_t now_ns);

/*
 * Writes the next GSO batch into buf, where cap >= datagram_max.  Returns false if there is nothing
 * to send now.  A failed send needs no report: the core treats it as a lost packet.
 */
RDT_API bool rdt_next_train(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                            struct rdt_train *out);

/*
 * The same for a driver that can gather (sendmsg with an iovec), which saves a copy.  If the batch
 * is one datagram with a long chunk of a message, out->body points to that chunk in the buffer that
 * rdt_send was given, and buf holds the other len - body_len bytes.  The body may be read until the
 * next call of rdt_input, rdt_next_event, rdt_move_body, rdt_close or rdt_free on this endpoint.
 * An endpoint with a key always copies.
 */
RDT_API bool rdt_next_train_lent(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                                 struct rdt_train *out);

/*
 * Reports that the kernel has refused (EMSGSIZE) datagrams larger than datagram_bytes on the route
 * to this peer, whose port does not matter.  Without this hint, the core finds out a little later
 * that they were lost.
 */
RDT_API void rdt_route_limit(struct rdt_endpoint *ep, const struct rdt_addr *peer,
                             uint32_t datagram_bytes);

/*
 * The host at `to` answered a datagram with ICMP "port unreachable"; `quoted` is the part of its
 * UDP payload that came back.  With monitor_peers, the connection that sent it ends with
 * RDT_CLOSED_EXITED unless its peer is heard within 1.5 ping_ns and a round trip.  Errors that
 * quote no recent packet of an open connection are ignored.  See also outage_ns.
 */
RDT_API void rdt_input_unreachable(struct rdt_endpoint *ep, const struct rdt_addr *to,
                                   const void *quoted, size_t len, uint64_t now_ns);

/* Whether rdt_next_train should be called before sleeping.  It may still find nothing to send. */
RDT_API bool rdt_has_output(const struct rdt_endpoint *ep);

/* Whether rdt_next_event should be called before sleeping.  It may still find no event. */
RDT_API bool rdt_has_events(const struct rdt_endpoint *ep);

/* The time at which to call rdt_on_timeout; UINT64_MAX if no timer is running. */
RDT_API uint64_t rdt_deadline(const struct rdt_endpoint *ep);
RDT_API void rdt_on_timeout(struct rdt_endpoint *ep, uint64_t now_ns);

/* ---------- connections ---------- */

/* Starts a handshake.  RDT_EV_CONNECTED or RDT_EV_CLOSED follows.  RDT_ELIMIT, RDT_EINVAL, and
 * RDT_ENOMEM if the system refuses the memory for a further connection. */
RDT_API int rdt_connect(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint64_t now_ns,
                        struct rdt_conn *out);

/*
 * Ends a connection.  With flush_ns > 0, it first waits up to that long (UINT64_MAX: without limit)
 * for the peer to acknowledge all queued messages.  An RDT_EV_RELEASED follows for each of them,
 * and then one RDT_EV_CLOSED, once rdt_next_train has returned the CLOSE packet.  The peer gets
 * that event too.
 *
 * The CLOSE packet may be lost.  As long as the loop runs, the endpoint repeats it until the peer
 * answers.  rdt_deadline returns UINT64_MAX once that is done and no connection is left.
 * RDT_ECONN.
 */
RDT_API int rdt_close(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t flush_ns,
                      uint64_t now_ns);

/* Like rdt_close with RDT_FOREVER, but also waits until the peer has the acknowledgements of what
 * was received so far, so that both sides agree on what was delivered.  RDT_ECONN. */
RDT_API int rdt_shutdown(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns);

/* RDT_EAGAIN until the connection has ended and its CLOSE needs no more repeating.  Then 0, or
 * RDT_ABORTED if messages were unacknowledged at the end.  RDT_ECONN once RDT_EV_CLOSED is taken.
 */
RDT_API int rdt_close_status(const struct rdt_endpoint *ep, struct rdt_conn conn);

/* Ends a connection at once, and notifies the peer with a single packet.  RDT_EV_RELEASED
 * (RDT_ABORTED) and RDT_EV_CLOSED follow. */
RDT_API int rdt_abort(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns);

/* The peer's current address.  RDT_ECONN. */
RDT_API int rdt_peer(const struct rdt_endpoint *ep, struct rdt_conn conn, struct rdt_addr *out);

/* How long no valid packet has come from the peer; 0 unless the connection is open. */
RDT_API uint64_t rdt_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn,
                                uint64_t now_ns);

/* Replaces dead_ns and outage_ns for this side of one connection; 0 restores them.  The silence so
 * far counts.  A PING is sent after a fifth of this limit, or after ping_ns if that is less.
 * RDT_ECONN. */
RDT_API int rdt_set_dead(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t dead_ns,
                         uint64_t now_ns);

/* Replaces ping_ns for this side of one connection, until the next rdt_set_dead.  A PING is still
 * sent within a fifth of the silence that ends the connection.  RDT_ECONN; RDT_EINVAL if ping_ns is
 * 0. */
RDT_API int rdt_set_ping(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t ping_ns,
                         uint64_t now_ns);

/* States that `peer` is the address of the peer's own socket.  While the connection uses it, an
 * exit is noticed without waiting for a NAT's new mapping.  RDT_ECONN. */
RDT_API int rdt_set_no_nat(struct rdt_endpoint *ep, struct rdt_conn conn,
                           const struct rdt_addr *peer);

/* A pointer of yours for the connection; NULL at first.  Taking RDT_EV_CLOSED ends the handle, so
 * that event carries the pointer in `user`, as do RDT_EV_CONNECTED, RDT_EV_WRITABLE and
 * RDT_EV_MOVED. */
RDT_API int rdt_set_user(struct rdt_endpoint *ep, struct rdt_conn conn, void *user);
RDT_API void *rdt_user(const struct rdt_endpoint *ep, struct rdt_conn conn);

/* Changes rdt_config.listen.  Existing connections are not affected. */
RDT_API void rdt_set_listen(struct rdt_endpoint *ep, bool listen);

/* Replaces rdt_config.key.  Handshakes that this side has begun start again with the new key, and
 * open connections continue.  RDT_EINVAL if the endpoint has no key, or `key` is all zeros. */
RDT_API int rdt_set_key(struct rdt_endpoint *ep, const uint8_t key[RDT_KEY_BYTES]);

/* ---------- messages ---------- */

enum {
    RDT_HEAD_MAX = 64,
    RDT_CHANNELS = 16,
    RDT_SMALL_MAX = 4096, /* bytes; messages up to this size have slots and credit of their own */
};
#define RDT_MESSAGE_MAX UINT32_MAX /* bytes, head and body together */

/* What a message carries.  Only an UPDATE may be delivered with bytes missing, and only if its
 * sender allows it. */
enum rdt_kind {
    RDT_DATA = 0,
    RDT_UPDATE = 2, /* model updates: weights and gradients */
};

/*
 * A message consists of a head and a body.  rdt_send copies the head.  It borrows the body, which
 * must not change until the RDT_EV_RELEASED with this `user`.  An empty body is released too.
 *
 * An ordered message is delivered after all earlier ordered messages of its channel, and an
 * unordered one as soon as it is complete.  Within a channel, the oldest message gets every second
 * turn to send and the others share the rest, so that they do not all finish at once.  An ordered
 * message gives its turns to the oldest, if that is ordered too.  So does a message with a
 * deadline, if the oldest is due no later.
 *
 * Lower channels are sent first.  A small message waits for at most one GSO batch of a higher
 * channel, and overtakes messages that wait for the peer's credit.  If it has at most 336 bytes
 * (328 for an UPDATE; 8 fewer with a key), it also ignores the congestion window, for up to eight
 * datagrams between two acknowledgements.
 *
 * A channel whose messages the peer does not release or post buffers for stalls alone, since it
 * leaves the others a part of the credit and of the send queue.  If messages_max or incoming_max is
 * set, one channel can fill the send queue.  An older receiver stalls all channels.
 * The part for the others is up to a sixteenth, so do not wait for a message while you hold more
 * than the rest of the window or of incoming_max on its channel.
 *
 * An UPDATE may have a loss budget.  Its lost bytes are not retransmitted while the budget covers
 * them and the expected loss of the rest.  The message is delivered once every byte has been sent
 * and no more than the budget is missing; its RDT_EV_MESSAGE lists the gaps.  RDT_EV_RELEASED with
 * RDT_OK follows when the sender knows that.  A budget of the whole length, or SIZE_MAX, means best
 * effort.  If nothing of a message is acknowledged, it ends with RDT_ELOST, and if nothing arrives,
 * it is not delivered.  An ordered message with a budget waits only a fraction of a round trip for
 * earlier best-effort messages, which are dropped if they come later.
 *
 * A message has at most 128 gaps, whatever its budget.  At one more, all of them are retransmitted
 * and the count starts again.  With Ethernet's datagrams, that happens after 17 MB at 1 % loss, or
 * 3.5 MB at 5 %.  Divide much longer messages, or most of their losses will be retransmitted.
 *
 * An UPDATE may have a deadline.  Bytes that are unacknowledged by then are abandoned, whether or
 * not they were sent.  If they fit the budget and the whole message was granted, it ends as above.
 * Otherwise RDT_EV_RELEASED reports RDT_ELOST at once.  Since acknowledgements may be late, the
 * receiver still gets the message if its gaps fit the budget, and otherwise treats it as cancelled.
 *
 * In either case, the ordered messages after it are delivered.
 *
 * A message that cannot arrive by its deadline, at the rate of the channel's recent messages, is
 * not started: it ends with RDT_ELOST when its turn comes.  While the link is overloaded, so does
 * one without time for a retransmission.  About one message a second is still sent, to test that
 * forecast.
 */
struct rdt_message {
    const void *head;
    size_t head_len; /* <= RDT_HEAD_MAX */
    const void *body;
    size_t body_len;
    uint16_t channel; /* < RDT_CHANNELS; lower channels are sent first */
    bool ordered;
    enum rdt_kind kind;
    uint64_t tag;         /* the receiver finds its posted buffer by (channel, tag) */
    void *user;           /* comes back in RDT_EV_RELEASED */
    size_t loss_budget;   /* UPDATE: the most bytes that may be missing */
    uint64_t deadline_ns; /* UPDATE: abandon it this long after rdt_send; 0: never */
};

/*
 * Queues a message.  Nothing is queued on failure: RDT_EAGAIN (messages_max or send_bytes_max
 * reached; exactly one RDT_EV_WRITABLE follows once there is capacity), RDT_ECONN, RDT_EMSGSIZE,
 * RDT_EINVAL.  May be called before RDT_EV_CONNECTED.
 */
RDT_API int rdt_send(struct rdt_endpoint *ep, struct rdt_conn conn,
                     const struct rdt_message *message, uint64_t now_ns);

/*
 * Cancels the newest unreleased message with this `user`.  Its RDT_EV_RELEASED follows at once with
 * RDT_ABORTED, and returns the body to the caller.  The peer discards what it has received
 * (RDT_EV_CANCELLED) and delivers the ordered messages after it, but it may already have delivered
 * the whole message.  The cost does not depend on the number of pending messages.  RDT_EINVAL:
 * there is no such message.  RDT_ECONN.
 */
RDT_API int rdt_cancel(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user,
                       uint64_t now_ns);

/*
 * Replaces the body of the newest unreleased message with this `user` by `body`, which must hold
 * the same bytes.  The caller owns the old body again.  A message can thus be sent in place, and
 * copied only if its memory is needed early.  RDT_EINVAL: there is no such message, or `body` is
 * NULL.  RDT_ECONN.
 */
RDT_API int rdt_move_body(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user,
                          const void *body);

/* A posted receive buffer for one message.  The core borrows it until RDT_EV_MESSAGE,
 * RDT_EV_CANCELLED, rdt_unpost or RDT_EV_CLOSED.  The first two events name the buffer.
 * RDT_EV_CLOSED returns all remaining buffers without naming them, so keep a list. */
struct rdt_landing {
    void *buf;
    size_t cap; /* for head and body; with `segments`, 0 means any length */
    uint64_t tag;
    uint16_t channel;
    void *user;    /* comes back in RDT_EV_MESSAGE, RDT_EV_SEGMENT or RDT_EV_CANCELLED */
    bool segments; /* buf is NULL, and bytes arrive as RDT_EV_SEGMENT events */
};

/*
 * Posts a buffer for the next message with this (channel, tag) that has none.  Call it before the
 * message arrives, which saves a copy and can save a round trip, or after its RDT_EV_OFFER.  If an
 * offered message has already arrived in full, its RDT_EV_MESSAGE follows at once.
 *
 * RDT_EEXIST, RDT_ELIMIT, RDT_ECONN, RDT_EINVAL.  RDT_EMSGSIZE: the offered message is larger than
 * cap, and stays offered.  A later message that is larger than its posted buffer is offered
 * instead, and the buffer stays posted until rdt_unpost.
 */
RDT_API int rdt_post(struct rdt_endpoint *ep, struct rdt_conn conn,
                     const struct rdt_landing *landing, uint64_t now_ns);

/* Withdraws a posted buffer.  RDT_EINVAL: it is not posted, or is already being filled. */
RDT_API int rdt_unpost(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel,
                       uint64_t tag);

/*
 * Refuses the oldest offered message (RDT_EV_OFFER) of this channel and tag.  Its sender gets
 * RDT_EV_RELEASED with RDT_EREFUSED, and the ordered messages after it are delivered.  RDT_EINVAL:
 * no such message is offered, or a buffer has been posted for it.  RDT_ECONN.
 */
RDT_API int rdt_refuse(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel,
                       uint64_t tag, uint64_t now_ns);

/* Frees a pooled message (rdt_event.pooled).  Until then it holds the sender's credit. */
RDT_API void rdt_release(struct rdt_endpoint *ep, const void *bytes, uint64_t now_ns);

/* ---------- events ---------- */

enum rdt_event_kind {
    RDT_EV_CONNECTED, /* the handshake is complete; see `incoming` */
    RDT_EV_MESSAGE,   /* a message has arrived, with gaps only if its sender allows them */
    RDT_EV_OFFER,     /* a message larger than pool_message_max waits for rdt_post or rdt_refuse */
    /* Returns the body of a sent message, exactly once.  RDT_OK means that the peer's endpoint has
     * all of it.  The peer's program may never get it, because an ordered message waits for earlier
     * ones and is lost if the connection ends first. */
    RDT_EV_RELEASED,
    RDT_EV_WRITABLE, /* after RDT_EAGAIN: rdt_send has capacity again */
    /* The last event of a connection, which returns all its posted buffers.  If a CLOSE packet is
     * due, the event comes after rdt_next_train has returned that. */
    RDT_EV_CLOSED,
    RDT_EV_CANCELLED, /* the sender cancelled or abandoned a message; see below */
    RDT_EV_SEGMENT,   /* a byte range of a message posted with `segments`; see below */
    RDT_EV_MOVED,     /* with monitor_peers: the peer has a new, validated address */
};

/* RDT_EV_CANCELLED occurs only for messages that were offered or have a posted buffer, which the
 * event returns. */

enum rdt_closed {
    RDT_CLOSED_LOCAL = 0,           /* rdt_close or rdt_abort here */
    RDT_CLOSED_PEER = 1,            /* the peer closed */
    RDT_CLOSED_DEAD = 2,            /* dead_ns without a valid packet */
    RDT_CLOSED_TIMEOUT = 3,         /* no answer to the handshake */
    RDT_CLOSED_PROTOCOL = 4,        /* the peer broke the protocol */
    RDT_CLOSED_REFUSED = 5,         /* the peer is not listening, or is full */
    RDT_CLOSED_RESET = 6,           /* the peer restarted, or forgot the connection */
    RDT_CLOSED_VERSION = 7,         /* the peer uses a different protocol version */
    RDT_CLOSED_KEY_MISMATCH = 8,    /* the two sides have different keys */
    RDT_CLOSED_KEY_REQUIRED = 9,    /* only the listening side has a key */
    RDT_CLOSED_KEY_UNEXPECTED = 10, /* only the connecting side has a key */
    RDT_CLOSED_EXITED = 11,         /* with monitor_peers or outage_ns: its socket is gone */
};

RDT_API const char *rdt_closed_name(enum rdt_closed reason);

/* An incoming handshake that failed with an RDT_CLOSED_KEY_* reason.  It causes no event. */
struct rdt_rejection {
    struct rdt_addr peer; /* validated by a cookie */
    enum rdt_closed reason;
};

/* Returns the oldest of the latest 16 rejections.  Anyone can cause them, so limit the rate of
 * logging. */
RDT_API bool rdt_next_rejection(struct rdt_endpoint *ep, struct rdt_rejection *out);

/* Bytes of a message that never arrived.  They are zero in the buffer. */
struct rdt_gap {
    uint32_t offset;
    uint32_t len;
};

struct rdt_event {
    enum rdt_event_kind kind;
    struct rdt_conn conn;
    struct rdt_addr peer; /* CONNECTED, CLOSED, MOVED */
    bool incoming;        /* CONNECTED: the peer opened the connection */
    bool pooled;      /* MESSAGE: rdt_release(bytes) when done; else bytes is your posted buffer */
    uint16_t channel; /* MESSAGE, OFFER, CANCELLED, SEGMENT */
    enum rdt_kind type;     /* for the same events as `channel` */
    enum rdt_closed reason; /* CLOSED */
    int status;       /* RELEASED: RDT_OK (acknowledged), RDT_ABORTED, RDT_EREFUSED, RDT_ELOST;
                         CLOSED: RDT_ABORTED if the peer aborted or left messages unacknowledged */
    uint32_t version; /* CLOSED with RDT_CLOSED_VERSION: the peer's newest version */
    uint64_t tag;     /* for the same events as `channel` */
    uint8_t *bytes;   /* MESSAGE: 64-byte aligned when pooled; CANCELLED: your posted buffer,
                         or NULL when it was only offered */
    size_t len;       /* MESSAGE, OFFER, CANCELLED: of the message; SEGMENT: of the range */
    void *user;       /* of the posted buffer; RELEASED: of the message; see also rdt_set_user */
    const uint8_t *segment; /* SEGMENT: valid until the next rdt_next_event or rdt_input */
    size_t offset;          /* SEGMENT: of its first byte in the message */
    size_t message_len;     /* for the same events as `channel` */
    /* MESSAGE: the missing ranges in ascending order, of which no two are adjacent, or NULL.  They
     * are valid until the next rdt_next_event. */
    const struct rdt_gap *gaps;
    size_t gap_count;
    size_t missing; /* bytes in all gaps */
};

/*
 * Receiving without a copy, for programs that only add up or write out what arrives.
 *
 * A message that is posted with `segments` yields one RDT_EV_SEGMENT for each byte range, exactly
 * once and in any order, which points into the received datagram.  An RDT_EV_MESSAGE without bytes
 * then reports that the message is complete, or lists its gaps.
 *
 * Ranges begin and end at multiples of eight bytes, except at the end of the message.  An aligned
 * number is therefore never divided, although `segment` itself need not be aligned.  The bytes are
 * valid until the next event is taken, and all segments must be taken before the next rdt_input.
 * None follow RDT_EV_CANCELLED or RDT_EV_CLOSED.  Posting for an offered message first yields the
 * ranges that have already arrived; after RDT_ELIMIT, take some events and try again.
 */

/*
 * Avoids one event for each datagram of a GRO batch.  After an RDT_EV_SEGMENT, takes the next
 * events as far as they are segments of the same length that continue it, and returns their count.
 * The i-th of them, from 1, lies at event.segment + i * *stride, and has the offset event.offset +
 * i * event.len.  All stay valid as long as the event's own segment.  0: none, or the event was of
 * a different kind.
 */
RDT_API size_t rdt_take_segments(struct rdt_endpoint *ep, size_t *stride);

/* Whether segments are waiting.  Take them before rdt_input, which would invalidate them. */
RDT_API bool rdt_has_segments(const struct rdt_endpoint *ep);

/* Takes the oldest event.  Events never expire, but waiting messages hold the sender's credit. */
RDT_API bool rdt_next_event(struct rdt_endpoint *ep, struct rdt_event *out);

/* ---------- statistics ---------- */

struct rdt_stats {
    size_t size; /* set it to sizeof(struct rdt_stats) before the call */
    uint64_t datagrams_sent;
    uint64_t datagrams_received; /* valid ones */
    uint64_t bytes_sent;         /* UDP payload */
    uint64_t bytes_received;
    uint64_t payload_sent;          /* message bytes, without retransmissions */
    uint64_t payload_retransmitted; /* message bytes that were retransmitted */
    uint64_t payload_received;      /* message bytes, without duplicates */
    uint64_t datagrams_retransmitted;
    uint64_t lost;      /* sent packets that were declared lost */
    uint64_t spurious;  /* of those, acknowledged after all */
    uint64_t duplicate; /* packets received twice */
    uint64_t reordered; /* packets received after a later one */
    uint64_t corrupt;   /* wrong HASH or authentication tag */
    uint64_t malformed; /* too short, unknown type or bits, lengths that do not fit */
    uint64_t stray;     /* no connection, wrong state, outside the replay window */
    uint64_t pool_full; /* packets dropped because the pool was full */
    uint64_t ptos;
    uint64_t messages_sent; /* acknowledged: whole, or all but their loss budget */
    uint64_t messages_received;
    uint64_t connections; /* open now (endpoint only) */
    uint64_t rtt_min_ns;  /* 0: none yet; connection only, like the next five */
    uint64_t rtt_smoothed_ns;
    uint64_t cwnd_bytes;
    uint64_t in_flight_bytes;
    uint64_t pacing_bps;     /* bytes a second; 0: not paced */
    uint64_t datagram_bytes; /* of UDP payload: the size of datagrams now */
    uint64_t cookies_sent;   /* endpoint only, like the next four */
    uint64_t versions_sent;
    uint64_t resets_sent;
    uint64_t resets_received; /* with the right token */
    uint64_t half_open;       /* connections whose address is not validated yet */
    uint64_t paths_changed;   /* times that a peer moved to a different address */
    uint64_t mtu_probes;      /* larger datagrams that were sent to probe the path's MTU */
    uint64_t mtu_falls;       /* times that the path's MTU turned out to be smaller */
    uint64_t marks_received;  /* received packets with the ECN mark CE */
    uint64_t marks_reported;  /* sent packets that arrived with that mark */
    uint64_t ecn_capable;     /* connection only; 1: packets may be marked, and marks arrive */
    /* Message bytes that a loss budget or a deadline abandoned before they were acknowledged. */
    uint64_t payload_given_up;
    uint64_t payload_missing; /* bytes in the gaps of received messages */
    uint64_t messages_gapped; /* received messages that have gaps */
    uint64_t messages_lost;   /* sent messages that were released with RDT_ELOST */
    uint64_t gaps_full;       /* packets dropped because their message had too many gaps */
    uint64_t unplaced;        /* packets dropped because their posted buffer was gone */
    uint64_t cipher;          /* connection only: an enum rdt_cipher */
    uint64_t key_exchanges;   /* endpoint only: incoming handshakes that reached Diffie-Hellman */
    uint64_t handshakes_rejected; /* endpoint only: see rdt_next_rejection */
    uint64_t silent_ns;      /* connection only: rdt_silence_ns at the endpoint's latest call */
    uint64_t batching_stops; /* times that GSO stopped because whole batches were lost */
    uint64_t drops_batches;  /* connection only; 1: no batch has arrived since then */

    /* The delivery rate of a connection, or of all connections of an endpoint together.  For an
     * interval of your own, divide the growth of the first counter by that of the second. */
    uint64_t payload_delivered; /* message bytes that were acknowledged, each counted once */
    uint64_t delivery_ns; /* time with unacknowledged messages, up to the latest of those bytes */
    uint64_t delivery_bytes_per_s; /* of recent bulk data, and kept while idle; 0: none yet */

    uint64_t memory_refusals; /* endpoint only: connections for which the system had no memory */

    /* Repair packets, which only a lossy path carries.  They count among the datagrams too. */
    uint64_t repairs_sent;
    uint64_t repair_bytes_sent; /* UDP payload */
    uint64_t repairs_received;
    uint64_t datagrams_restored; /* from those.  Their sender still counts them as lost */
};

RDT_API void rdt_endpoint_stats(const struct rdt_endpoint *ep, struct rdt_stats *out);
RDT_API int rdt_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn,
                           struct rdt_stats *out);

/* The final values of the connection whose RDT_EV_CLOSED was taken last; zeros before the first. */
RDT_API void rdt_closed_stats(const struct rdt_endpoint *ep, struct rdt_stats *out);

/* Peers that keep repeating their handshake although it was answered: their packets arrive, and
 * ours apparently do not.  Writes at most `cap` addresses, which may be forged, and returns their
 * count. */
RDT_API size_t rdt_unreached_peers(const struct rdt_endpoint *ep, struct rdt_addr *out, size_t cap);

/* ---------- trace ---------- */

enum rdt_trace_kind {
    RDT_TRACE_SENT,     /* a datagram was sent: seq, bytes, type, flags, channel */
    RDT_TRACE_RECEIVED, /* a valid datagram arrived: the same fields */
    RDT_TRACE_ACKED,    /* a packet was acknowledged: seq, bytes, late, rtt_latest_ns */
    RDT_TRACE_LOST,     /* a packet was declared lost: seq, bytes, rtt_latest_ns */
    /* An acknowledgement or a loss was processed: cwnd_bytes to pto_count.  With BBR, state_to is
     * its mode and flags are its corrections; otherwise state_to is NULL. */
    RDT_TRACE_METRICS,
    RDT_TRACE_STATE,    /* state_from, state_to */
    RDT_TRACE_MTU,      /* the size of datagrams changed, from mtu_from to bytes */
    RDT_TRACE_RESTORED, /* a missing packet was restored from repairs: as RDT_TRACE_RECEIVED */
};

/* The corrections that BBR applies at the moment; docs/tracing.md explains them. */
enum rdt_trace_correction {
    RDT_CORRECTION_BOUNDED = 1,
    RDT_CORRECTION_RANDOM_LOSS = 2,
    RDT_CORRECTION_UNEVEN = 4,
    RDT_CORRECTION_POLICER = 8,
    RDT_CORRECTION_DUPLEX = 16,
};

/* Only the fields that enum rdt_trace_kind lists for the event's kind are valid. */
struct rdt_trace {
    enum rdt_trace_kind kind;
    struct rdt_conn conn;
    uint64_t now_ns; /* of the call in which it happened */
    uint64_t seq;
    uint32_t bytes; /* of UDP payload */
    uint8_t type;   /* this and the next two: see docs/protocol.md, section 1 */
    uint8_t flags;
    uint16_t channel;
    bool late; /* the packet had been declared lost */
    uint64_t cwnd_bytes;
    uint64_t in_flight_bytes;
    uint64_t pacing_bps; /* bytes a second; 0: not paced */
    uint64_t rtt_latest_ns;
    uint64_t rtt_smoothed_ns;
    uint64_t rtt_var_ns;
    uint64_t rtt_min_ns;
    uint32_t pto_count; /* probe timeouts in a row */
    const char *state_from;
    const char *state_to;
    uint32_t mtu_from;
};

#ifdef __cplusplus
}
#endif
#endif
