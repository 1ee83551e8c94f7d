/* SPDX-License-Identifier: MIT */
#ifndef LIB_TOPOLOGY_H
#define LIB_TOPOLOGY_H

/*
 * DESIGN: how the ranks agree on what chooses a collective's routes.  Each rank reports its round
 * trips to rank 0, which finds the hosts and zones and sends the result to all.
 *
 * The first such *survey* has only the handshakes to go by, and those happen while the machines
 * are busy starting the ranks.  So two more follow, after fixed numbers of collectives.  Each
 * result applies from a later fixed collective on, by which time it has normally arrived.
 */

#include "bootstrap.h"

#include <cluster/group/zones.h>

enum { TOPOLOGY_SURVEYS = 3 };

struct survey {
    struct layout layout;
    uint64_t pair_rtt_ns; /* of a group of two ranks; UINT64_MAX: not measured */
};

struct topology {
    struct bootstrap *bootstrap;
    struct zone_name zone;   /* of this rank; set by the user */
    uint32_t reported_count; /* the surveys to which this rank has contributed */
    uint32_t known_count;
    struct survey surveys[TOPOLOGY_SURVEYS];
    struct rank_report *reports; /* (size) on rank 0; otherwise NULL */
};

/* false: no memory. */
bool topology_open(struct topology *topology, struct bootstrap *bootstrap);
void topology_close(struct topology *topology);

void topology_on_round_trips(struct topology *topology, uint32_t rank, const uint8_t *bytes,
                             size_t len);
void topology_on_layout(struct topology *topology, uint32_t rank, const uint8_t *bytes, size_t len);

/* Sends what is due once the group has connected and this rank has the results of so many
 * collectives. */
void topology_advance(struct topology *topology, uint64_t completed);

/* For the collective with this number, and valid until topology_close.  NULL: it has to wait. */
const struct survey *topology_survey(const struct topology *topology, uint64_t sequence);

#endif
