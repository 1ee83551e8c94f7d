/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_LINK_TEST_H
#define NODE_DOCTOR_LINK_TEST_H

/*
 * Measures the path to the coordinator with PROBE messages, each of which is answered.  No I/O.
 *
 * The MTU comes first, because the transport loses datagrams while it searches.  Loss is counted on
 * a slow stream of small probes, since the rate tests may overflow a queue by themselves.  Each
 * rate is that of the sender's transport, so a last probe fetches the coordinator's counters.
 */

#include <cluster/group/deliveries.h>
#include <cluster/member/uplink.h>

enum link_direction { LINK_OUT, LINK_IN, LINK_DIRECTIONS };
enum link_phase { LINK_MTU, LINK_LOSS, LINK_RATE_OUT, LINK_RATE_IN, LINK_COUNTERS, LINK_DONE };

struct link_counts {
    uint64_t sent, received; /* datagrams */
};

/* Starts zeroed but for bulk_max.  Results are valid for the phases before `phase`, and the rates
 * in LINK_DONE. */
struct link_test {
    uint32_t bulk_max; /* probes that the coordinator allows for each rate */
    enum link_phase phase;
    uint32_t datagram_bytes[LINK_DIRECTIONS];
    double loss[LINK_DIRECTIONS]; /* 0 to 1 */
    double bytes_per_s[LINK_DIRECTIONS];
    bool drops_batches[LINK_DIRECTIONS]; /* the rate tests supply the batches */
    uint64_t rtt_ns;

    uint32_t sent, answered; /* probes of this phase */
    uint64_t began_ns, next_ns;
    struct deliveries before_rate[LINK_DIRECTIONS];
    uint64_t mtu_attempts;  /* by both transports */
    uint32_t settled_count; /* answers since the last attempt */
    struct link_counts before_loss[LINK_DIRECTIONS], latest[LINK_DIRECTIONS];
};

void link_test_on_answer(struct link_test *test, const struct uplink *uplink,
                         const struct message *answer);

/* Sends what is due.  Returns when to call it again if no answer comes. */
uint64_t link_test_advance(struct link_test *test, struct uplink *uplink);

#endif
