/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PATHS_H
#define LIB_ELASTIC_PATHS_H

/*
 * DESIGN: what a member measures for the coordinator's map of hosts and zones: the round trips to
 * its peers, and the rates of the links that lead out of its host and its zone.  Its sending rate
 * as a whole says nothing about those links, since most bytes go to its neighbours.  Neighbours
 * send at the same time and about equally much, so a link's rate is a multiple of this member's.
 */

#include "link_rate.h"

#include <cluster/member/peering.h>
#include <cluster/proto/elastic.h>

/* Starts zeroed. */
struct paths {
    uint32_t rated_id; /* as in struct elastic_paths */
    struct link_rate links[LAYOUT_LEVELS];
    uint32_t reported_us[ELASTIC_MEMBERS_MAX]; /* the round trips, by rank; 0: none in this view */
};

void paths_on_view(struct paths *paths, const struct elastic_view *view);

/* The active members of the view that are outside this member's host or zone, a bit for each rank.
 */
uint64_t paths_ranks_outside(const struct elastic_view *view, enum layout_level level);

/* Takes what this member has delivered to those during an exchange. */
void paths_on_exchange(struct paths *paths, const struct elastic_view *view,
                       enum layout_level level, struct link_sample own);

/* For a report that will be sent.  It has only the round trips that are new or clearly shorter. */
void paths_report(struct paths *paths, const struct peering *peering, struct elastic_report *out);

#endif
