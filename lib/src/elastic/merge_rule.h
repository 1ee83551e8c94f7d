/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_MERGE_RULE_H
#define LIB_ELASTIC_MERGE_RULE_H

/*
 * DESIGN: a few directions dominate the delta of a weight matrix, and they are much the same on all
 * members, so a plain mean keeps those and little else.  Each member therefore evens out the
 * singular values of its own delta before sending it (docs/design/strategies.md).  Only the
 * encoded result is shared, so members may round differently, and may use strips of different
 * heights.  Each uses the highest that its own CPU can afford within a small part of a round.
 *
 * At the end of a pass, a round may lack the members that have run out of samples.  Their weights
 * still belong in the mean, or the result would have the noise of the few that were last.  So those
 * shorten their deltas to the part of the group that they are.
 *
 * The choices come from tools/bench/train/merge_rules.py.  Few members get only a blend, because
 * the rule also strengthens noise, which many members average out.  Long rounds use the mean, since
 * the rule then harms LoRA and a CNN.  So can scaling the average up to the members' norm.
 * Equalizing the total instead gains no more, and all members would have to round alike.  The
 * rounding error is carried over after the rule, which would amplify it.
 */

#include "buckets.h"

#include <cluster/collective/equalize.h>

/* Starts zeroed, which is the plain mean. */
struct merge_rule {
    bool is_required;           /* the smallest strips are used even if they take much of a round */
    struct equalizer equalizer; /* its `strip` is 0 for the plain mean */
    float damping;              /* the part of each matrix's delta that is dropped */
    double ns_per_flop;         /* 0: not measured */
    double flops, spent_ns;     /* since the last plan */
};

/* For the deltas of `steps` steps, in a round of about `round_ns`.  false: no memory. */
bool merge_rule_plan(struct merge_rule *rule, const struct buckets *buckets, uint32_t steps,
                     double members, double round_ns);
void merge_rule_fini(struct merge_rule *rule);

/* Changes the matrices in a bucket's delta.  Add the time that this takes to `spent_ns`. */
void merge_rule_apply(struct merge_rule *rule, const struct buckets *buckets, size_t idx,
                      float *delta);

#endif
