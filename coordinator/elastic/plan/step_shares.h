/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_STEP_SHARES_H
#define COORDINATOR_ELASTIC_PLAN_STEP_SHARES_H

/* The members, shares and route of synchronous steps with a given codec. */

#include <coordinator/elastic/plan/estimate.h>

/* Whether the links of these members are slow enough for overlap or compression to be considered.
 * What `is_in_use` stays until they are clearly faster than that. */
bool step_shares_is_link_limited(const struct estimates *estimates, uint64_t members,
                                 bool is_in_use);

struct step_request {
    uint64_t pool;
    uint32_t size_min, size_max; /* the first is at most the pool's size and a step's parts */
    enum codec_kind codec;
};

/* Returns the fastest such plan, with its estimates. */
struct plan step_shares_choose(const struct estimates *estimates, struct step_request request);

#endif
