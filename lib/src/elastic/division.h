/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_DIVISION_H
#define LIB_ELASTIC_DIVISION_H

/*
 * DESIGN: divides the samples of a synchronous step by their costs, so that the members finish at
 * about the same time.  The coordinator lists each member's speed in the view, and every member
 * derives the same division from that, so a step needs no further message.  All arithmetic is on
 * integers, because members that rounded differently would lose or repeat a sample.
 *
 * An *item* is a sample, or two neighbours if no member may get a single one.  The most expensive
 * item goes first, to the member that would finish it earliest.  Then the member that finishes last
 * gives away or swaps an item for as long as that helps.
 *
 * In a *tilted* step every other rank counts as slower than it is, and in the next such step the
 * remaining ones do.  Each member thus times a large and a small share, which show its fixed cost.
 */

#include "costs.h"

/* The ranks that get less. */
enum division_tilt { TILT_NONE, TILT_EVEN, TILT_ODD };

/* Starts zeroed. */
struct division {
    struct costs costs;
    struct division_item *items; /* (batch): scratch memory */
    /* Copied from the view, so that a forecast needs no lock. */
    uint32_t rank, size;
    struct elastic_speed speeds[ELASTIC_MEMBERS_MAX];
    enum division_tilt tilt;
};

/* The functions below move the samples that they choose to the front, and keep their order. */
struct division_step {
    uint64_t *samples; /* (len) */
    uint32_t len;      /* from 1 to the batch */
    bool avoids_single_samples;
};

struct division_share {
    uint32_t len;  /* samples; may be 0 */
    uint32_t leaf; /* the number of lower ranks that have samples */
};

/* For a member that is alone until it follows a view.  Returns false if there is no memory. */
bool division_open(struct division *division, const float *costs, size_t count, uint32_t batch);
void division_close(struct division *division);

/* The view is synchronous and has costs, and this member is active in it.  It ends a tilt. */
void division_follow_view(struct division *division, const struct elastic_view *view);

/* Tilts the steps that are divided from now on, as the step at this position of the history. */
void division_tilt(struct division *division, uint64_t position);

struct division_share division_choose_own(const struct division *division,
                                          struct division_step step);

/* Chooses up to `count` of the cheapest items, and returns the number of their samples. */
uint32_t division_choose_cheapest(const struct division *division, struct division_step step,
                                  uint32_t count);

#endif
