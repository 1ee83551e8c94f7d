/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_NORM_SHIFT_H
#define NODE_FEDERATED_NORM_SHIFT_H

/*
 * Whether batch_norm suits a site.  It trains with the statistics of the site's own batches, but
 * predicts with those of all sites.  If these differ, the sites train a different function from the
 * one that is saved, and no correction of the gradient fixes that.
 */

#include <node/federated/local_round.h>

/* As local_round_train, but it makes one pass and changes no weight.  In place of the mean gradient
 * it has the means and variances of the batches, at the running ones' places, and otherwise zeros.
 */
int norm_shift_measure(struct local_round *local, const struct local_round_work *work,
                       float *values, struct leaves_sum *sum);

/* Compares what was just measured with the mean over all sites.  `is_initial`: in round 0. */
bool norm_shift_is_large(const struct local_round *local, const struct federated_plan *plan,
                         const float *pooled, bool is_initial);

#endif
