/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SEGMENT_STEPS_H
#define TRAIN_SEGMENT_STEPS_H

/* What every exchange needs to take steps.  A failure ends the segment. */

#include <train/segment/segment.h>

/* Keeps the first outcome. */
void steps_end(struct segment *segment, enum segment_outcome outcome);

/* Aligned memory that segment_close frees, or NULL.  Pages that are never used cost nothing. */
void *steps_zeros(struct segment *segment, size_t len);

/* The samples of steps first ... end - 1 of the segment. */
struct slice steps_slice(const struct segment_config *config, uint32_t first, uint32_t end);

uint32_t steps_rank_of(const struct segment *segment, uint32_t worker);

/* The state of one of this rank's workers. */
float *steps_worker_state(const struct segment *segment, uint32_t worker);

/* Sums the gradient of work.batch into `out`, and returns the summed loss. */
double steps_gradient(struct segment *segment, uint32_t worker, struct leaves_work work,
                      float *out);

uint64_t steps_weights_hash(const struct segment *segment);

#endif
