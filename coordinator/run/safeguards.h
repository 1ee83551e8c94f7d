/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_SAFEGUARDS_H
#define COORDINATOR_RUN_SAFEGUARDS_H

/* Gathers what `auto` needs to keep one node's quality, from the configuration, the data and the
 * logs of a resumed run. */

#include <coordinator/run/session.h>

/* These are for struct coord_config. */
struct safeguards {
    struct learning learning;
    struct divergence divergence;
    float *initial_weights;
};

/* Needs session->start.  false: out of memory.  Close it in either case. */
bool safeguards_open(struct safeguards *safeguards, struct session *session);
void safeguards_close(struct safeguards *safeguards);

#endif
