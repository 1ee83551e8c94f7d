/* SPDX-License-Identifier: MIT */
#ifndef TESTS_FEDERATED_EXPOSURE_H
#define TESTS_FEDERATED_EXPOSURE_H

/* What linear algebra can get out of a run's sums, if each site adds the same value to all. */

#include "study.h"

/* The participation matrix, without repeated rows.  A row has a bit for each site in a sum. */
struct exposure {
    bool has_row[1 << STUDY_SITES];
};

/* The fewest sites in a linear combination of the sums that depends on this one.  UINT32_MAX: it
 * was in no sum. */
uint32_t exposure_smallest(const struct exposure *exposure, uint32_t site);

#endif
