/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_FORECAST_H
#define LIB_ELASTIC_FORECAST_H

/* The micro-batches that a trainer will hand out if its view and leases stay as they are, so that
 * the caller can load them early.  It reads only the trainer, and needs no lock. */

#include "trainer.h"

/* During a COMPUTE task: lists the samples of the one that comes `ahead` later, at most one more
 * than a micro-batch.  Returns their number, or 0 if the pass or the leases end before it. */
uint32_t forecast_leaf(const struct trainer *t, uint32_t ahead, uint64_t *out);

#endif
