/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_BOTTLENECK_H
#define COORDINATOR_STATUS_BOTTLENECK_H

/* Explains a model's metrics: where the time goes, what limits the run, and what to try. */

#include <coordinator/status/model.h>

/* Shares of the time, which add up to 1; or all NAN. */
struct time_split {
    double compute, network, waiting;
};

struct bottleneck {
    const char *kind;
    const struct status_node *node; /* NULL: no single node is the cause */
    char text[2 * ACTION_TEXT_MAX];
};

/* The mean of the active nodes. */
struct time_split split_of_run(const struct status_model *model);

struct time_split split_of_node(const struct status_model *model, const struct status_node *node,
                                struct time_split run);

void bottleneck_find(const struct status_model *model, struct bottleneck *out);

/* One sentence on why a further member would gain a group little.  NULL: it would help, or that is
 * not known. */
const char *bottleneck_growth_advice(const struct status_model *model);

#endif
