/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_UNTRAINED_H
#define COORDINATOR_SETUP_UNTRAINED_H

/* Estimates the training loss before the first step, from a few samples. */

#include <coordinator/setup/setup.h>
#include <coordinator/train/divergence.h>

/* initial: the weights of train.init, or NULL.  They count only if they are worse than random ones,
 * since training may well raise the loss of a trained model.  false: out of memory. */
bool untrained_measure(const struct setup *setup, const float *initial, struct untrained_loss *out);

#endif
