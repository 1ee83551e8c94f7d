/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_MTU_H
#define RDT_CORE_MTU_H

/*
 * How large datagrams may be on the way to a peer (after RFC 8899, DPLPMTUD).  Pure arithmetic.
 *
 * DESIGN: data goes out in a size that is known to pass, and single probes find out whether a
 * larger one does, too.  A probe is nobody's loss: window, loss and the life of the connection
 * know nothing of it.  The largest size there may be is tried first, for that is what a program
 * that knows its network asks for; if three probes of it are lost, the search goes on by halves
 * through the sizes that networks have.
 *
 * There are no timers: a search goes on whenever there is data that would fill larger datagrams,
 * and only then.  An idle connection asks nothing.
 *
 * A path that takes less than before is a black hole.  Loss alone does not show one: it is believed
 * in when packets of some size were lost in three separate bursts, eight of them at least, and none
 * of that size came through since the first, while smaller ones did (a packet counts as lost only
 * when a later one has arrived).  Bursts are separate when all of a later one was sent after the
 * earlier one had been noticed, so one bad moment is one burst.
 */

#include <stdbool.h>
#include <stdint.h>

enum {
    MTU_LEAST = 548, /* what every IPv4 host takes */
    MTU_BASE = 1200, /* what a path is trusted with unasked; IPv6 promises 1232 */
    MTU_TRIES = 3,   /* probes of a size that are lost before it is taken for too large */
    MTU_BURSTS = 3,  /* separate bursts of losses that make a black hole ... */
    MTU_SUSPECTS = 8 /* ... of so many packets in all */
};

struct mtu_config {
    uint32_t first; /* bytes of UDP payload to begin with */
    uint32_t most;  /* never more */
    bool is_fixed;  /* `most`, always */
};

struct mtu {
    uint32_t size; /* of the datagrams that carry data */
    uint32_t most;
    bool is_fixed;

    bool is_wanted;    /* data filled a datagram: larger ones would be of use */
    bool is_searching; /* for a larger size */
    bool is_top_fresh; /* `top` itself has not been tried */
    uint32_t top;      /* larger ones do not pass, as far as is known */
    uint32_t candidate;
    uint32_t tries; /* probes of the candidate that were sent */
    uint64_t seqs[MTU_TRIES];
    uint64_t probed_ns; /* when the last of them left */
    uint64_t again_ns;  /* the next search */
    uint64_t wait_ns;   /* between the next two */

    uint32_t bursts;       /* of losses since a packet of the suspected size came through */
    uint32_t suspects;     /* packets lost in them */
    uint32_t suspect_size; /* nothing of this size has come through since; while bursts > 0 */
    uint32_t earlier_size; /* the same, without the newest burst */
    uint32_t burst_size;   /* largest packet that the newest burst lost */
    uint64_t burst_end;    /* SEQ: what was sent before belongs to the newest burst */
};

void mtu_init(struct mtu *mtu, const struct mtu_config *config);

/* The peer takes no more than this; or the path showed in the handshake that it carries so much,
 * and nothing is known of more. */
void mtu_limit(struct mtu *mtu, uint32_t most);
void mtu_begin_at(struct mtu *mtu, uint32_t size);

/* ---------- up ---------- */

/* The size of the probe to send now; 0: none.  wait_ns: how long an answer takes at most. */
uint32_t mtu_next_probe(struct mtu *mtu, uint64_t now_ns, uint64_t wait_ns);

/* There is no room on the way for one as large: what was not tried yet is left for another search.
 */
void mtu_postpone(struct mtu *mtu);

void mtu_on_probe_sent(struct mtu *mtu, uint64_t seq, uint64_t now_ns);

/* Packets first .. last were acknowledged, for what that says about probes. */
void mtu_on_probe_range(struct mtu *mtu, uint64_t first, uint64_t last);

static inline void mtu_on_range(struct mtu *mtu, uint64_t first, uint64_t last)
{
    if (mtu->tries > 0)
        mtu_on_probe_range(mtu, first, last);
}

/* ---------- down ---------- */

/* What is trusted to pass where `size` does not. */
uint32_t mtu_floor(const struct mtu *mtu);

/* What to send, beside a packet of `size`, after so many probe timeouts in a row. */
uint32_t mtu_careful(const struct mtu *mtu, uint32_t timeouts);

/* A packet that is no probe was acknowledged. */
static inline void mtu_on_acked(struct mtu *mtu, uint32_t bytes)
{
    if (mtu->bursts > 0 && bytes >= mtu->suspect_size)
        mtu->bursts = 0;
}

/* One was found lost, because a later one had arrived; next_seq: of the next packet to be sent.
 * True: that was the last proof of a black hole, and `size` is smaller now. */
bool mtu_on_lost(struct mtu *mtu, uint64_t seq, uint32_t bytes, uint64_t next_seq);

/* The sender's own machine says that no more than this fits the route.  A later search looks again.
 */
void mtu_on_route(struct mtu *mtu, uint32_t bytes);

/* The peer is somewhere else: nothing is known of the path. */
void mtu_on_moved(struct mtu *mtu);

#endif
