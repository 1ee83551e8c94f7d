/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_PREDICTION_DEVICE_H
#define COORDINATOR_INFERENCE_PREDICTION_DEVICE_H

/*
 * The device on which a model predicts, with the bits of the CPU.  Threads may share it.
 *
 * DESIGN: a named device is opened and proved before any work, and gets all of it.  `auto` opens a
 * card only for a prediction that repays the start of the driver, and keeps it for later ones.  A
 * device that fails is closed with one warning, and the CPU computes the rest.  A named device is
 * tried again for the next prediction, and for later ones only while it is full.  Once the model
 * has passed its proof, it is never refused.  The child of a fork cannot use a driver that its
 * parent has started, so it predicts on the CPU, whatever was chosen.  Between two calls the model
 * is idle: it may have to give up its memory on the card, and is then opened and proved again.
 */

#include <cluster/proto/blocks.h>
#include <nn/internal/device.h>
#include <train/device_choice.h>

#include <pthread.h>
#include <stdatomic.h>

enum { PREDICTION_WARNING_MAX = DEVICE_WARNING_MAX };

/* It must not move. */
struct prediction_device {
    const struct nn_model *model;
    const float *weights;
    _Atomic bool is_wanted;  /* false: the choice is the CPU, or has been given up for good */
    _Atomic bool is_serving; /* it has been opened, and has not failed since */
    struct device_choice choice;

    pthread_mutex_t lock;                 /* for all below */
    bool has_served;                      /* the model has passed its proof at some time */
    uint32_t samples_max;                 /* for which it takes memory */
    char warning[PREDICTION_WARNING_MAX]; /* "": there is none to take */

    /* While the model is idle, a different thread may close these. */
    struct nn_idle_user idle;
    struct chosen_device chosen;
    struct nn_executor *executor; /* NULL: it is not open */
};

/* The model and its weights are borrowed until prediction_device_fini. */
void prediction_device_init(struct prediction_device *device, struct device_choice choice,
                            const struct nn_model *model, const float *weights);
void prediction_device_fini(struct prediction_device *device);

/* These two never wait.  They say whether prediction_device_require has nothing to do, and whether
 * prediction_device_takes might open the device or wait for it. */
bool prediction_device_is_ready(const struct prediction_device *device);
bool prediction_device_may_take(const struct prediction_device *device, const struct block *block,
                                uint32_t threads);

/* Call it before each prediction.  It opens a named device that is not open.  Returns 0, or an exit
 * code with the reason in `error`. */
int prediction_device_require(struct prediction_device *device, struct nn_error *error);

/* Whether the device is to compute this block, for which the CPU has so many threads.  Under
 * `auto`, this may open it. */
bool prediction_device_takes(struct prediction_device *device, const struct block *block,
                             uint32_t threads);

/* outputs (count, model outputs) of samples (count, model inputs).  false: the device has failed,
 * and the CPU must compute them. */
bool prediction_device_run(struct prediction_device *device, const float *samples, size_t count,
                           float *outputs);

/* Gives the line that says why the CPU took over, once.  false: there is none, or a different
 * thread is using the device, and will take it. */
bool prediction_device_take_warning(struct prediction_device *device,
                                    char out[PREDICTION_WARNING_MAX]);

#endif
