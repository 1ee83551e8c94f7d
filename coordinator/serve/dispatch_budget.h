/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_DISPATCH_BUDGET_H
#define COORDINATOR_SERVE_DISPATCH_BUDGET_H

/* What a dispatcher may take of this machine.  Both functions prepare the BLAS, as kernel_budget
 * does, and come before the coordinator listens. */

#include <cluster/proto/tiling.h>
#include <cluster/util/budget.h>
#include <coordinator/launch/args.h>

struct budget dispatch_budget_for_job(const struct args *args, const struct block *whole,
                                      struct tiling tiling);
struct budget dispatch_budget_for_service(const struct args *args);

#endif
