/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: at 1 Gbit/s datagrams arrive a few at a time, and the wake-up and acknowledgement for
 * each group cost more than its bytes.  A pause saves both, but it delays the end of a message and
 * slows any sender that waits for our reply.  So the rate is first measured without pauses, which
 * also exempts short messages, and pauses continue only while that rate holds.  If it drops at
 * once, the sender was waiting for us, and further attempts back off exponentially.
 */
#include "coalesce.h"

enum {
    MEASURE_NS = 2000000,
    GAP_NS = 1000000,      /* a longer silence ends a stream */
    SLEEPS_MIN = 10,       /* per measurement: with fewer there is little to save */
    BYTES_MIN = 4 << 10,   /* per pause: about 80 Mbit/s */
    BYTES_MAX = 128 << 10, /* about 2.6 Gbit/s: faster streams arrive in large batches anyway */
    SOCKET_SHARE = 4,      /* a pause fills at most a quarter of the socket */
    FULL_LEN_MIN = 1200,
    PAUSES_MAX = 128,  /* then the rate is measured again */
    PAUSES_PROVEN = 3, /* a stream that survives this many does not wait for us */
    BACKOFF_MAX_NS = 512000000,
};

void coalesce_init(struct coalesce *c, uint64_t socket_bytes)
{
    const uint64_t share = socket_bytes / SOCKET_SHARE;

    *c = (struct coalesce){.bytes_max = share < BYTES_MAX ? share : BYTES_MAX};
}

static void restart(struct coalesce *c, uint64_t now_ns)
{
    c->start_ns = now_ns;
    c->bytes = 0;
    c->sleeps = 0;
    c->largest_len = 0;
}

static uint64_t bytes_per_pause(const struct coalesce *c, uint64_t now_ns)
{
    return c->bytes * COALESCE_PAUSE_NS / (now_ns - c->start_ns);
}

/* A message almost always ends in a shorter datagram. */
static bool is_inside_message(const struct coalesce *c)
{
    return c->last_len >= FULL_LEN_MIN && c->last_len == c->largest_len;
}

static void end_measurement(struct coalesce *c, uint64_t now_ns)
{
    c->expected_bytes = bytes_per_pause(c, now_ns);
    if (c->sleeps >= SLEEPS_MIN && c->expected_bytes >= BYTES_MIN &&
        c->expected_bytes <= c->bytes_max && now_ns >= c->retry_ns)
        c->pauses = 1;
    restart(c, now_ns);
}

static void end_pause(struct coalesce *c, uint64_t now_ns)
{
    const uint64_t bytes = bytes_per_pause(c, now_ns);
    const bool has_slowed = 3 * bytes < 2 * c->expected_bytes;

    if (c->pauses > PAUSES_PROVEN) {
        c->backoff_ns = 0;
    } else if (has_slowed) {
        c->retry_ns = now_ns + c->backoff_ns;
        if (c->backoff_ns < BACKOFF_MAX_NS)
            c->backoff_ns = c->backoff_ns ? 2 * c->backoff_ns : MEASURE_NS;
    }
    c->pauses = has_slowed || bytes > c->bytes_max || c->pauses == PAUSES_MAX ? 0 : c->pauses + 1;
    restart(c, now_ns);
}

bool coalesce_on_sleep(struct coalesce *c, uint64_t now_ns)
{
    c->sleeps++;
    if (coalesce_is_active(c)) {
        if (now_ns - c->start_ns >= COALESCE_PAUSE_NS) /* else a deadline cut the pause short */
            end_pause(c, now_ns);
    } else if (now_ns - c->last_sleep_ns > GAP_NS) {
        restart(c, now_ns);
    } else if (now_ns - c->start_ns >= MEASURE_NS) {
        if (is_inside_message(c))
            end_measurement(c, now_ns);
        else if (now_ns - c->start_ns >= MEASURE_NS + GAP_NS)
            restart(c, now_ns);
    }
    c->last_sleep_ns = now_ns;
    return coalesce_is_active(c);
}
