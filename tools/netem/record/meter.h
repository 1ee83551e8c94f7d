/* SPDX-License-Identifier: MIT */
#ifndef NETEM_RECORD_METER_H
#define NETEM_RECORD_METER_H

/* Turns the arrivals of one direction into slots, and into feedback.  No clock, no I/O. */

#include "packet.h"

enum { METER_SEEN_MAX = 1024 };

/* Starts zeroed. */
struct meter {
    struct slot slots[SLOTS_MAX + 1]; /* the last takes what arrives after the longest recording */
    struct feedback feedback;
    struct packet newest;
    int64_t newest_us;             /* when it arrived */
    uint64_t seen[METER_SEEN_MAX]; /* recent sequence numbers, to recognize duplicates */
    struct meter_round {
        int64_t first_us, last_us; /* the arrivals of its load */
        uint64_t load_bytes;       /* between them */
        int64_t first_delay_us;
        int64_t excess_losses; /* by how many the recent losses outnumber the arrivals */
        /* The latest load that arrived together.  The path carried it from `from_us` on. */
        struct meter_bunch {
            int64_t from_us, first_us;
            uint32_t bytes;
            bool is_timed; /* load arrived before it, with no outage in between */
        } bunch;
        /* The end of the load, as far as it met heavy loss, on the sender's clock.  It starts at
         * `older`, which moves up to `newer` whenever enough load has followed that. */
        struct meter_tail {
            struct meter_mark {
                int64_t sent_us;
                uint64_t bytes; /* of the round's load, up to this packet */
                uint64_t count; /* of the marks so far */
            } older, newer, last;
        } tail;
        bool has_rate;
        bool is_saturated;
        bool was_held; /* after the load, so its probes may have waited */
        bool has_delay;
        int64_t delay_us; /* the least among its probes */
    } round;
};

/* `wire_len` includes the IP header. */
void meter_on_packet(struct meter *meter, const struct packet *packet, size_t wire_len,
                     int64_t now_us);

/* The number of slots that will not change any more. */
int meter_final_count(const struct meter *meter);

#endif
