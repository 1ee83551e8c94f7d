/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_ACKER_H
#define RDT_CORE_ACKER_H

/*
 * When an ACK block has to go out: because packets arrived, or because the peer may send more than
 * it knows.
 *
 * DESIGN: an acknowledgement may be lost, the next one says more.  News - raised credits, grants -
 * may not: a peer that waits for it sends nothing that would be answered.  So news travels in
 * packets that ask for an acknowledgement themselves and is sent again, with the newest values,
 * when such a packet is lost.  To keep that rare under load, a small raise waits a little for
 * company.
 *
 * A long stream must not fill a narrow return path with acknowledgements.  So each one adds to a
 * debt that received bytes pay off and a pause cancels.  Above a limit the stream is acknowledged
 * thinly: when the bytes have paid for it, when it pauses, or when the sender asks.
 */

#include <stdbool.h>
#include <stdint.h>

enum {
    ACKER_PACKETS = 8,        /* packets acknowledged by one ACK when nothing hurries */
    ACKER_COST_BYTES = 16384, /* received bytes that pay for one ACK, of about 100 bytes */
    ACKER_THIN_PACKETS = 12,  /* about as many Ethernet datagrams */
    ACKER_FREE = 32,          /* ACKs that a stream may owe */
    ACKER_NEWS_SHARE = 4,     /* a raise by this part of the window is told at once */
};

struct acker {
    uint64_t deadline_ns; /* UINT64_MAX: nothing waits */
    uint64_t largest_ns;  /* when the packet with the largest SEQ arrived */
    uint64_t first_ns;    /* when the first pending packet arrived */
    uint64_t data_ns;     /* when the last packet with data arrived */
    uint32_t spacing_ns;  /* recent peak of the time between such packets */
    uint32_t hold_ns;     /* how long a thinned ACK waits while packets keep coming */
    uint32_t debt_bytes;
    uint32_t pending; /* packets that ask for an acknowledgement and have none */
    bool due;
};

void acker_init(struct acker *acker);

/* A packet that asks for an acknowledgement. */
void acker_on_packet(struct acker *acker, bool urgent, uint64_t now_ns, uint64_t delay_ns);

/* Counts a packet with data.  Returns whether the stream is acknowledged thinly. */
bool acker_on_data(struct acker *acker, uint32_t bytes, uint64_t min_rtt_ns, uint64_t now_ns);

/* With only a few packets per round trip, loss recovery needs every ACK: a gap cancels the debt. */
void acker_on_gap(struct acker *acker, uint64_t min_rtt_ns);

/* Replaces acker_on_packet in such a stream. */
void acker_on_thin_packet(struct acker *acker, uint64_t now_ns, uint64_t delay_ns);

/* How long news may wait: delay_ns, or longer if a stream's next ACK will bring it anyway. */
uint64_t acker_news_delay(const struct acker *acker, uint64_t delay_ns);
void acker_on_sent(struct acker *acker);

/* A block has something to tell that may be lost, and waits until then for others. */
void acker_tell(struct acker *acker, uint64_t deadline_ns);
bool acker_is_due(const struct acker *acker, uint64_t now_ns);

/* What the peer may send at most. */
struct allowance {
    uint64_t credit; /* absolute, as the next */
    uint32_t messages;
    uint32_t share; /* in flight at any time */
};

struct news {
    struct allowance known; /* to the peer, for sure */
    struct allowance sent;  /* in the newest version */
    uint64_t version;       /* of the newest block that carried news; 0: none */
    uint64_t known_version;
    uint64_t deadline_ns; /* UINT64_MAX: no news waits */
    bool due;
};

struct news_step {
    uint64_t credit; /* a raise by so much is told at once */
    uint32_t messages;
};

/* The peer knows `known` from the handshake. */
void news_init(struct news *news, struct allowance known);

/* The allowance is now this: decides whether and when to tell. */
void news_update(struct news *news, struct allowance allowance, struct news_step step,
                 uint64_t deadline_ns);

/* Something that must be told at once: a grant. */
void news_hurry(struct news *news);
bool news_is_due(const struct news *news, uint64_t now_ns);

/* A packet that asks for an acknowledgement carries it; returns the version. */
uint64_t news_on_sent(struct news *news, struct allowance allowance);
void news_on_acked(struct news *news, uint64_t version);
void news_on_lost(struct news *news, uint64_t version);

#endif
