/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_H
#define RDT_CORE_CC_H

/*
 * Congestion control: how many bytes may be in flight, and how fast they may leave.
 *
 * Algorithms stand behind a table of functions and share the model of the path, which is kept here.
 * Feed each ACK once, after losses were detected with it; then read cwnd_bytes and pacing_bps.
 */

#include <rdt/rdt.h>

#include "../recovery/rate.h"
#include "cc_bbr.h"
#include "cc_cubic.h"
#include "cc_lan.h"
#include "cc_model.h"

struct cc;

struct cc_config {
    enum rdt_cc algorithm;
    uint32_t datagram_bytes; /* the largest datagram sent */
    uint64_t fixed_window;   /* RDT_CC_FIXED */
    uint32_t loss_permille;  /* RDT_CC_BBR: see rdt_config */
    uint64_t seed;           /* of the probe's phase: flows must not probe in step */
};

/* One ACK with at least one newly acknowledged packet. */
struct cc_ack {
    uint64_t now_ns;
    uint64_t delivered;              /* rate.delivered, this ACK included */
    uint64_t lost_bytes;             /* found lost with this ACK */
    uint64_t lost_sent_ns;           /* when the newest of these left */
    uint64_t in_flight_before_bytes; /* before this ACK and its losses */
    uint64_t in_flight_bytes;        /* after */
    uint64_t rtt_ns;                 /* sample of this ACK, its delay taken off; 0: none */
    uint64_t smoothed_rtt_ns;
    uint64_t pending_bytes;           /* that the application wants sent, in flight or not */
    uint64_t received;                /* bytes that have come from the peer so far */
    uint64_t payload_received;        /* of these, new bytes of messages */
    uint64_t silence_ns;              /* the longest wait for a packet since the previous ACK */
    bool is_beside_others;            /* further connections of the endpoint have data pending */
    const struct rate_sample *sample; /* finished */
};

/* Losses found by a timer, without an ACK. */
struct cc_loss {
    uint64_t now_ns;
    uint64_t lost_bytes;
    uint64_t lost_sent_ns; /* when the newest of these left */
};

/* A packet that was counted as lost has arrived after all. */
struct cc_spurious {
    uint64_t bytes;
    uint64_t sent_ns;
};

/* More packets were marked CE on their way: some queue is filling. */
struct cc_ce {
    uint64_t now_ns;
    uint64_t packets; /* so many more */
    uint64_t sent_ns; /* when the newest packet acknowledged with them left */
};

/* What an algorithm is doing, for the trace. */
struct cc_status {
    const char *mode;    /* a string constant; NULL: the algorithm reports none */
    uint8_t corrections; /* of enum rdt_trace_correction */
};

struct cc_ops {
    void (*init)(struct cc *cc, const struct cc_config *config);
    void (*on_ack)(struct cc *cc, const struct cc_ack *ack);
    void (*on_loss)(struct cc *cc, const struct cc_loss *loss);
    void (*on_spurious)(struct cc *cc, const struct cc_spurious *spurious);
    void (*on_persistent_congestion)(struct cc *cc, uint64_t now_ns);

    /* Comes before the on_ack of the same ACK.  Who marks its packets owes an answer that yields
     * like one to a loss (RFC 3168), once a round trip; without one, NULL, nothing is marked. */
    void (*on_ce)(struct cc *cc, const struct cc_ce *ce);

    struct cc_status (*status)(const struct cc *cc); /* may be NULL */
};

struct cc {
    const struct cc_ops *ops;
    uint64_t cwnd_bytes;
    uint64_t pacing_bps; /* bytes a second; 0: not paced */
    uint32_t datagram_bytes;
    struct cc_model model; /* kept by cc.c, read by the algorithms */
    union {                /* the algorithm's own */
        struct cc_bbr bbr;
        struct cc_cubic cubic;
        struct cc_lan lan;
    };
};

static inline uint64_t cc_datagrams(const struct cc *cc, uint64_t count)
{
    return count * cc->datagram_bytes;
}

extern const struct cc_ops cc_bbr_ops;
extern const struct cc_ops cc_cubic_ops;
extern const struct cc_ops cc_fixed_ops;
extern const struct cc_ops cc_lan_ops;

/* false: no algorithm has this number. */
bool cc_is_known(enum rdt_cc algorithm);

void cc_init(struct cc *cc, const struct cc_config *config);

/* in_flight_before: bytes in flight without this packet. */
void cc_on_sent(struct cc *cc, uint64_t in_flight_before, uint64_t now_ns);
void cc_on_ack(struct cc *cc, const struct cc_ack *ack);
void cc_on_loss(struct cc *cc, const struct cc_loss *loss);

void cc_on_spurious(struct cc *cc, const struct cc_spurious *spurious);

/* Whether packets may be marked, and marks that have come. */
bool cc_answers_ce(const struct cc *cc);
void cc_on_ce(struct cc *cc, const struct cc_ce *ce);

/* Nothing came back for three probe timeouts. */
void cc_on_persistent_congestion(struct cc *cc, uint64_t now_ns);

/* The recent losses had a cause that is now avoided: datagrams that were too large, or batches. */
void cc_on_losses_explained(struct cc *cc, uint64_t now_ns);

/* The path carries datagrams of another size now. */
void cc_set_datagram(struct cc *cc, uint32_t bytes);

struct cc_status cc_status(const struct cc *cc);

/* How many more bytes the window lets out. */
uint64_t cc_room(const struct cc *cc, uint64_t in_flight_bytes);

#endif
