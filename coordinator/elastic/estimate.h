/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ESTIMATE_H
#define COORDINATOR_ELASTIC_ESTIMATE_H

/* How long the members of an elastic group take to compute and to exchange, by their reports. */

#include <coordinator/elastic/plan.h>

/* The running members' mean waits for an exchange.  The member that starts last waits least, and
 * not at all if it finds all data there already. */
struct measured_waits {
    bool are_known;    /* otherwise both are 0 */
    double least_ns;   /* what the network adds to a synchronous step */
    double longest_ns; /* what an exchange lasts */
};

bool estimate_is_measured(const struct group_member *who);

/* A member that has not been measured is tried as if it were like the others. */
struct elastic_times estimate_times(const struct shares_problem *problem,
                                    const struct group_member *who);

struct measured_waits estimate_waits(const struct shares_problem *problem);

/* Of the totals that a follower receives. */
uint32_t estimate_log_codec(const struct elastic_model *model);

/* The bytes of one gradient.  Only its parameters are compressed. */
double estimate_gradient_len(const struct elastic_model *model, enum codec_kind codec);

/* That each of `size` members sends in an exchange. */
double estimate_bytes(const struct shares_problem *problem, uint32_t codec, uint32_t size);

/* By the rate of the member's own link, which is optimistic on a shared medium. */
double estimate_transfer_ns(const struct shares_problem *problem, const struct group_member *who,
                            double bytes);

#endif
