/* SPDX-License-Identifier: MIT */
#include "limiter.h"

#include "../recovery/rate.h"
#include "cc.h"

#include <assert.h>

enum {
    ETHERNET_PAYLOAD = 1472,    /* of UDP over IPv4 */
    HEADERS_IPV4 = 14 + 20 + 8, /* Ethernet, IP and UDP */
    HEADERS_IPV6 = 14 + 40 + 8,
    QUANTUM_NS = 2000000,
    POLICER_QUANTUM_NS = 500000, /* the turns that connections save up must fit into a bucket */
    LATE_NS = 5000000,           /* what a late sender may make up for, and an idle one save */
    CONTROL_PART = 2,            /* control may take one part in so many of the rate ... */
    CONTROL_BURST_BYTES = 4096,  /* ... and be ahead of that by a handshake, or by LATE_NS */
    MESSAGE_HEADERS = 160,       /* an estimate for all headers of a message of one datagram ... */
    HEADERS_PART = 12,           /* ... and for those of a longer one, as a part of its length */
};

static uint64_t quantum_of(uint64_t bytes_per_s, uint64_t duration_ns)
{
    return cc_most(rate_bytes_in(bytes_per_s, duration_ns), ETHERNET_PAYLOAD);
}

uint64_t limiter_quantum(const struct rdt_config *config)
{
    uint64_t bits_per_s =
        config->rate_limit_bits_per_s ? config->rate_limit_bits_per_s : UINT64_MAX;

    if (config->shared_limit)
        bits_per_s = cc_least(bits_per_s, config->shared_limit->bits_per_s);
    if (bits_per_s == UINT64_MAX)
        return UINT64_MAX;
    return quantum_of(bits_per_s / 8, QUANTUM_NS);
}

static void add_limit(struct limiter *limiter, struct rdt_shared_limit *limit)
{
    assert(limiter->count < LIMITER_LIMITS_MAX);
    limiter->limits[limiter->count].bytes_per_s = limit->bits_per_s / 8;
    limiter->limits[limiter->count++].schedules = limit;
}

void limiter_init(struct limiter *limiter, const struct rdt_config *config)
{
    *limiter = (struct limiter){.own.bits_per_s = config->rate_limit_bits_per_s,
                                .quantum_bytes = limiter_quantum(config)};
    if (config->rate_limit_bits_per_s > 0)
        add_limit(limiter, &limiter->own);
    if (config->shared_limit)
        add_limit(limiter, config->shared_limit);
}

void limiter_set_policer(const struct limiter *limiter, struct booking *booking,
                         uint64_t bytes_per_s)
{
    booking->policer_bytes_per_s = bytes_per_s;
    if (!limiter_applies(limiter, booking))
        *booking = (struct booking){.credit_bytes = 0};
}

uint64_t limiter_header_bytes(const struct rdt_addr *peer)
{
    return rdt_addr_is_v4(peer) ? HEADERS_IPV4 : HEADERS_IPV6;
}

static uint64_t turn_bytes(const struct limiter *limiter, const struct booking *booking)
{
    if (booking->policer_bytes_per_s == 0)
        return limiter->quantum_bytes;
    return cc_least(limiter->quantum_bytes,
                    quantum_of(booking->policer_bytes_per_s, POLICER_QUANTUM_NS));
}

/* Appends an interval to a schedule that other threads may be using.  Returns its start. */
// NOLINTNEXTLINE(readability-non-const-parameter): the builtin writes through it
static uint64_t book(uint64_t *end_ns, uint64_t duration_ns, uint64_t now_ns)
{
    const uint64_t earliest_ns = now_ns > LATE_NS ? now_ns - LATE_NS : 0;
    uint64_t seen_ns = __atomic_load_n(end_ns, __ATOMIC_RELAXED);
    uint64_t start_ns;

    do {
        start_ns = cc_most(seen_ns, earliest_ns);
    } while (!__atomic_compare_exchange_n(end_ns, &seen_ns, start_ns + duration_ns, true,
                                          __ATOMIC_RELAXED, __ATOMIC_RELAXED));
    return start_ns;
}

/* Returns when every limit allows these bytes. */
static uint64_t book_bytes(struct limiter *limiter, uint64_t bytes, uint64_t now_ns)
{
    uint64_t start_ns = 0;

    for (uint32_t i = 0; i < limiter->count; i++) {
        const uint64_t duration_ns = rate_time_of(limiter->limits[i].bytes_per_s, bytes);

        start_ns =
            cc_most(start_ns, book(&limiter->limits[i].schedules->booked_ns, duration_ns, now_ns));
    }
    return start_ns;
}

/* Books at most one turn, for what the credit does not cover. */
static void book_turn(struct limiter *limiter, struct booking *booking, uint64_t unsent_bytes,
                      uint64_t now_ns)
{
    const uint64_t needed = unsent_bytes + unsent_bytes / HEADERS_PART + MESSAGE_HEADERS;
    const int64_t missing = (int64_t)needed - booking->credit_bytes;

    assert(booking->next_bytes == 0);
    if (missing <= 0)
        return;
    booking->next_bytes = cc_least((uint64_t)missing, turn_bytes(limiter, booking) + HEADERS_IPV6);
    booking->next_ns = book_bytes(limiter, booking->next_bytes, now_ns);
    if (booking->policer_bytes_per_s == 0)
        return;
    const uint64_t duration_ns = rate_time_of(booking->policer_bytes_per_s, booking->next_bytes);

    booking->next_ns =
        cc_most(booking->next_ns, book(&limiter->policer_booked_ns, duration_ns, now_ns));
}

bool limiter_admits(struct limiter *limiter, struct booking *booking, uint64_t unsent_bytes,
                    uint64_t now_ns)
{
    assert(limiter_applies(limiter, booking));
    if (booking->next_bytes == 0)
        book_turn(limiter, booking, unsent_bytes, now_ns);
    if (booking->next_bytes > 0 && now_ns >= booking->next_ns &&
        booking->credit_bytes < (int64_t)turn_bytes(limiter, booking)) {
        booking->credit_bytes += (int64_t)booking->next_bytes;
        booking->next_bytes = 0;
        book_turn(limiter, booking, unsent_bytes, now_ns);
    }
    limiter->has_admitted = limiter->has_admitted || booking->credit_bytes > 0;
    return booking->credit_bytes > 0;
}

uint64_t limiter_wait_ns(const struct booking *booking, uint64_t bytes, uint64_t now_ns)
{
    const bool has_credit_left = booking->credit_bytes > (int64_t)(bytes + bytes / HEADERS_PART);

    return has_credit_left || booking->next_ns < now_ns ? 0 : booking->next_ns - now_ns;
}

uint64_t limiter_budget(const struct limiter *limiter, const struct booking *booking)
{
    const int64_t credit = booking->credit_bytes;
    const int64_t after_booking = credit + (int64_t)turn_bytes(limiter, booking);

    assert(limiter_applies(limiter, booking));
    if (credit > 0)
        return (uint64_t)credit;
    return after_booking > 0 ? (uint64_t)after_booking : 1;
}

/* TCP divides a large datagram into packets, so each of those counts with headers of its own. */
static uint64_t wire_bytes(const struct rdt_train *train)
{
    const uint64_t packet_len = cc_least(train->segment_len, ETHERNET_PAYLOAD);
    const uint64_t packets = (train->len + packet_len - 1) / packet_len;

    return train->len + packets * limiter_header_bytes(&train->to);
}

static void spend_on_control(struct limiter *limiter, uint64_t bytes, uint64_t now_ns)
{
    book_bytes(limiter, bytes, now_ns);
    for (uint32_t i = 0; i < limiter->count; i++) {
        const uint64_t bytes_per_s = limiter->limits[i].bytes_per_s / CONTROL_PART;
        const uint64_t duration_ns = rate_time_of(bytes_per_s, bytes);
        const uint64_t burst_ns = rate_time_of(bytes_per_s, CONTROL_BURST_BYTES);
        uint64_t *schedule = &limiter->limits[i].schedules->control_ns;
        const uint64_t end_ns = book(schedule, duration_ns, now_ns) + duration_ns;

        if (end_ns > burst_ns)
            limiter->resume_ns = cc_most(limiter->resume_ns, end_ns - burst_ns);
    }
}

void limiter_spend(struct limiter *limiter, struct booking *booking, const struct rdt_train *train,
                   uint64_t now_ns)
{
    assert(train->segment_len > 0);
    if (booking)
        booking->credit_bytes -= (int64_t)wire_bytes(train);
    else
        spend_on_control(limiter, wire_bytes(train), now_ns);
}
