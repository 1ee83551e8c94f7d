/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_SHARED_UPDATE_H
#define NN_INTERNAL_SHARED_UPDATE_H

/* For threads that share one step of an optimizer.  This header is not installed. */
#include "../parallel.h"

/* A value for update->clip with which the step gives the same bits as with nn_optim_clip.  It reads
 * update->samples and update->grad_sum, the latter on all available threads. */
double nn_optim_clip_shared(const struct nn_optim *optim, const struct nn_model *model,
                            const struct nn_update *update, const struct nn_pool_config *threads);

/* nn_optim_apply with the given update->clip, so that the parts do not each compute it. */
void nn_optim_apply_clipped(const struct nn_optim *optim, const struct nn_model *model,
                            const struct nn_update *update);

#endif
