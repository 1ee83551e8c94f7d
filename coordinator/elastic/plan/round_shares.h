/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_ROUND_SHARES_H
#define COORDINATOR_ELASTIC_PLAN_ROUND_SHARES_H

/*
 * DESIGN: the shares and the period of rounds with given members.  Shares follow the members'
 * speeds and sum to the batch, so that all step at about the same rate.  If the fixed costs of a
 * step outweigh such a share, mode local scales all shares up.  Mode auto does not, since fewer
 * steps than the script's leave a higher loss.
 *
 * The running shares and period are kept unless they clearly no longer fit, so any difference from
 * them is worth a new view.
 */

#include <coordinator/elastic/plan/estimate.h>

/* Returns a plan that lists these members without shares.  The main member comes first. */
struct plan round_shares_list(const struct estimates *estimates, uint64_t members);

/* Returns the codec of the totals that a follower receives. */
enum codec_kind round_shares_log_codec(const struct plan_job *job);

/* Returns the running period if that is close to this one, and otherwise this one. */
double round_shares_settle_period(const struct estimates *estimates, double period_ns);

/* Returns the plan with its estimates.  A single member ignores `codec`. */
struct plan round_shares_choose(const struct estimates *estimates, uint64_t members,
                                enum codec_kind codec);

#endif
