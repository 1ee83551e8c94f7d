/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_PREDICT_H
#define COMPUTE_PREDICT_H

/*
 * Predictions in the caller's process, with the loader and the engine of the command
 * `predict`.  python/gradwire/_loaded_model.py mirrors these declarations.
 *
 * Threads may share a model, but the child of a fork must open its own.  The functions that can
 * fail return an exit code of the command, and then put the reason into `report`.  After success
 * that holds notes for the user instead, one on each line.  They leave the thread's floating-point
 * mode as it was.
 */

#include <nn/data.h>
#include <python/native/export.h>

enum { COMPUTE_REPORT_MAX = 16 << 10 };

struct compute_model;     /* opaque */
struct prediction_device; /* opaque */

/* What a prediction gives for each sample. */
enum compute_result {
    COMPUTE_ANSWERS, /* its class, its yes/no labels or its targets */
    COMPUTE_SCORES,  /* regression has none */
    COMPUTE_OUTPUTS, /* of the last layer, for evaluate.h */
    COMPUTE_RESULTS
};

struct compute_model_shape {
    size_t counts[COMPUTE_RESULTS]; /* of a sample's values */
    bool has_classes;
};

/* An array or a data frame.  Its memory is borrowed until the samples are freed. */
struct compute_input {
    const char *name; /* for messages */
    const char *head; /* the .npy header of an array, or the text of a frame; see nn_contents */
    size_t head_len;
    const void *elements; /* of an array; NULL for a frame */
    size_t elements_len;
    struct nn_frame_numbers numbers; /* of a frame */
    bool checks_values;              /* false overrides data.check_values */
};

/* The caller zeroes it. */
struct compute_samples {
    struct nn_dataset *data;
    uint64_t count, done;
    void (*renew_guard)(void); /* of a mapped file, before each part of the work; may be NULL */
    bool is_worth_threads;

    /* The caller then sets the device, and the other two if it is worth threads. */
    struct prediction_device *device;
    uint32_t thread_limit; /* 0: none */
    uint32_t cpu_group;    /* without a limit, a long call divides the CPUs with this group */

    /* The first gradwire_compute_predict that might wait for a card only sets this.  The caller
     * then goes on from a thread that it can abandon. */
    bool may_wait_for_card;
};

/* Reads a configuration and its weights.  Without `weights`, it only checks the configuration, and
 * leaves `out` and `shape` as they are. */
COMPUTE_EXPORT int gradwire_compute_model_open(struct compute_model **out, const char *config,
                                               const char *weights,
                                               struct compute_model_shape *shape,
                                               char report[COMPUTE_REPORT_MAX]);
COMPUTE_EXPORT void gradwire_compute_model_free(struct compute_model *model);

/* A device for that model, by a value of --device; NULL is the default.  It is not yet open.  Free
 * it before its model. */
COMPUTE_EXPORT int gradwire_compute_device_new(struct prediction_device **out,
                                               const struct compute_model *model,
                                               const char *choice, char report[COMPUTE_REPORT_MAX]);
COMPUTE_EXPORT void gradwire_compute_device_free(struct prediction_device *device);

/* Unless the device is ready, require it before a prediction.  See prediction_device.h. */
COMPUTE_EXPORT bool gradwire_compute_device_is_ready(const struct prediction_device *device);
COMPUTE_EXPORT int gradwire_compute_device_require(struct prediction_device *device,
                                                   const struct compute_model *model,
                                                   char report[COMPUTE_REPORT_MAX]);

/* Close the samples either way, and before their model. */
COMPUTE_EXPORT int gradwire_compute_samples_open(struct compute_samples *samples,
                                                 const struct compute_model *model,
                                                 const struct compute_input *input,
                                                 char report[COMPUTE_REPORT_MAX]);
COMPUTE_EXPORT void gradwire_compute_samples_close(struct compute_samples *samples);

/* Computes further rows of `out`, which is (samples, values of that kind), and advances
 * samples->done. It returns after a fraction of a second, so that the caller can notice Ctrl-C. */
COMPUTE_EXPORT int gradwire_compute_predict(struct compute_model *model,
                                            struct compute_samples *samples, float *out,
                                            enum compute_result kind,
                                            char report[COMPUTE_REPORT_MAX]);

#endif
