/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_DUPLEX_H
#define RDT_CORE_CC_DUPLEX_H

/*
 * Corrects BBR's window and pacing rate while both ends of a short path send bulk data.
 *
 * DESIGN: acknowledgements wait behind the data of their sender, so both directions have the same
 * round trip, and their rates are in the ratio of their windows.  The end with the larger window
 * fills its link, and the other one cannot.  On a short path, BBR's windows differ by chance: they
 * rest on the highest of many brief rate samples, which bursts inflate several times.
 *
 * Both ends can measure both directions, however, and so agree without a message.  The *common
 * rate* is that of the faster direction, over intervals that are much longer than a burst.  It
 * bounds the window and the pacing rate.  The end that falls behind adds its *lag* to its window,
 * so it sends a byte for each byte that it receives.  On a symmetric link that adds no queue.
 *
 * That the link is symmetric is an assumption.  After a short trial it holds only while the peak
 * rates of the two directions are similar, and congestion lowers our peak to the current rate.
 * Repeated congestion leaves only the upper bounds for up to a second, so other flows get their
 * part.  Behind their queue, the common rate and the window would lower each other, so the window
 * is not bounded there.
 *
 * One large, constant window at both ends would also fill the link, but small messages would wait
 * behind all of it.
 */

#include <stdbool.h>
#include <stdint.h>

struct cc_ack;
struct cc_model;

struct cc_duplex_interval {
    uint64_t busy_ns;
    uint64_t tx_bytes;      /* acknowledged by the peer */
    uint64_t limited_bytes; /* of these, sent while the application had no more */
    uint64_t rx_bytes;
    uint64_t rx_payload_bytes; /* of these, in messages; ACKs alone can be a large part */
};

/* All zero at first.  Rates are in bytes per second. */
struct cc_duplex {
    uint64_t rate; /* the common rate; 0: no correction applies */
    uint64_t lag_bytes;
    uint64_t silence_ns; /* the longest recent time without a packet, which the window bridges */
    uint64_t tx_peak;
    uint64_t rx_peak;
    uint64_t acked_ns;         /* of the previous ACK */
    uint64_t received;         /* cc_ack.received at that time */
    uint64_t payload_received; /* likewise */
    struct cc_duplex_interval interval;
    uint16_t backoff_count; /* intervals until recent congestion is forgotten */
    uint8_t trial_count;    /* intervals in which symmetry was assumed without evidence */
    bool was_congested;     /* in this interval */
};

void cc_duplex_on_ack(struct cc_duplex *d, const struct cc_model *m, const struct cc_ack *ack);

/* How many more bytes in flight to give up for congestion.  An end that lags has pushed other flows
 * aside to catch up, and CUBIC takes seconds to regain its share. */
uint64_t cc_duplex_yield(const struct cc_duplex *d, const struct cc_model *m);

/* Losses or marks have lowered the window. */
void cc_duplex_on_congestion(struct cc_duplex *d);

/* These take BBR's own value, and return it unchanged if no correction applies. */
uint64_t cc_duplex_window(const struct cc_duplex *d, const struct cc_model *m, uint64_t bytes);
uint64_t cc_duplex_pacing(const struct cc_duplex *d, const struct cc_model *m, uint64_t rate);

#endif
