/* SPDX-License-Identifier: MIT */
#ifndef RDT_RDT_H
#define RDT_RDT_H

/*
 * Reliable messages over UDP: the protocol core.
 *
 * The core does no I/O.  Bytes, time and randomness come in as arguments; datagrams and events are
 * pulled out as data.  Whoever owns the socket (rdt/uring.h, a simulator, your own loop) does:
 *
 *     for each datagram received      rdt_input(ep, &arrival, now);
 *     if (now >= rdt_deadline(ep))    rdt_on_timeout(ep, now);
 *     while (rdt_next_event(ep, &ev)) react: rdt_send, rdt_post, rdt_release ...
 *     while (rdt_next_train(ep, now, buf, cap, &train)) send it
 *     sleep until rdt_deadline(ep) or the next datagram
 *
 * Go round at least every fifth of the peer's dead_ns, however long the work: a program that does
 * not for all of it is dead to its peer.
 *
 * Time is any monotonic count of nanoseconds; the origin does not matter.  One endpoint belongs to
 * one thread; different endpoints are independent.  The library changes no globals once it is
 * loaded, never prints, never exits, never aborts because of input and allocates only in rdt_open.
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
    RDT_PROTOCOL_VERSION = 3, /* of what goes over the wire: docs/protocol.md */
};

/* The version of these headers.  The number is major * 10000 + minor * 100 + patch. */
#define RDT_VERSION        "0.7.0"
#define RDT_VERSION_NUMBER 700

/* The version of the library in use. */
RDT_API const char *rdt_version(void);
RDT_API int rdt_version_number(void);

#define RDT_FOREVER UINT64_MAX /* as a timeout or deadline: none */

/* ---------- errors ---------- */

enum rdt_err {
    RDT_OK = 0,
    RDT_EAGAIN = -1,    /* full; nothing was queued; one RDT_EV_WRITABLE will follow */
    RDT_EINVAL = -2,    /* an argument is out of its documented range */
    RDT_ENOMEM = -3,    /* the allocator said no */
    RDT_ECONN = -4,     /* the handle names no connection, or one that is closing */
    RDT_EMSGSIZE = -5,  /* larger than a message may be, or than the posted buffer */
    RDT_ESYS = -6,      /* a system call failed; errno says why (drivers only) */
    RDT_ELIMIT = -7,    /* a configured limit is reached (connections, posts) */
    RDT_EEXIST = -8,    /* this (channel, tag) is posted already */
    RDT_ABORTED = -9,   /* status of a release: cancelled, or the connection ended before the peer
                           acknowledged */
    RDT_EREFUSED = -10, /* status of a release: the peer refused the message (rdt_refuse) */
    RDT_ELOST = -11, /* status of a release: the message was given up before the peer acknowledged
                       enough of it (deadline_ns, loss_budget) */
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

/* One received datagram.  The bytes are the core's to change until rdt_input returns, and are to be
 * left alone while rdt_has_segments. */
struct rdt_arrival {
    struct rdt_addr from;
    struct rdt_addr local; /* the address it was sent to; all zero: unknown */
    void *bytes;
    size_t len;
    uint8_t ecn; /* the two ECN bits */
};

/* Datagrams for one destination: all segment_len long, only the last may be shorter (UDP GSO). */
struct rdt_train {
    struct rdt_addr to;
    struct rdt_addr local; /* send from here; all zero: any */
    size_t len;            /* bytes, of the body too */
    size_t segment_len;
    uint8_t ecn;      /* the two ECN bits of every datagram: 0, or 2 where a queue may mark it */
    const void *body; /* rdt_next_train_lent: what is not in the buffer; NULL: nothing */
    size_t body_at;   /* so many bytes of the buffer come before it */
    size_t body_len;
};

/* ---------- configuration ---------- */

struct rdt_allocator {
    void *(*alloc)(void *ctx, size_t size); /* 64-byte aligned, or NULL */
    void (*free)(void *ctx, void *ptr);
    void *ctx;
};

/* Congestion control.  Numbers that are missing are not used. */
enum rdt_cc {
    RDT_CC_AUTO = 0,  /* what suits most paths: RDT_CC_BBR */
    RDT_CC_FIXED = 1, /* a constant window of fixed_window bytes, for tests */
    RDT_CC_BBR = 2,   /* a model of the path: its rate, its delay, its own losses */
    RDT_CC_CUBIC = 3, /* RFC 9438, what TCP does on most machines: yields to every loss */
    RDT_CC_LAN = 4    /* a window and a delay target, not paced: for who is alone on a path of less
                         than 200 us */
};

enum {
    RDT_CC_MAX = 4, /* no algorithm has a larger number */
};

/* "auto", "fixed", "bbr", "cubic", "lan"; NULL: there is no such algorithm. */
RDT_API const char *rdt_cc_name(enum rdt_cc algorithm);

/* Whether a listening endpoint has an unknown address prove itself before it spends memory on it,
 * which costs the client a round trip. */
enum rdt_cookies {
    RDT_COOKIES_AUTO = 0, /* while a quarter of connections_max has not proved itself */
    RDT_COOKIES_ALWAYS = 1,
    RDT_COOKIES_NEVER = 2
};

enum { RDT_KEY_BYTES = 32 };

enum rdt_cipher {
    RDT_CIPHER_NONE = 0,
    RDT_CIPHER_CHACHA20_POLY1305 = 1,
    RDT_CIPHER_AES256_GCM = 2, /* if both CPUs have AES instructions */
    RDT_CIPHER_AEGIS256 = 3    /* if both sides also have librdt 0.4.0 and libsodium 1.0.19 */
};

struct rdt_trace; /* at the end */

/* Zero in a field means the default beside it; UINT64_MAX in dead_ns or handshake_ns, for ever. */
struct rdt_config {
    size_t size;         /* sizeof(struct rdt_config): fields are added at the end only */
    uint8_t entropy[32]; /* from getrandom, or from a seed; all randomness comes from it */
    struct rdt_allocator allocator; /* reserved addresses; see rdt_open */
    bool listen;                    /* accept connections */
    enum rdt_cc cc;                 /* RDT_CC_AUTO */
    uint32_t connections_max;       /* 64 */
    uint32_t datagram_max;          /* 65507 bytes of UDP payload, the most; 548 ... 65507 */
    uint32_t train_segments_max;    /* 44 datagrams */
    uint32_t train_bytes_max;       /* 65507; never below datagram_max */
    uint32_t
        messages_max;          /* 256 outgoing messages pending per connection; a sixteenth of them
                                  is kept for those up to RDT_SMALL_MAX.  Unless it is set, large messages
                                  also take the slots of small_messages_max if the path needs them */
    uint64_t send_bytes_max;   /* 1 GiB of outgoing bytes pending per connection; a single larger
                                  message is taken when nothing else is pending, and one up to
                                  RDT_SMALL_MAX in any case */
    uint32_t incoming_max;     /* 256 messages arriving or not yet released per connection */
    uint32_t posts_max;        /* 256 posted buffers per connection */
    uint32_t pool_message_max; /* 65536: larger messages need a posted buffer; at least 8 */
    uint64_t pool_bytes; /* For messages without a posted buffer, in all: 16 MiB, and more on demand
                            (docs/tuning.md); a message of pool_message_max has to fit.  With less
                            than 4/3 of that for each of connections_max, what finds no room has to
                            be sent again when many send at once */
    uint64_t fixed_window;     /* 1 MiB, RDT_CC_FIXED */
    uint64_t dead_ns;          /* 2.5 s without a valid packet: the peer is dead.  Raise it for a
                                  peer that may not get round for so long */
    uint64_t ping_ns;          /* dead_ns / 5, at most 15 s: so much silence, and a PING; has to
                                  be less than dead_ns */
    uint64_t handshake_ns;     /* 10 s after the first INIT, no answer yet: RDT_CLOSED_TIMEOUT */
    uint64_t max_ack_delay_ns; /* 1 ms, at most 1 s; up to five times as long on a long path */
    enum rdt_cookies cookies;  /* RDT_COOKIES_AUTO */
    uint8_t reset_key[32]; /* secret: with the same one an endpoint that was started anew can tell
                              the peers of the old one so.  All zero: drawn from the entropy, and
                              peers notice after dead_ns */
    /* Datagrams are as large as the path to the peer carries, and both sides' datagram_max allow.
     * That is found out by probes while there is data to fill them, and found again when it
     * changes.  They must never be fragmented: the sender sets DF. */
    uint32_t datagram_first; /* 1200: the size to begin with; 548 ..., cut to datagram_max.  Where
                                the route is known (rdt_uring_route_datagram), begin with that */
    bool datagram_fixed;     /* datagram_max, always: no probes, and nothing smaller either */
    bool no_ecn;             /* send nothing as ECT(0).  Without it each path is tried first */
    /* NULL, or who is told what connections do, see struct rdt_trace.  It must not call the
     * endpoint back.  rdt/trace.h has one that writes JSON. */
    void (*trace)(void *ctx, const struct rdt_trace *event);
    void *trace_ctx;
    uint64_t receive_buffer_bytes; /* 212992; what the socket holds for this endpoint before the
                                      kernel drops: rdt_uring_receive_buffer, or SO_RCVBUF as
                                      getsockopt tells it.  Peers are kept from having more under
                                      way together than half of it, except on a long path: one
                                      whose shortest round trip is 2 ms, or from 200 us on if that
                                      half would not carry 1.6 Gbit/s.  UINT64_MAX: no bound */
    uint32_t loss_permille; /* 20: RDT_CC_BBR takes a round trip for congested that loses so many
                               thousandths more than the path does by itself and waits longer, too;
                               at most 500 */
    uint32_t busy_max;      /* connections_max: how many may have packets in flight at a time.  The
                               messages of others wait until one of these has nothing in flight; until
                               then such a connection lives, answers and receives, but what comes out
                               of order has to be sent again.  Each takes 4.2 MB of address space, of
                               which it touches what it uses, and idle ones use none */
    char *why; /* NULL, or where rdt_open says in one line which field it does not take, and why */
    size_t why_cap;
    bool
        send_fifo; /* Send the messages of a channel one after the other instead of interleaved. The
                      first then arrive sooner, but a small one waits for a large one before it. */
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
     * defaults to 200 ms at most, however long dead_ns is, and PINGs go beside probes, too.  Time
     * for which this process was paused is not the peer's silence.  RDT_EV_MOVED occurs
     * only with it.  RDT_CLOSED_EXITED comes early, which assumes that the peer has it, too. */
    bool monitor_peers;
    /* 0, or how long a peer may be silent while nothing suggests that it is gone; at least dead_ns.
     * dead_ns then applies only after an ICMP "port unreachable" (rdt_input_unreachable) or a RESET
     * that cannot be verified, and the reason is RDT_CLOSED_EXITED.  PINGs stay as frequent. */
    uint64_t outage_ns;
};

struct rdt_endpoint; /* opaque */

/* A connection of one endpoint.  A handle outlives its connection: later calls get RDT_ECONN. */
struct rdt_conn {
    uint32_t slot;
    uint32_t generation; /* never 0: an all-zero handle names nothing */
};

/* Reserves addresses for all that it will ever need, which take memory only once they are used.
 * With an allocator of yours, or too few addresses, the default pool stays at 16 MiB and fewer
 * packets may be in flight.  RDT_EINVAL, RDT_ENOMEM. */
RDT_API int rdt_open(struct rdt_endpoint **out, const struct rdt_config *config);
RDT_API void rdt_free(struct rdt_endpoint *ep);

/* Returns the memory of closed connections and of an idle pool to the system, unless it came from
 * your allocator.  It is cheap enough for every iteration of a loop, and rdt/uring.h calls it for
 * you.  Returns when it has more to do, or RDT_FOREVER. */
RDT_API uint64_t rdt_trim(struct rdt_endpoint *ep, uint64_t now_ns);

/* ---------- the wire's side ---------- */

/* Takes one datagram.  What the wire brings is counted in the statistics, never the caller's error.
 */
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
 * Writes the next datagrams to send into buf (cap >= datagram_max).  false: nothing to send now.
 * The bytes are final; whether they leave the machine is not the core's concern (a failed send is
 * a lost packet).
 */
RDT_API bool rdt_next_train(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                            struct rdt_train *out);

/*
 * The same for a driver that sends from several places (sendmsg with an iovec) and so saves a copy:
 * of a train that is one datagram with a long piece of a message, that piece stays where
 * rdt_send was told, as out->body; buf has the rest, len - body_len bytes.  The body may be read
 * until the next call of rdt_input, rdt_next_event, rdt_move_body, rdt_close or rdt_free with this
 * endpoint.  An endpoint with a key always copies.
 */
RDT_API bool rdt_next_train_lent(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                                 struct rdt_train *out);

/*
 * A hint from who sends: the route to this peer (its port does not matter) takes no datagrams
 * larger than that, the kernel says (EMSGSIZE).  What was too large is lost, and without the hint
 * is found lost a little later.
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

/* When rdt_on_timeout wants to be called; UINT64_MAX: never, until something else happens. */
RDT_API uint64_t rdt_deadline(const struct rdt_endpoint *ep);
RDT_API void rdt_on_timeout(struct rdt_endpoint *ep, uint64_t now_ns);

/* ---------- connections ---------- */

/* Starts a handshake.  RDT_EV_CONNECTED or RDT_EV_CLOSED follows.  RDT_ELIMIT, RDT_EINVAL. */
RDT_API int rdt_connect(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint64_t now_ns,
                        struct rdt_conn *out);

/*
 * Ends a connection.  With flush_ns > 0 first waits up to that long (UINT64_MAX: for ever) until
 * the peer acknowledged everything queued.  RDT_EV_RELEASED for what is queued and one
 * RDT_EV_CLOSED follow, the latter when rdt_next_train has given the farewell; both sides get one.
 * The farewell may be lost: whoever goes on serving the endpoint repeats it until the peer answers,
 * and rdt_deadline is UINT64_MAX when that is done and there is no other connection.  RDT_ECONN.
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

/* Ends it now, telling the peer once.  RDT_EV_RELEASED (RDT_ABORTED) and RDT_EV_CLOSED follow. */
RDT_API int rdt_abort(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns);

/* The peer's current address.  RDT_ECONN. */
RDT_API int rdt_peer(const struct rdt_endpoint *ep, struct rdt_conn conn, struct rdt_addr *out);

/* How long no valid packet has come from the peer; 0 unless the connection is open. */
RDT_API uint64_t rdt_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn,
                                uint64_t now_ns);

/* Replaces dead_ns and outage_ns for this side of one connection; 0 restores them.  The silence so
 * far counts.  PINGs go every fifth of it, if that is less than ping_ns.  RDT_ECONN. */
RDT_API int rdt_set_dead(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t dead_ns,
                         uint64_t now_ns);

/* Replaces ping_ns for this side of one connection, until the next rdt_set_dead.  PINGs still go at
 * least every fifth of the silence that ends it.  RDT_ECONN; RDT_EINVAL if ping_ns is 0. */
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

/* ---------- messages ---------- */

enum {
    RDT_HEAD_MAX = 64,
    RDT_CHANNELS = 16,
    RDT_SMALL_MAX = 4096, /* bytes: a message that needs no place or credit that large ones have */
};
#define RDT_MESSAGE_MAX UINT32_MAX /* bytes, head and body together */

/* What a message carries; the wire tells the two apart.  Only an UPDATE may be delivered with bytes
 * missing, and only if its sender allows it. */
enum rdt_kind {
    RDT_DATA = 0,
    RDT_UPDATE = 2, /* model updates: weights and gradients */
};

/*
 * One message: head, then body.  The head is copied by rdt_send; the body is borrowed until the
 * RDT_EV_RELEASED with this `user` and must not change until then.  (An empty body is released
 * too.)  An ordered message is delivered after every earlier ordered one of its channel; an
 * unordered one as soon as it is whole.  Within a channel every other turn to send is that of the
 * oldest message, and the others take turns in the rest: they do not all end at the same moment.
 * An ordered one gives its turns to the oldest, if that is ordered too.
 *
 * Lower channels are sent first.  What one train holds may leave before a small message of a lower
 * channel, but nothing else: it passes by what waits for room at the peer.  Up to 336 bytes (of an
 * UPDATE 328; 8 fewer with a key) it does not wait for the window either, but for eight datagrams
 * of such between two acknowledgements.
 *
 * An UPDATE may have a loss budget.  Bytes of it that are lost are not sent again as long as the
 * budget will do for them and for what will be lost of the rest, and the receiver gets the message
 * - its RDT_EV_MESSAGE names the gaps - when all bytes have had the chance to arrive once, and no
 * more than the budget are missing.  RDT_EV_RELEASED (RDT_OK) comes when it is known to have it.
 * With a budget of the whole length (SIZE_MAX will do) it is best effort.  A message of which
 * nothing is acknowledged ends with RDT_ELOST; one of which nothing comes is not delivered.
 *
 * Whatever the budget, no more than 128 stretches stay lost: with one more all of them are sent
 * again, and it begins anew.  In datagrams of Ethernet so many are lost of 17 MB at 1 % loss, of
 * 3.5 MB at 5 %.  Of much longer messages most of what is lost is repeated; several shorter ones
 * save that.
 *
 * An UPDATE may have a deadline.  What is not acknowledged by then is given up, whether it was sent
 * or not.  If that is no more than the budget, and all of it was granted, it ends as above.  Else
 * RDT_EV_RELEASED says RDT_ELOST at once, and the receiver gets the message if what it has is
 * enough for the budget (acknowledgements may be late), else not at all, as if it had been
 * cancelled.
 *
 * Ordered messages behind one that ends either way are delivered.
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
    size_t loss_budget;   /* UPDATE: bytes that may be missing, never more */
    uint64_t deadline_ns; /* UPDATE: so long after rdt_send it is given up; 0: never */
};

/*
 * Queues a message.  Nothing is queued on failure: RDT_EAGAIN (messages_max or send_bytes_max
 * reached; exactly one RDT_EV_WRITABLE follows when there is room again), RDT_ECONN, RDT_EMSGSIZE,
 * RDT_EINVAL.  May be called before RDT_EV_CONNECTED.
 */
RDT_API int rdt_send(struct rdt_endpoint *ep, struct rdt_conn conn,
                     const struct rdt_message *message, uint64_t now_ns);

/*
 * Takes a message back: the newest with this `user` that has not been released.  Its
 * RDT_EV_RELEASED follows at once, with RDT_ABORTED, and the body is yours again.  The peer forgets
 * what it has of it (RDT_EV_CANCELLED), and delivers the ordered messages behind it; but it may
 * have delivered the whole message already.  Costs the same however many messages are pending.
 * RDT_EINVAL: there is none such.  RDT_ECONN.
 */
RDT_API int rdt_cancel(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user,
                       uint64_t now_ns);

/*
 * The newest message with this `user` that has not been released is read from `body` from now on,
 * which holds the same bytes.  The old body is yours again.  So a message can be sent from where it
 * is, and copied only if that memory is needed early.  RDT_EINVAL: there is none such, or `body` is
 * NULL.  RDT_ECONN.
 */
RDT_API int rdt_move_body(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user,
                          const void *body);

/* Where one message is to land.  The buffer is the core's until RDT_EV_MESSAGE, RDT_EV_CANCELLED,
 * rdt_unpost or RDT_EV_CLOSED.  The first two name it; the last gives back all that are left, and
 * names none: keep a list of them. */
struct rdt_landing {
    void *buf;
    size_t cap; /* head and body of the message fit; with `segments` 0 is any length */
    uint64_t tag;
    uint16_t channel;
    void *user;    /* comes back in RDT_EV_MESSAGE, RDT_EV_SEGMENT or RDT_EV_CANCELLED */
    bool segments; /* no buffer (buf is NULL): tell what comes as it comes, see RDT_EV_SEGMENT */
};

/*
 * Posts a buffer for the next message with this (channel, tag) that has none.  May come before the
 * message or after its RDT_EV_OFFER; before saves a copy, and can save a round trip.
 * If all of an offered message is there already, its RDT_EV_MESSAGE follows at once.
 * RDT_EEXIST, RDT_ELIMIT, RDT_ECONN, RDT_EINVAL; RDT_EMSGSIZE when the message has been offered and
 * is larger than cap (it stays offered). A message that turns out larger than its posted buffer is
 * offered instead; the post stays until rdt_unpost.
 */
RDT_API int rdt_post(struct rdt_endpoint *ep, struct rdt_conn conn,
                     const struct rdt_landing *landing, uint64_t now_ns);

/* Takes a post back.  RDT_EINVAL: not posted, or bytes are landing in it already. */
RDT_API int rdt_unpost(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel,
                       uint64_t tag);

/*
 * Says no to a message that was offered (RDT_EV_OFFER): the oldest of this channel and tag.  Its
 * sender gets RDT_EV_RELEASED with RDT_EREFUSED; ordered messages behind it are delivered.
 * RDT_EINVAL: none such is offered, or it was posted meanwhile.  RDT_ECONN.
 */
RDT_API int rdt_refuse(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel,
                       uint64_t tag, uint64_t now_ns);

/* Gives a pooled message (rdt_event.pooled) back.  Until then it holds the sender's credit. */
RDT_API void rdt_release(struct rdt_endpoint *ep, const void *bytes, uint64_t now_ns);

/* ---------- events ---------- */

enum rdt_event_kind {
    RDT_EV_CONNECTED, /* handshake done; `incoming` says who began */
    RDT_EV_MESSAGE,   /* a message: whole, or with gaps that its sender allows */
    RDT_EV_OFFER,     /* a message larger than pool_message_max waits for rdt_post or rdt_refuse */
    RDT_EV_RELEASED, /* the body of a sent message is yours again, exactly once.  RDT_OK: the peer's
                        endpoint has all of it.  Its program may not: an ordered message waits for
                        those before it, and is lost if the connection ends first */
    RDT_EV_WRITABLE, /* after RDT_EAGAIN: there is room again */
    RDT_EV_CLOSED, /* the last event of a connection; what is left of posted buffers is yours again.
                      Comes after rdt_next_train gave the farewell to the peer, if there is one */
    RDT_EV_CANCELLED, /* the sender took back or gave up a message that was under way, see below */
    RDT_EV_SEGMENT,   /* a stretch of a message that was posted with `segments`, see below */
    RDT_EV_MOVED,     /* with monitor_peers: the peer has proved a new address, `peer` */
};

/* RDT_EV_CANCELLED tells of messages that were offered or that have a posted buffer, which is yours
 * again; of others you have never heard. */

enum rdt_closed {
    RDT_CLOSED_LOCAL = 0,           /* rdt_close or rdt_abort here */
    RDT_CLOSED_PEER = 1,            /* the peer closed */
    RDT_CLOSED_DEAD = 2,            /* dead_ns without a valid packet */
    RDT_CLOSED_TIMEOUT = 3,         /* no answer to the handshake */
    RDT_CLOSED_PROTOCOL = 4,        /* the peer broke the protocol */
    RDT_CLOSED_REFUSED = 5,         /* the peer does not accept connections, or has no room */
    RDT_CLOSED_RESET = 6,           /* the peer was started anew, or has forgotten the connection */
    RDT_CLOSED_VERSION = 7,         /* the peer speaks another version of the protocol */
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

/* Takes the oldest of the latest 16.  Anyone can cause them, so limit the rate of logging. */
RDT_API bool rdt_next_rejection(struct rdt_endpoint *ep, struct rdt_rejection *out);

/* Bytes of a message that never came.  They are zero in the buffer. */
struct rdt_gap {
    uint32_t offset;
    uint32_t len;
};

struct rdt_event {
    enum rdt_event_kind kind;
    struct rdt_conn conn;
    struct rdt_addr peer; /* CONNECTED, CLOSED, MOVED */
    bool incoming;        /* CONNECTED: the peer began */
    bool pooled;      /* MESSAGE: rdt_release(bytes) when done; else bytes is your posted buffer */
    uint16_t channel; /* MESSAGE, OFFER, CANCELLED, SEGMENT */
    enum rdt_kind type;     /* as channel */
    enum rdt_closed reason; /* CLOSED */
    int status;       /* RELEASED: RDT_OK (acknowledged), RDT_ABORTED, RDT_EREFUSED, RDT_ELOST;
                         CLOSED: RDT_ABORTED if the peer aborted or left messages unacknowledged */
    uint32_t version; /* CLOSED with RDT_CLOSED_VERSION: the newest that the peer speaks */
    uint64_t tag;     /* as channel */
    uint8_t *bytes;   /* MESSAGE: 64-byte aligned when pooled; CANCELLED: your posted buffer,
                         or NULL when it was only offered */
    size_t len;       /* MESSAGE, OFFER, CANCELLED: of the message; SEGMENT: of the stretch */
    void *user;       /* of the landing; RELEASED: of the message; see also rdt_set_user */
    const uint8_t *segment; /* SEGMENT: valid until the next rdt_next_event or rdt_input */
    size_t offset;          /* SEGMENT: of its first byte in the message */
    size_t message_len;     /* as channel: of the whole message */
    const struct rdt_gap
        *gaps; /* MESSAGE: what is missing, by rising offset, no two touching; NULL:
                  nothing.  The endpoint's: valid until the next rdt_next_event */
    size_t gap_count;
    size_t missing; /* bytes in all gaps */
};

/*
 * For who only adds up what comes, or writes it away: a landing with `segments` gets each stretch
 * of the message exactly once, in any order, straight from the datagram it came in; then
 * RDT_EV_MESSAGE, without bytes, says that it is whole, or which gaps were never told.  Stretches
 * begin and end at multiples of eight bytes, but for the end of the message: no aligned number is
 * ever torn, though `segment` itself need not be aligned.  The bytes are valid until the next
 * event is taken, and rdt_input must not be called before all of them were.  After
 * RDT_EV_CANCELLED or RDT_EV_CLOSED no more come.  A post for a message that was offered tells
 * first what has come already (RDT_ELIMIT: take some events first).
 */

/*
 * Saves the events of a GRO batch.  After an RDT_EV_SEGMENT, takes the next events as far as they
 * are segments of the same length that continue it, and returns their count.  The i-th of them,
 * from 1, lies at event.segment + i * *stride, and has the offset event.offset + i * event.len.
 * All stay valid as long as the event's own segment.  0: none, or the event was of a different
 * kind.
 */
RDT_API size_t rdt_take_segments(struct rdt_endpoint *ep, size_t *stride);

/* Segments wait to be taken: rdt_input would change them. */
RDT_API bool rdt_has_segments(const struct rdt_endpoint *ep);

/* Takes the oldest event.  Events wait for as long as you like; messages hold credit meanwhile. */
RDT_API bool rdt_next_event(struct rdt_endpoint *ep, struct rdt_event *out);

/* ---------- statistics ---------- */

struct rdt_stats {
    size_t size; /* set it to sizeof(struct rdt_stats) before the call */
    uint64_t datagrams_sent;
    uint64_t datagrams_received; /* valid ones */
    uint64_t bytes_sent;         /* UDP payload */
    uint64_t bytes_received;
    uint64_t payload_sent;          /* message bytes, first copies */
    uint64_t payload_retransmitted; /* message bytes, later copies */
    uint64_t payload_received;      /* message bytes, new ones */
    uint64_t datagrams_retransmitted;
    uint64_t lost;      /* own packets declared lost */
    uint64_t spurious;  /* of those, acknowledged after all */
    uint64_t duplicate; /* packets received twice */
    uint64_t reordered; /* packets received after a later one */
    uint64_t corrupt;   /* wrong HASH or authentication tag */
    uint64_t malformed; /* too short, unknown type or bits, lengths that do not fit */
    uint64_t stray;     /* no connection, wrong state, outside the replay window */
    uint64_t pool_full; /* packets dropped because the pool had no room */
    uint64_t ptos;
    uint64_t messages_sent; /* acknowledged: whole, or all but their loss budget */
    uint64_t messages_received;
    uint64_t connections; /* open now (endpoint only) */
    uint64_t rtt_min_ns;  /* 0: none measured (connection only, as all below) */
    uint64_t rtt_smoothed_ns;
    uint64_t cwnd_bytes;
    uint64_t in_flight_bytes;
    uint64_t pacing_bps;     /* bytes a second; 0: not paced */
    uint64_t datagram_bytes; /* of UDP payload: the size of datagrams now */
    uint64_t cookies_sent;   /* endpoint only, as the next four */
    uint64_t versions_sent;
    uint64_t resets_sent;
    uint64_t resets_received; /* with the right token */
    uint64_t half_open;       /* connections now that have not yet proved their address */
    uint64_t
        paths_changed;   /* times that a peer was followed to another address (connection, too) */
    uint64_t mtu_probes; /* larger datagrams sent to see whether they pass; both are counted for */
    uint64_t mtu_falls;  /* connections, too; times that the path turned out to take less */
    uint64_t marks_received;   /* packets that a queue on their way had marked (ECN, CE) */
    uint64_t marks_reported;   /* own packets that the peer received so */
    uint64_t ecn_capable;      /* connection only; 1: packets may be marked, and marks arrive */
    uint64_t payload_given_up; /* own message bytes not acknowledged when a budget or a deadline
                                  ended their message */
    uint64_t payload_missing;  /* message bytes that never came: the gaps */
    uint64_t messages_gapped;  /* received ones that have any */
    uint64_t messages_lost;    /* own ones released with RDT_ELOST */
    uint64_t gaps_full;        /* packets dropped because their message had too many gaps */
    uint64_t unplaced;         /* or the buffer that was posted for it had gone */
    uint64_t cipher;           /* connection only: an enum rdt_cipher */
    uint64_t key_exchanges;    /* endpoint only: incoming handshakes that reached Diffie-Hellman */
    uint64_t handshakes_rejected; /* endpoint only: see rdt_next_rejection */
    uint64_t silent_ns;      /* connection only: rdt_silence_ns at the endpoint's latest call */
    uint64_t batching_stops; /* times that a path lost whole trains, and got single datagrams */
    uint64_t drops_batches;  /* connection only; 1: no train has arrived since the last of those */

    /* The delivery rate of a connection, or of all connections of an endpoint together.  For an
     * interval of your own, divide the growth of the first counter by that of the second. */
    uint64_t payload_delivered; /* message bytes that were acknowledged, each counted once */
    uint64_t delivery_ns; /* time with unacknowledged messages, up to the latest of those bytes */
    uint64_t delivery_bytes_per_s; /* of recent bulk data, and kept while idle; 0: none yet */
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
    RDT_TRACE_SENT,     /* a datagram was written: seq, bytes, type, flags, channel */
    RDT_TRACE_RECEIVED, /* one under the connection's key passed every check: the same */
    RDT_TRACE_ACKED, /* the peer has one of ours: seq, bytes, late, rtt_latest_ns (since it left) */
    RDT_TRACE_LOST,  /* one of ours was given up: seq, bytes, rtt_latest_ns */
    RDT_TRACE_METRICS, /* an acknowledgement or a loss was worked in: cwnd_bytes to pto_count; with
                          BBR its mode in state_to (else NULL) and its corrections in flags */
    RDT_TRACE_STATE,   /* state_from, state_to */
    RDT_TRACE_MTU,     /* the size of datagrams changed, from mtu_from to bytes */
};

/* The corrections that BBR applies at the moment; docs/tracing.md explains them. */
enum rdt_trace_correction {
    RDT_CORRECTION_BOUNDED = 1,
    RDT_CORRECTION_RANDOM_LOSS = 2,
    RDT_CORRECTION_UNEVEN = 4,
    RDT_CORRECTION_POLICER = 8,
    RDT_CORRECTION_DUPLEX = 16,
};

/* What the fields mean that the kind does not name is nothing. */
struct rdt_trace {
    enum rdt_trace_kind kind;
    struct rdt_conn conn;
    uint64_t now_ns; /* of the call in which it happened */
    uint64_t seq;
    uint32_t bytes; /* of UDP payload */
    uint8_t type;   /* docs/protocol.md, section 1, as the next two */
    uint8_t flags;
    uint16_t channel;
    bool late; /* it had been given up */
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
