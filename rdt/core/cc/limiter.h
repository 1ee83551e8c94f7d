/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LIMITER_H
#define RDT_CORE_LIMITER_H

/*
 * The rate limit of an endpoint.  Pure arithmetic: no clock, no allocation.
 *
 * DESIGN: a limit is a schedule: one number says until when the link is booked.  A connection with
 * data books the next free interval for one quantum of bytes, and may spend them once it begins.
 * Only then does it book again, so busy connections take turns, and each gets the same bytes as in
 * deficit round robin.  There is no queue to maintain, so endpoints in different processes can
 * share a schedule.  A token bucket would go to whichever sender wakes first.
 *
 * Acknowledgements, keep-alives, handshakes and probes are "control": they must not wait behind
 * data.  They leave at once and book their time afterwards, which delays the data.  A second
 * schedule keeps them to half of the rate.  Beyond that the endpoint pauses briefly, and its next
 * acknowledgements each cover more packets.
 *
 * The rate of a policer (shared_policer.h) is one more schedule, which only the connections behind
 * it book.  Control does not count there, because a pause would stop the other connections too.
 */

#include <rdt/rdt.h>

enum {
    LIMITER_BITS_PER_S_MIN = 64000, /* below it, keep-alives would wait for seconds */
    LIMITER_LIMITS_MAX = 2,         /* the endpoint's own, and a shared one */
};

#define LIMITER_BITS_PER_S_MAX UINT64_C(1000000000000)

struct limiter {
    uint32_t count;    /* of `limits`; 0: there is no limit */
    bool has_admitted; /* the batch that is being written has data */
    struct {
        uint64_t bytes_per_s;
        struct rdt_shared_limit *schedules;
    } limits[LIMITER_LIMITS_MAX];
    struct rdt_shared_limit own;
    uint64_t quantum_bytes;
    uint64_t policer_booked_ns;
    uint64_t resume_ns; /* control has exceeded its part, so nothing leaves before this */
};

/* What one connection has booked.  Starts zeroed. */
struct booking {
    int64_t credit_bytes;         /* negative: its last datagram took more than was left */
    uint64_t next_bytes;          /* of the turn that has not been credited yet; 0: there is none */
    uint64_t next_ns;             /* when that turn begins */
    uint64_t policer_bytes_per_s; /* 0: the connection is not behind the policer */
};

/* The bytes of one turn, which no datagram should exceed.  UINT64_MAX without a limit. */
uint64_t limiter_quantum(const struct rdt_config *config);

/* The limiter must not move afterwards.  It borrows config->shared_limit. */
void limiter_init(struct limiter *limiter, const struct rdt_config *config);

static inline bool limiter_is_set(const struct limiter *limiter)
{
    return limiter->count > 0;
}

/* Whether the connection's data has to book turns. */
static inline bool limiter_applies(const struct limiter *limiter, const struct booking *booking)
{
    return limiter_is_set(limiter) || booking->policer_bytes_per_s > 0;
}

/* The connection's next turns also keep to the policer's rate; 0: to none. */
void limiter_set_policer(const struct limiter *limiter, struct booking *booking,
                         uint64_t bytes_per_s);

/* The bytes that the headers below librdt add to a packet for this peer. */
uint64_t limiter_header_bytes(const struct rdt_addr *peer);

/* Whether a connection may send data now.  `unsent_bytes` estimates how much it has. */
bool limiter_admits(struct limiter *limiter, struct booking *booking, uint64_t unsent_bytes,
                    uint64_t now_ns);

/* When to ask again after a refusal; 0 without a limit. */
static inline uint64_t limiter_deadline(const struct booking *booking)
{
    return booking->credit_bytes > 0 ? 0 : booking->next_ns;
}

/* For how long the connection will wait after it has sent about `bytes` more. */
uint64_t limiter_wait_ns(const struct booking *booking, uint64_t bytes, uint64_t now_ns);

/* The bytes after which the connection's next batch must end. */
uint64_t limiter_budget(const struct limiter *limiter, const struct booking *booking);

/* A batch has left.  Pass the connection's booking if limiter->has_admitted, and otherwise NULL. */
void limiter_spend(struct limiter *limiter, struct booking *booking, const struct rdt_train *train,
                   uint64_t now_ns);

#endif
