/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_SHARED_POLICER_H
#define RDT_CORE_SHARED_POLICER_H

/*
 * An endpoint's estimate of a policer that its exchanges and connections share.  It yields one rate
 * for the limiter, and the hosts to which that applies.  Pure arithmetic.
 *
 * DESIGN: cc_policer.h finds the policer of one long stream by slowing it down.  Exchanges end too
 * soon for that, and such trials would cost them much under random loss.  So the evidence here is
 * passive.  The *load* is what the endpoint has sent in about the last round trip, to the hosts
 * that lose packets.  A token bucket drops the *late* packets, which leave under a load above the
 * mean, and passes the *early* ones.  Random loss treats both alike.  A host that shows this
 * difference under heavy, lasting loss becomes a *member*.  So does one that loses over a third, as
 * several steady streams behind one policer do.  No other host is ever limited.
 *
 * A new member adds to the rate what it has received while it had packets in flight.  From there
 * the rate rises in growing steps, and falls by the share that is lost when the bucket runs out.
 * That also finds how much faster than the policer's own rate a short exchange may leave.
 *
 * These rules end a limit that does not fit:
 *   - No losses return, so the policer has gone.
 *   - The losses go on far below a rate that was delivered, so they have a different cause.  The
 *     members then wait before they may join again.
 *   - A member loses much less or much more than the others, so it is on a different path.  It
 *     leaves and waits.
 *   - After many reductions the evidence is collected anew, which ends any other mistake.
 *
 * A lone stream remains the job of cc_policer.h.  So do streams behind policers of their own, such
 * as those to a server's clients, which have no common rate.
 */

#include <rdt/rdt.h>

#include "../recovery/loss_counts.h"
#include "../recovery/sent.h"

enum { SHARED_POLICER_HOSTS = 64 };

/* What became of the packets of some time. */
struct policer_slice {
    uint64_t busy_ns;   /* for which some were in flight */
    uint64_t newest_ns; /* when one was last acknowledged or declared lost */
    uint64_t acked_bytes;
    uint32_t packet_count;
    uint32_t lost_count;
};

/* A host that has lost a packet.  All of its ports and connections count together. */
struct policer_host {
    uint8_t ip[sizeof((struct rdt_addr *)0)->ip];
    uint64_t used_ns;
    struct policer_slice recent;
    double mean_load_bytes;
    struct loss_counts early;
    struct loss_counts late;
    struct loss_counts compared;     /* a member's packets since it was last compared with all */
    struct loss_counts total_before; /* the policer's `total` before those */
    uint32_t wait_packets;           /* before it may join again */
    uint8_t doublings;               /* of the next wait */
    bool was_lost;                   /* its newest packet */
    bool is_member;
};

/* All zero at first. */
struct shared_policer {
    uint64_t rate_bytes_per_s;   /* with the headers that the limiter counts; 0: no limit */
    uint64_t proven_bytes_per_s; /* the most that was delivered during a reduction */
    uint64_t lossy_bytes_per_s;  /* the rate that is being reduced; 0: the rate is rising */
    uint64_t changed_ns;         /* when the rate began to rise or to fall */
    struct policer_slice slice;  /* of the members; it lasts at least a round trip */
    struct loss_counts total;    /* of all members, ever */
    double usual_share;   /* of their recent packets that were lost while the rate was rising */
    uint32_t clean_count; /* slices since the last reduction */
    uint32_t raise_count; /* those of them that raised the rate */
    uint32_t reduction_count;
    bool has_held; /* set by the owner: the limit has delayed data in this slice */
    double load_bytes;
    uint64_t load_ns; /* when the load had that value */
    uint32_t host_count;
    struct policer_host hosts[SHARED_POLICER_HOSTS];
};

/* A packet that has been acknowledged, or declared lost. */
struct policer_packet {
    const struct sent_record *record;
    uint64_t wire_bytes;
    uint64_t now_ns;
    uint64_t rtt_ns; /* smoothed */
    bool is_lost;
    bool is_evidence; /* false: it met a long queue, or its connection is left to cc_policer.h */
};

/* Returns NULL if the host has no entry. */
struct policer_host *shared_policer_find(struct shared_policer *p, const struct rdt_addr *peer);

/* As shared_policer_find, but adds an entry, which may replace that of an idle host.  Returns NULL
 * if all are in use. */
struct policer_host *shared_policer_add(struct shared_policer *p, const struct rdt_addr *peer,
                                        uint64_t now_ns);

/* Whether an entry that was returned for this peer is still its own.  `host` may be NULL. */
bool policer_host_is(const struct policer_host *host, const struct rdt_addr *peer);

/* A packet leaves for a host that has an entry.  Returns the load, for its record. */
float shared_policer_on_sent(struct shared_policer *p, size_t len, uint64_t rtt_ns,
                             uint64_t now_ns);

void shared_policer_on_packet(struct shared_policer *p, struct policer_host *host,
                              const struct policer_packet *packet);

#endif
