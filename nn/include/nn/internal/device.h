/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_DEVICE_H
#define NN_INTERNAL_DEVICE_H

/*
 * Trains and runs a model on a GPU, with the bits of the CPU.  This header is not installed.
 *
 * DESIGN: a device holds only copies.  The caller keeps the state, stores it before the work and
 * fetches it afterwards, so a device that fails loses nothing: the same work gives the same bits on
 * the CPU.  A device also does not explain a result that is not finite.  It reports it, and the CPU
 * repeats that step.
 *
 * One thread at a time uses a device and its executors, but it need not always be the same.  After
 * NN_EDEVICE, and in a forked child, every call on them fails, and they can only be freed.
 */
#include "../nn.h"

/* ---------- devices ---------- */

enum nn_device_kind { NN_DEVICE_CUDA, NN_DEVICE_OPENCL };

enum { NN_DEVICE_NAME_MAX = 64 };

struct nn_device;

/* Loads and starts the driver, which can take a second.  NN_EMISSING: there is no driver or no
 * device, or this build has no kernels for it.  NN_EDEVICE: the driver cannot start. */
int nn_device_count(enum nn_device_kind kind, uint32_t *count, struct nn_error *error);

/* NN_EMISSING: as above, or the device is too old.  NN_ENOMEM: it is full.  NN_EDEVICE: it is busy
 * or has failed. */
int nn_device_acquire(struct nn_device **out, enum nn_device_kind kind, uint32_t idx,
                      struct nn_error *error);
void nn_device_release(struct nn_device *device); /* accepts NULL */

/* The devices of a process on one card share a context and its compiled kernels, which end with the
 * last of them.  Call this before releasing one, and they stay for the next.  That is not so after
 * a failure, or on a card that admits only one process. */
void nn_device_keep_context(struct nn_device *device);

/* Whether a parent of this process has started the driver, so that no device can be acquired. */
bool nn_device_is_forked(enum nn_device_kind kind);

struct nn_device_report {
    char name[NN_DEVICE_NAME_MAX];
    uint32_t processors; /* multiprocessors, or compute units */
    uint64_t memory_len;
    uint64_t free_len;   /* which no process has taken */
    uint64_t used_len;   /* by this nn_device */
    uint64_t spared_len; /* which stays free while the process is within its budget */
};

struct nn_device_report nn_device_report(struct nn_device *device);

/* ---------- the budget ---------- */

/* The budget of a process on a card is half of the memory that other programs leave.  Only a model
 * at work may exceed it.  Before any user does, the idle ones give up their memory. */
struct nn_idle_user {
    const struct nn_device *device;
    /* Frees all that is on the device, and may release it.  Any thread may call it. */
    void (*give_up)(void *argument);
    void *argument;
    struct nn_idle_user *next;
};

/* Between these, the owner must not touch the user, or anything that give_up changes.  Ending is
 * also right for one that has given up, or never began. */
void nn_idle_begin(struct nn_idle_user *user);
void nn_idle_end(struct nn_idle_user *user);

/* For a device that has failed: the card's context can start afresh only once all have left it. */
void nn_idle_give_up_all(const struct nn_device *device);

/* ---------- a model on a device ---------- */

enum { NN_FORWARD_SAMPLES_MAX = 4096 }; /* that a device evaluates at once */

struct nn_executor_config {
    /* These are borrowed, with the model's constants, until nn_executor_free.  A dataset may be
     * NULL, and may gain samples in the meantime. */
    const struct nn_model *model;
    const struct nn_dataset *train, *test;
    struct nn_normalize normalize;
    struct nn_augment augment; /* 0 channels: none */
    uint64_t seed;             /* of the order and of dropout */
    uint64_t epoch_samples;    /* the count of nn_order */
    uint32_t leaf;
    uint32_t batch_max; /* samples of a gradient; 0: it does not train */
    uint32_t test_leaf; /* samples of a leaf of nn_executor_evaluate */
    uint32_t infer_max; /* nn_executor_infer takes about so many samples at once; 0: the most */
    uint32_t vectors;   /* of the optimizer's state, for nn_executor_train */
};

struct nn_executor;

/* Takes all the memory that it will need, and leaves some for other programs.  NN_EINVAL: the model
 * needs the CPU, as "math": "bf16" does.  NN_ENOMEM: not even one leaf fits.  NN_EDEVICE.  All
 * later calls can fail with the last two, and then leave their outputs undefined. */
int nn_executor_open(struct nn_executor **out, struct nn_device *device,
                     const struct nn_executor_config *config, struct nn_error *error);
void nn_executor_free(struct nn_executor *executor);

/* Why the last call failed.  Like that of nn_executor_open, the text is meant to follow the name of
 * the device. */
const struct nn_error *nn_executor_error(const struct nn_executor *executor);

/* Compares the device with the CPU on the model's part of nn_fingerprint: a synthetic leaf, and
 * steps of the optimizer, if that is not NULL.  It overwrites the state.  NN_EDEVICE: they
 * differ. */
int nn_executor_prove(struct nn_executor *executor, const struct nn_optim *optim);

/* Each has one float for each parameter. */
enum nn_vector { NN_WEIGHTS, NN_FIRST_STATE, NN_SECOND_STATE };

int nn_executor_store(struct nn_executor *executor, enum nn_vector vector, const float *from);
int nn_executor_fetch(struct nn_executor *executor, enum nn_vector vector, float *to);

/* Sends all training samples now, if they are held, fit, and are not so many that it takes long.
 * Otherwise each is sent when it is first used, which costs the host more. */
int nn_executor_preload(struct nn_executor *executor);

/* The training samples at consecutive positions of an epoch, which must be held.  They are cut into
 * leaves, of which only the last may be short, and which are added as one tree. */
struct nn_share {
    uint64_t step; /* as in struct nn_batch */
    uint32_t epoch;
    uint64_t position;
    uint32_t count;
    bool is_synthetic; /* invent the samples, to be timed */
};

/* Overwrites grad (parameters), and gives a result for each leaf.  If a loss or the sum is not
 * finite, at least one result says so, but its bad_layer is -1. */
int nn_executor_gradient(struct nn_executor *executor, const struct nn_share *share, float *grad,
                         struct nn_result *results);

/* A gradient, and nn_optim_apply with it. */
struct nn_step {
    struct nn_share share;
    struct nn_optim optim;     /* all steps of a call have the same kind, and all or none clip */
    uint64_t number;           /* the `step` of nn_optim_apply */
    struct nn_result *results; /* gets one for each leaf */
    uint64_t *hash;            /* gets nn_hash64 of the new weights; NULL in all steps or in none */
};

/* Takes the steps without waiting for the host between them.  *finite gets the number of steps
 * before the first in which a loss, the gradient or a new weight was not finite.  If that is below
 * `count`, the state on the device is undefined. */
int nn_executor_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                      size_t *finite);

/* nn_evaluate of `count` test samples from `first` on, with a result for each test leaf.  `outputs`
 * is NULL, or gets nn_outputs as (count, outputs). */
int nn_executor_evaluate(struct nn_executor *executor, uint64_t first, uint64_t count,
                         struct nn_result *results, float *outputs);

/* As nn_inference_run, with its bits. */
int nn_executor_infer(struct nn_executor *executor, const float *samples, size_t count,
                      float *outputs);

#endif
