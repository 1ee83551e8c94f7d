/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_QUALITY_H
#define COORDINATOR_ELASTIC_PLAN_QUALITY_H

/* Which modes and codecs a kind of run may use, and what they cost it.  What the user has named is
 * always allowed.  docs/design/scheduling.md gives the reasons for these rules. */

#include <coordinator/elastic/plan/input.h>
#include <coordinator/elastic/plan/policy.h>

/* The codecs of gradients, by falling bits. */
enum { QUALITY_CODECS = 4 };
extern const enum codec_kind quality_codecs[QUALITY_CODECS];

/* Whether so many members may take synchronous steps with this codec, which may be CODEC_F32. */
bool quality_allows_gradients(const struct policy *policy, const struct plan_job *job,
                              uint32_t members, enum codec_kind codec);

enum rounds_verdict {
    ROUNDS_ALLOWED,
    ROUNDS_NOT_WANTED, /* the user has named mode sync, or a codec for gradients */
    ROUNDS_UNFIT,      /* the job's `fitness` has the cause */
    ROUNDS_FEW_MICRO_BATCHES,
    ROUNDS_FINE_TUNING,
    ROUNDS_OPTIMIZER,
    ROUNDS_PLAIN_MEAN, /* most of the model would not be equalized, as with embeddings */
    ROUNDS_MANY_MEMBERS,
    ROUNDS_SMALL_BATCH,
    ROUNDS_TOO_FEW,
    ROUNDS_NOT_REQUESTED /* nothing else speaks against them, so mode auto would allow them */
};

/* Whether so many members may merge their weights once in `round_steps` steps of the run. */
enum rounds_verdict quality_judge_rounds(const struct policy *policy, const struct plan_job *job,
                                         uint32_t members, double round_steps);

/* Whether rounds that are allowed may not begin yet, because the members are measuring the job. */
bool quality_awaits_fitness(const struct plan_job *job, uint32_t members);

/* Whether the rounds of so many members rest on measurements, which a comparison could overturn. */
bool quality_compares_rounds(const struct plan_job *job, uint32_t members);

/* Whether it is time to interrupt rounds for a comparison.  It would delay the run by `cost_ns`. */
bool quality_is_comparison_due(const struct plan_job *job, const struct plan *rounds,
                               double steps_left, double cost_ns);

/* Returns the fewest samples of a local step. */
double quality_share_min(const struct policy *policy, const struct plan_job *job);

/* Returns the most steps of the run that mode auto puts into a round, or 0 for no limit. */
uint32_t quality_round_steps_max(const struct policy *policy, const struct plan_job *job,
                                 uint32_t members);

/* Returns the factor by which such rounds need more samples than exact steps for the same loss. */
double quality_rounds_factor(const struct policy *policy, const struct plan_job *job,
                             uint32_t members, double round_steps);

#endif
