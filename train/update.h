/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_UPDATE_H
#define TRAIN_UPDATE_H

/* One step of an optimizer, with its clipping, on the threads of `leaves`. */

#include <train/leaves.h>

/* As nn_optim_apply and nn_optim_try.  Both compute update.clip themselves. */
void update_apply(struct leaves *leaves, const struct nn_optim *optim, struct nn_update update);
bool update_try(struct leaves *leaves, const struct nn_optim *optim, struct nn_update update);

#endif
