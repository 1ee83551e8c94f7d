/* SPDX-License-Identifier: MIT */
#ifndef NETEM_RECORD_ROWS_H
#define NETEM_RECORD_ROWS_H

/*
 * Turns the slots of both directions into the rows of two traces.  What a slot did not measure
 * comes from its neighbours.
 *
 * A policer's bucket refills between the loads, and lets the start of each pass at any rate.  So if
 * most loads ended with the same admitted rate, no row is faster than that.
 *
 * Without synchronized clocks, only the sum of the two delays and their changes can be known.  The
 * shortest round trip is split evenly, and changes go to the direction in which they happened.
 */

#include "packet.h"

struct row {
    double rate_mbit, delay_ms, loss_percent;
};

struct rows {
    struct row up[SLOTS_MAX], down[SLOTS_MAX];
    int count;
};

/* Returns false if a direction has no measurement of its rate or delay. */
bool rows_estimate(struct rows *out, const struct slot *up, const struct slot *down, int count);

#endif
