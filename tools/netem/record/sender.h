/* SPDX-License-Identifier: MIT */
#ifndef NETEM_RECORD_SENDER_H
#define NETEM_RECORD_SENDER_H

/*
 * The traffic that measures one direction.  No clock, no I/O.
 *
 * DESIGN: capacity shows only while the path is saturated, but its own delay and loss only while it
 * is not.  So each round has three phases: load above the capacity, a drain until the receiver
 * reports that the load has left the path, and small probes on the empty path.  The load is paced
 * and not clocked by acknowledgements, which would measure the return path as well.  A sender
 * without feedback stays in the drain, at 20 small packets a second.
 */

#include "packet.h"

enum sender_phase { SENDER_LOAD, SENDER_DRAIN, SENDER_PROBE };

/* Rates are in Mbit/s, which is also bits per microsecond. */
struct sender {
    enum sender_phase phase;
    double max_mbit;
    double capacity_mbit; /* the estimate */
    double load_mbit;
    bool is_warm;
    size_t overhead_len; /* of the IP and UDP headers */
    int64_t phase_start_us;
    double due_us; /* of the next packet */
    uint64_t seq;
    uint32_t round, probe_count;
};

void sender_init(struct sender *sender, double max_mbit, size_t overhead_len);
void sender_on_feedback(struct sender *sender, const struct feedback *feedback, int64_t now_us);

/* Sets the kind, time and numbers of a packet that is due, and returns its length, or else 0. */
size_t sender_next(struct sender *sender, int64_t now_us, struct packet *out);

#endif
