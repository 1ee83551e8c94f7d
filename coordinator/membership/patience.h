/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_PATIENCE_H
#define COORDINATOR_PATIENCE_H

/*
 * How long one may owe without delivering.  Pure arithmetic.
 *
 * A machine is slow compared with what was measured in this very run, so the limit follows the
 * slowest delivery so far, its own ones included: who still delivers is never thrown out.  Before
 * anybody has delivered nothing is known, and the patience is ten times that of the configuration.
 */

#include <stdint.h>

enum patience_kind { PATIENCE_WORK, PATIENCE_EVAL, PATIENCE_KINDS };

struct patience {
    uint64_t stuck_ns;                   /* 0: for ever */
    uint64_t slowest_ns[PATIENCE_KINDS]; /* that anybody needed for a unit; 0: not measured yet */
};

/* Somebody needed so long for so many units (leaves, blocks). */
void patience_took(struct patience *patience, enum patience_kind kind, uint64_t units,
                   uint64_t taken_ns);

/* For who owes so many units and was found stuck so often; UINT64_MAX: for ever. */
uint64_t patience_limit(const struct patience *patience, enum patience_kind kind, uint64_t units,
                        uint32_t strikes);

/* From WELCOME to READY: nothing is known of the machine yet. */
uint64_t patience_prepare(const struct patience *patience);

#endif
