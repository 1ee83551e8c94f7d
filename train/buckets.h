/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BUCKETS_H
#define TRAIN_BUCKETS_H

/* Cuts the gradient vector into the ranges that are computed and sent one after another. */

#include <cluster/collective/encoding.h>
#include <nn/nn.h>

enum { BUCKETS_MAX = 16 };

/* From the end of the vector to its start, cut between rows of tensors.  `overlaps`: buckets can be
 * sent during the backward pass.  Returns their number. */
uint32_t buckets_cut(const struct nn_model *model, bool overlaps,
                     struct vector_range out[BUCKETS_MAX]);

#endif
