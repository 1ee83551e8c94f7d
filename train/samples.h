/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SAMPLES_H
#define TRAIN_SAMPLES_H

/* Gathers and augments the samples of one leaf, with the help of idle threads. */

#include <nn/internal/order.h>
#include <train/leaves.h>

/* Room for the samples of one leaf. */
struct sample_buffers {
    float *x;         /* (inputs, samples) */
    uint32_t *labels; /* (samples) */
    float *targets;   /* (outputs, samples) */
    uint64_t *ids;    /* (samples) */
};

/* NN_ENOMEM.  Close them either way. */
int samples_open(struct sample_buffers *buffers, const struct nn_model *model, size_t samples);
void samples_close(struct sample_buffers *buffers);

/* The training samples at this place in the epoch's order, or invented ones if the work is
 * synthetic.  They must be held, and `order` prepared for the epoch.  The batch points into the
 * buffers. */
struct nn_batch samples_for_training(const struct sample_buffers *buffers,
                                     const struct leaves_config *config, struct order *order,
                                     const struct leaves_work *work, struct slice slice,
                                     const struct step_threads *threads);

/* The same for consecutive test samples. */
struct nn_batch samples_for_test(const struct sample_buffers *buffers,
                                 const struct leaves_config *config, struct slice slice,
                                 const struct step_threads *threads);

#endif
